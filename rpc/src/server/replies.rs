//! The HTTP response to a call, and its bytes.

use std::time::SystemTime;

use keyless_api::error::RpcError;

use super::envelope::{Envelope, Version, legacy_status};
use super::http1::{Request, Response};

/// The response to a single call.
pub(super) fn reply(envelope: &Envelope, outcome: Result<String, RpcError>) -> Response {
    if envelope.is_notification() {
        return Response::empty(204);
    }
    match outcome {
        Ok(result) => Response::json(200, envelope.reply(Ok(&result))),
        Err(error) if envelope.version == Version::V2 => Response::json(200, envelope.reply(Err(&error))),
        Err(error) => failure(envelope, error),
    }
}

pub(super) fn failure(envelope: &Envelope, failed: RpcError) -> Response {
    Response::json(legacy_status(&failed), envelope.reply(Err(&failed)))
}

pub(super) fn head(response: &Response, request: &Request) -> String {
    response.head(request, &httpdate::fmt_http_date(SystemTime::now()))
}

pub(super) fn encode(response: &Response, request: &Request) -> Vec<u8> {
    [head(response, request).as_bytes(), &response.body].concat()
}
