//! The server: sockets, HTTP/1.1, authentication, work queue, JSON-RPC envelopes.
//!
//! Owns the listening sockets, the cookie file and every connection's task. A request passes `http1` (bytes),
//! `connection` (who, where, how many), `envelope` (JSON-RPC) and `dispatch` (jsonrpsee's module over the method
//! table). `auth` knows the credentials and `roles` what they allow, `gate` is the work queue, `signing_calls`
//! bounds the calls that may wait for approval, `listen` opens the sockets, `rest` answers for `-rest`, `stop_answers` delays the
//! answer to `stop`, and `suspended` carries a call across a restart.
//! HTTP is read here and not by a library, because Core's limits and status codes are part of what scripts see. Source:
//! Core's `httpserver.cpp`, `httprpc.cpp`.

mod auth;
mod caller;
mod connection;
mod dispatch;
mod envelope;
#[cfg(any(fuzzing, clippy))]
pub mod fuzz;
mod gate;
mod gateway;
mod hang_up;
mod http1;
mod listen;
mod prose;
mod psbt_size;
mod replies;
mod rest;
mod roles;
mod signing_calls;
mod stop_answers;
mod suspended;
mod url;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use auth::Access;
use keyless_api::error::RpcError;
use keyless_api::json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tracing::{debug, error, info, warn};

use crate::backend::{Ctx, Services};
use crate::subnet::Subnet;
pub use caller::Caller;
use dispatch::Dispatcher;
use gate::Gate;
pub use gateway::Gateway;
pub use roles::{FORBIDDEN, RoleError, Roles};
pub use signing_calls::MAX_SIGNING_CALLS;
pub use stop_answers::StopAnswers;
pub use suspended::{ReplyForm, SuspendedCall};

/// The user of the cookie file.
pub const COOKIE_USER: &str = "__cookie__";
/// Connections open at once; more wait to be accepted.
pub const MAX_CONNECTIONS: usize = 2048;
/// How long a stop waits for running calls.
pub const STOP_PATIENCE: Duration = Duration::from_secs(30);
/// The pause after a failed accept (out of file descriptors, most likely).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How the server listens and whom it lets in. Names are those of Core's options.
#[derive(Clone, Debug)]
pub struct Config {
    /// `-rpcbind` as given (`host`, `host:port`, `[v6]:port`); ignored unless `allow_ip` is given too.
    pub bind: Vec<String>,
    /// `-rpcport`, or the chain's. 0 lets the system choose.
    pub port: u16,
    /// `-rpcallowip`: addresses, `address/bits`, `address/netmask`. Loopback is always allowed.
    pub allow_ip: Vec<String>,
    /// `-rpcuser`, `-rpcpassword`: with a password no cookie is made.
    pub user: String,
    pub password: String,
    /// `-rpcauth=user:salt$hmac`.
    pub auth: Vec<String>,
    /// Where the cookie goes; `None` with `-norpccookiefile`.
    pub cookie_file: Option<PathBuf>,
    /// `-rpccookieperms`: `owner`, `group` or `all`.
    pub cookie_perms: Option<String>,
    /// `-rpcwhitelist=user:method,method`.
    pub whitelist: Vec<String>,
    /// `-rpcwhitelistdefault`, if given.
    pub whitelist_default: Option<bool>,
    /// `-rest`: answers without a password under `/rest/`.
    pub rest: bool,
    /// `-rpcthreads`: calls that run at once.
    pub threads: usize,
    /// `-rpcworkqueue`: calls that wait.
    pub work_queue: usize,
    /// `-rpcservertimeout`: idle connections are closed after it; zero for never.
    pub timeout: Duration,
    /// The sockets from before a restart in this process. With them the server keeps its cookie, and lets clients wait until
    /// [`Server::open`], so that none sees the warm-up.
    pub kept_listeners: Vec<Arc<std::net::TcpListener>>,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            bind: Vec::new(),
            port: 0,
            allow_ip: Vec::new(),
            user: String::new(),
            password: String::new(),
            auth: Vec::new(),
            cookie_file: None,
            cookie_perms: None,
            whitelist: Vec::new(),
            whitelist_default: None,
            rest: false,
            threads: 16,
            work_queue: 64,
            timeout: Duration::from_secs(30),
            kept_listeners: Vec::new(),
        }
    }
}

/// The server cannot start. Core shows this one line for every reason, and the reason in its log; so does this.
#[derive(Debug, thiserror::Error)]
#[error("Unable to start HTTP server. See debug log for details.")]
pub struct StartError {
    /// The reason, as it stands in the log.
    #[source]
    pub reason: StartReason,
}

/// Why the server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartReason {
    #[error("{0}")]
    Config(String),
    /// Core shows this one on the terminal, too.
    #[error("{0}")]
    Subnet(String),
    #[error("Unable to bind any endpoint for RPC server")]
    Bind,
    #[error("Unable to write the cookie authentication file: {0}")]
    Cookie(#[source] std::io::Error),
}

/// What every connection needs.
struct Shared {
    access: Access,
    allowed: Vec<Subnet>,
    dispatcher: Dispatcher,
    gate: Gate,
    interrupted: AtomicBool,
    stop_answers: OnceLock<Weak<stop_answers::Held>>,
    suspended: suspended::Slot,
    /// Whether connections are accepted. Around a restart they wait in the system's queue.
    is_open: watch::Sender<bool>,
    timeout: Duration,
    rest: bool,
}

/// How a caller falls short of an administrator.
#[derive(Clone, Copy)]
struct Limits {
    has_limiting_role: bool,
    may_approve: bool,
}

impl Shared {
    fn limits_of(&self, user: &str) -> Limits {
        Limits {
            has_limiting_role: self.access.roles().limits(user),
            may_approve: self.access.may_call(user, "approvesigning"),
        }
    }

    /// Calls a method that the user of `ctx` may call.
    async fn call(&self, method: &str, params: Value, ctx: Ctx) -> Result<String, RpcError> {
        self.call_within(self.limits_of(&ctx.user), method, params, ctx).await
    }

    async fn call_within(&self, limits: Limits, method: &str, params: Value, ctx: Ctx) -> Result<String, RpcError> {
        if limits.has_limiting_role {
            roles::subjects::check(&self.dispatcher, method, &params, &ctx).await?;
        }
        let is_limited = limits.has_limiting_role || !limits.may_approve;
        keyless_api::caller::limited(is_limited, self.dispatcher.call(method, params, ctx)).await
    }
}

/// A running server. Dropping it closes the sockets at once; [`Server::stop`] lets answers finish.
pub struct Server {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
    closing: watch::Sender<bool>,
    acceptors: JoinSet<()>,
}

impl Server {
    /// Binds, writes the cookie and serves. Methods answer -28 until the kernel's warm-up is over. Connections live in
    /// the runtime that this is called in, whose threads wait for the kernel where a call is brief: it has more of
    /// them than `config.threads`, and nothing else to do. Any other call may block one of its blocking threads. The calls' timers
    /// and tasks live in `tasks`.
    pub async fn start(
        config: Config,
        roles: Roles,
        services: Arc<Services>,
        tasks: Handle,
    ) -> Result<Server, StartError> {
        let started = Server::try_start(config, roles, services, tasks).await;
        started.map_err(|reason| {
            error!(target: "http", "{reason}");
            StartError { reason }
        })
    }

    async fn try_start(
        config: Config,
        roles: Roles,
        services: Arc<Services>,
        tasks: Handle,
    ) -> Result<Server, StartReason> {
        let allowed = listen::allowed(&config.allow_ip)?;
        let listeners = listen::bind(&config).await?;
        let max_connections = services.control.max_rpc_connections().unwrap_or(MAX_CONNECTIONS).min(MAX_CONNECTIONS);
        let shared = Arc::new(Shared {
            dispatcher: Dispatcher::new(services, tasks)?,
            access: Access::new(&config)?.with_roles(roles),
            allowed,
            gate: Gate::new(config.threads, config.work_queue),
            interrupted: AtomicBool::new(false),
            stop_answers: OnceLock::new(),
            suspended: suspended::Slot::default(),
            is_open: watch::Sender::new(config.kept_listeners.is_empty()),
            timeout: config.timeout,
            rest: config.rest,
        });
        tracing::debug!(target: "http", "Starting HTTP server");
        let (closing, _) = watch::channel(false);
        let places = Arc::new(Semaphore::new(max_connections));
        let mut addresses = Vec::new();
        let mut acceptors = JoinSet::new();
        for listener in listeners {
            if let Ok(address) = listener.local_addr() {
                addresses.push(address);
            }
            acceptors.spawn(accept(listener, Arc::clone(&shared), closing.subscribe(), Arc::clone(&places)));
        }
        info!(target: "http", threads = config.threads, ?addresses, "RPC server listens");
        Ok(Server { shared, addresses, closing, acceptors })
    }

    /// The addresses it listens on.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// A handle through which another listener uses this server's credentials and methods.
    pub fn gateway(&self) -> Gateway {
        Gateway::new(&self.shared)
    }

    /// Delays the answers to `stop` until the result is dropped, which may be after [`Self::stop`]. Only the first call has
    /// an effect.
    pub fn hold_stop_answers(&self) -> StopAnswers {
        let answers = StopAnswers::new();
        self.shared.stop_answers.get_or_init(|| answers.downgrade());
        answers
    }

    /// Prepares for a restart in this process: lets new clients wait for the next server, and keeps the cookie. If the restart `has_caller` on this
    /// server, blocks until its handler has returned, and returns its call.
    pub fn suspend(&self, has_caller: bool) -> Option<SuspendedCall> {
        self.shared.is_open.send_replace(false);
        self.shared.access.keep_cookie();
        has_caller.then(|| self.shared.suspended.take()).flatten()
    }

    /// Accepts connections after a restart.
    pub fn open(&self) {
        self.shared.is_open.send_replace(true);
    }

    /// Serves a connection that has outlasted a restart. Call it in the server's runtime.
    pub fn adopt(&mut self, stream: std::net::TcpStream) {
        if let (Ok(peer), Ok(stream)) = (stream.peer_addr(), TcpStream::from_std(stream)) {
            self.acceptors.spawn(connection::serve(stream, peer, Arc::clone(&self.shared), self.closing.subscribe()));
        }
    }

    /// Refuses new calls from now on (503); running ones go on.
    pub fn interrupt(&self) {
        self.shared.interrupted.store(true, Ordering::Relaxed);
    }

    /// Lets running calls answer (for at most [`STOP_PATIENCE`]), closes every connection, removes the cookie.
    pub async fn stop(mut self) {
        self.interrupt();
        let _ = self.closing.send(true);
        let all_done = async { while self.acceptors.join_next().await.is_some() {} };
        if tokio::time::timeout(STOP_PATIENCE, all_done).await.is_err() {
            warn!(target: "http", "Timeout waiting for HTTP clients to disconnect gracefully, continuing shutdown");
        }
    }
}

/// Accepts until the end, then waits for its connections.
async fn accept(
    listener: TcpListener,
    shared: Arc<Shared>,
    mut closing: watch::Receiver<bool>,
    places: Arc<Semaphore>,
) {
    let mut connections = JoinSet::new();
    let mut is_open = shared.is_open.subscribe();
    loop {
        while connections.try_join_next().is_some() {}
        let accepts = *is_open.borrow_and_update();
        let accepted = tokio::select! {
            accepted = listener.accept(), if accepts => accepted,
            _ = is_open.changed() => continue,
            _ = closing.wait_for(|closing| *closing) => break,
        };
        // Only now, so that an idle listener holds no place that another listener needs.
        let place = tokio::select! {
            place = Arc::clone(&places).acquire_owned() => place,
            _ = closing.wait_for(|closing| *closing) => break,
        };
        let Ok(place) = place else { break };
        match accepted {
            Ok((stream, peer)) => {
                let _ = stream.set_nodelay(true);
                let (shared, closing) = (Arc::clone(&shared), closing.clone());
                connections.spawn(async move {
                    connection::serve(stream, peer, shared, closing).await;
                    drop(place);
                });
            }
            Err(error) => {
                debug!(target: "http", %error, "accepting a connection failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

#[cfg(test)]
pub(crate) mod tests;
