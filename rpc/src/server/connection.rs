//! One client: requests in, responses out, in order, until it closes, errs or falls silent.

use std::io::IoSlice;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use keyless_api::caller::{Delivery, Owed, Reply};
use keyless_api::error::{RpcError, code};
use keyless_api::json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{debug, warn};

use super::envelope::Envelope;
use super::hang_up::{self, Client};
use super::http1::{BadRequest, Parser, Request, Response};
use super::replies::{encode, failure, head, reply};
use super::suspended::{ReplyForm, SuspendedCall, needs_own_request};
use super::url::url_decode;
use super::{Shared, gate, rest};
use crate::backend::{Ctx, Services};
use crate::blocking;
use crate::methods::states;

/// Bytes asked of the socket at once.
const READ_BYTES: usize = 64 * 1024;
/// The pause before a wrong password is answered.
const WRONG_PASSWORD_PAUSE: Duration = Duration::from_millis(250);
/// The largest request that is parsed before it has a place in the work queue.
const MAX_URGENT_BYTES: usize = 4 * 1024;
const AUTHORIZATION: &str = "Authorization";
/// The path of a wallet's endpoint.
const WALLET_PATH: &str = "/wallet/";
/// Paths of ours for supervisors; Core knows none of them.
const HEALTH_PATH: &str = "/health";
const READY_PATH: &str = "/ready";
const METRICS_PATH: &str = "/metrics";
/// What is said there: a line of text, and figures as Prometheus reads them.
const PLAIN: &str = "text/plain; charset=utf-8";
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// What follows on a request.
enum Sequel {
    Answer,
    /// The request has begun the shutdown.
    Stop,
    /// The request has begun a restart, after which it is answered.
    Restart(Envelope),
}

/// Serves a client. Ends when `closing` turns true and nothing is being answered.
pub async fn serve(mut stream: TcpStream, peer: SocketAddr, shared: Arc<Shared>, mut closing: watch::Receiver<bool>) {
    let mut buffer = Vec::new();
    let mut parser = Parser::default();
    // Of the request whose body is read: known once its head is.
    let mut sender = None;
    loop {
        let admit = |request: &Request| {
            sender = user(request, &shared);
            sender.is_some() || is_rest(request, &shared)
        };
        let request = match parser.take(&mut buffer, admit) {
            Ok(Some(request)) => request,
            Ok(None) => {
                let read = read_more(&mut stream, &mut buffer, shared.timeout);
                let more = tokio::select! {
                    more = read => more,
                    _ = closing.wait_for(|closing| *closing) => false,
                };
                if more {
                    continue;
                }
                return;
            }
            Err(bad) => {
                let status = if bad == BadRequest::TooLarge { 413 } else { 400 };
                debug!(target: "http", %peer, status, "bad request");
                let request = Request::unread();
                let _ = write(&mut stream, &Response::empty(status), &request, shared.timeout).await;
                let _ = stream.shutdown().await;
                return;
            }
        };
        let mut sequel = Sequel::Answer;
        let owed = Owed::default();
        let call = answer(&request, sender.take(), peer, &shared, &mut sequel);
        let (response, client) = hang_up::watch(&mut stream, &mut buffer, &owed.0, call).await;
        let response = Response { joined: owed.0.take_joined(), ..response };
        // Before the write, because a client may act on the reply at once, and even kill the node.
        if client == Client::Connected {
            owed.0.report(Delivery::Delivered);
        }
        if let Sequel::Restart(envelope) = &sequel {
            // Requests that were read ahead are lost, and a closed connection tells the client so.
            let form = ReplyForm::new(&request, envelope, request.keeps_alive() && buffer.is_empty());
            match stream.into_std() {
                Ok(stream) => shared.suspended.put(SuspendedCall { stream, form }),
                Err(error) => warn!(target: "http", %peer, %error, "the answer to {} cannot be sent", envelope.method),
            }
            return;
        }
        if matches!(sequel, Sequel::Stop)
            && let Some(held) = shared.stop_answers.get().and_then(Weak::upgrade)
        {
            if let Err(error) = held.add(stream, encode(&response, &request)) {
                warn!(target: "http", %peer, %error, "the answer to stop cannot be sent");
            }
            return;
        }
        if !write(&mut stream, &response, &request, shared.timeout).await {
            return;
        }
        // With further requests to answer, the connection cannot be closed to find out.
        if client == Client::HalfClosed
            && owed.0.is_watched()
            && (!buffer.is_empty() || hang_up::is_acknowledged(&mut stream).await)
        {
            owed.0.report(Delivery::Delivered);
        }
        if !request.keeps_alive() {
            return;
        }
    }
}

/// Reads what there is; false at the end, on an error, or after too long a silence.
async fn read_more(stream: &mut TcpStream, buffer: &mut Vec<u8>, limit: Duration) -> bool {
    buffer.reserve(READ_BYTES);
    let read = stream.read_buf(buffer);
    let count = if limit.is_zero() { read.await } else { timeout(limit, read).await.unwrap_or(Ok(0)) };
    matches!(count, Ok(1..))
}

async fn write(stream: &mut TcpStream, response: &Response, request: &Request, limit: Duration) -> bool {
    let head = head(response, request);
    let mut rest = &mut [IoSlice::new(head.as_bytes()), IoSlice::new(&response.body)][..];
    while !rest.is_empty() {
        let written = stream.write_vectored(rest);
        let written = if limit.is_zero() { written.await } else { timeout(limit, written).await.unwrap_or(Ok(0)) };
        match written {
            Ok(count @ 1..) => IoSlice::advance_slices(&mut rest, count),
            _ => return false,
        }
    }
    true
}

/// It is answered without credentials.
fn is_rest(request: &Request, shared: &Shared) -> bool {
    shared.rest && request.target.starts_with(rest::PREFIX)
}

/// Who sent it, if the credentials are right.
fn user(request: &Request, shared: &Shared) -> Option<String> {
    shared.access.authenticate(request.header(AUTHORIZATION)?)
}

/// `sender` is who sent it, if the credentials are right.
async fn answer(
    request: &Request,
    sender: Option<String>,
    peer: SocketAddr,
    shared: &Shared,
    sequel: &mut Sequel,
) -> Response {
    if !shared.allowed.iter().any(|subnet| subnet.contains(peer.ip())) {
        debug!(target: "http", %peer, "rejected: client network is not allowed RPC access");
        return Response::empty(403);
    }
    if !matches!(request.method.as_str(), "GET" | "POST" | "HEAD" | "PUT") {
        return Response::empty(405);
    }
    if matches!(request.target.as_str(), HEALTH_PATH | READY_PATH | METRICS_PATH) {
        return observe(request, sender.is_some(), shared).await;
    }
    let wallet_name = request.target.strip_prefix(WALLET_PATH).map(url_decode);
    let rest = is_rest(request, shared);
    if request.target != "/" && wallet_name.is_none() && !rest {
        return Response::empty(404);
    }
    if shared.interrupted.load(Ordering::Relaxed) {
        return Response::empty(503);
    }
    let Some(place) = shared.gate.enter(|| sender.is_some() && !rest && is_urgent(&request.body)).await else {
        warn!(
            target: "http",
            "Request rejected because http work queue depth exceeded, it can be increased with the -rpcworkqueue= setting"
        );
        return Response::text(503, "Work queue depth exceeded");
    };
    if rest {
        let services = Arc::clone(shared.dispatcher.services());
        let ctx = Ctx { services, user: String::new(), wallet: None, uri: request.target.clone() };
        return rest::answer(request, ctx, shared.dispatcher.tasks().clone()).await;
    }
    if request.method != "POST" {
        return Response::text(405, "JSONRPC server handles only POST requests");
    }
    if request.header(AUTHORIZATION).is_none() {
        return Response::unauthorized();
    }
    let Some(user) = sender else {
        warn!(target: "rpc", "ThreadRPCServer incorrect password attempt from {peer}");
        tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
        return Response::unauthorized();
    };
    let Ok(wallet) = wallet_name.transpose() else {
        let text = "The wallet name in the URL is not UTF-8 text. Percent-encode its UTF-8 bytes.";
        return failure(&Envelope::default(), RpcError::new(code::RPC_WALLET_NOT_FOUND, text));
    };
    let ctx = Ctx { services: Arc::clone(shared.dispatcher.services()), user, wallet, uri: request.target.clone() };
    place.run(json_rpc(&request.body, &ctx, shared, sequel)).await
}

/// Whether a body is a single call of an urgent method.
fn is_urgent(body: &[u8]) -> bool {
    let request = (body.len() <= MAX_URGENT_BYTES).then(|| parse(body)).flatten();
    request.is_some_and(|request| request.member("method").as_str().is_some_and(gate::is_urgent))
}

fn parse(body: &[u8]) -> Option<Value> {
    Value::parse(std::str::from_utf8(body).ok()?).ok()
}

/// Whether the process lives and does its work, for supervisors, without credentials; figures, with them.
async fn observe(request: &Request, is_known: bool, shared: &Shared) -> Response {
    if !matches!(request.method.as_str(), "GET" | "HEAD") {
        return Response::empty(405);
    }
    let services = shared.dispatcher.services();
    let says = |status, text: &str| Response { content_type: PLAIN, ..Response::text(status, &format!("{text}\n")) };
    match request.target.as_str() {
        HEALTH_PATH => says(200, "ok"),
        READY_PATH => {
            let stopping = shared.interrupted.load(Ordering::Relaxed).then(|| "stopping".to_owned());
            let why = stopping.or_else(|| services.kernel.warmup());
            match blocking(services, |services| services.control.not_ready()).await {
                _ if why.is_some() => says(503, &why.unwrap_or_default()),
                Some(Some(why)) => says(503, &why),
                Some(None) => says(200, "ready"),
                None => Response::empty(500),
            }
        }
        _ if !is_known => {
            if request.header(AUTHORIZATION).is_some() {
                tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
            }
            Response::unauthorized()
        }
        _ => match blocking(services, |services| services.control.metrics()).await {
            Some(Some(figures)) => Response { content_type: OPENMETRICS, ..Response::text(200, &figures) },
            _ => Response::empty(404),
        },
    }
}

/// Asks the node on a thread that may wait.
async fn blocking<T: Send + 'static>(
    services: &Arc<Services>,
    ask: impl FnOnce(&Services) -> T + Send + 'static,
) -> Option<T> {
    let services = Arc::clone(services);
    tokio::task::spawn_blocking(move || ask(&services)).await.ok()
}

async fn json_rpc(body: &[u8], ctx: &Ctx, shared: &Shared, sequel: &mut Sequel) -> Response {
    let mut envelope = Envelope::default();
    let Some(parsed) = parse(body) else {
        return failure(&envelope, RpcError::new(code::RPC_PARSE_ERROR, "Parse error"));
    };
    if !shared.access.may_call_some(&ctx.user) {
        warn!(target: "rpc", "RPC User {} not allowed to call any methods", ctx.user);
        return Response::empty(403);
    }
    match parsed {
        request @ Value::Obj(_) => single(&mut envelope, request, ctx, shared, sequel).await,
        Value::Arr(requests) => blocking::batch(batch(envelope, requests, ctx, shared, sequel)).await,
        _ => failure(&envelope, RpcError::new(code::RPC_PARSE_ERROR, "Top-level object parse error")),
    }
}

/// Core's line in the log. Parameters are never logged: they may hold keys.
fn note(envelope: &Envelope, ctx: &Ctx) {
    let id = envelope.id.as_ref().map_or("", Value::val_str);
    debug!(target: "rpc", "ThreadRPCServer method={} user={} id={}", safe(&envelope.method), ctx.user, safe(id));
}

/// What may stand in a log line.
fn safe(text: &str) -> String {
    text.chars().filter(|c| c.is_ascii_alphanumeric() || " .,;-_/:?@()".contains(*c)).collect()
}

/// A whitelist's refusal is empty, as in Core. A role's says what is needed.
fn forbidden(envelope: &Envelope, method: &str, ctx: &Ctx, shared: &Shared) -> Response {
    warn!(target: "rpc", "RPC User {} not allowed to call method {method}", ctx.user);
    match shared.access.roles().refusal(&ctx.user, method) {
        Some(error) => Response::json(403, envelope.reply(Err(&error))),
        None => Response::empty(403),
    }
}

/// Takes the parameters out of the envelope, since they may be megabytes.
async fn call(envelope: &mut Envelope, ctx: &Ctx, shared: &Shared, sequel: &mut Sequel) -> Result<String, RpcError> {
    let params = std::mem::take(&mut envelope.params);
    let outcome = shared.call(&envelope.method, params, ctx.clone()).await;
    if outcome.is_ok() && envelope.method == "stop" {
        *sequel = Sequel::Stop;
    } else if outcome.is_ok() && states::restarts(&envelope.method) {
        *sequel = Sequel::Restart(envelope.clone());
    }
    outcome
}

async fn single(envelope: &mut Envelope, request: Value, ctx: &Ctx, shared: &Shared, sequel: &mut Sequel) -> Response {
    if let Err(error) = envelope.read(request) {
        return failure(envelope, error);
    }
    note(envelope, ctx);
    if !shared.access.may_call(&ctx.user, &envelope.method) {
        return forbidden(envelope, &envelope.method, ctx, shared);
    }
    let outcome = call(envelope, ctx, shared, sequel).await;
    reply(envelope, outcome)
}

async fn batch(
    mut envelope: Envelope,
    requests: Vec<Value>,
    ctx: &Ctx,
    shared: &Shared,
    sequel: &mut Sequel,
) -> Response {
    if shared.access.is_listed(&ctx.user)
        && let Some(refused) = whitelisted(&envelope, &requests, ctx, shared)
    {
        return refused;
    }
    let asked = requests.len();
    let mut replies = Vec::new();
    for request in requests {
        // This call may wait for the effect of the one before it.
        if let Some(reply) = Reply::current() {
            reply.drop_kept();
        }
        let reply = match envelope.read(request) {
            Ok(()) if states::restarts(&envelope.method) => envelope.reply(Err(&needs_own_request(&envelope.method))),
            Ok(()) => {
                note(&envelope, ctx);
                match call(&mut envelope, ctx, shared, sequel).await {
                    Ok(result) => envelope.reply(Ok(&result)),
                    Err(error) => envelope.reply(Err(&error)),
                }
            }
            Err(error) => envelope.reply(Err(&error)),
        };
        // Only a call's own result may say that it has joined a payment.
        Reply::current().and_then(|reply| reply.take_joined());
        if !envelope.is_notification() {
            replies.push(reply);
        }
    }
    if replies.is_empty() && asked > 0 {
        return Response::empty(204);
    }
    Response::json(200, format!("[{}]", replies.join(",")))
}

/// The refusal of a batch of which a user may not call every method.
fn whitelisted(envelope: &Envelope, requests: &[Value], ctx: &Ctx, shared: &Shared) -> Option<Response> {
    for request in requests {
        if request.as_obj().is_none() {
            let error = RpcError::new(code::RPC_INVALID_REQUEST, "Invalid Request object");
            return Some(failure(envelope, error));
        }
        let method = request.member("method");
        let Some(name) = method.as_str() else {
            let text = format!("JSON value of type {} is not of expected type string", method.type_name());
            return Some(failure(envelope, RpcError::new(code::RPC_PARSE_ERROR, text)));
        };
        if !shared.access.may_call(&ctx.user, name) {
            return Some(forbidden(envelope, name, ctx, shared));
        }
    }
    None
}
