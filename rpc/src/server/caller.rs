//! Calls that the node makes for itself. They have no user, and need no running server.

use std::sync::Arc;

use keyless_api::error::RpcError;
use keyless_api::json::Value;
use tokio::runtime::Handle;

use super::StartReason;
use super::dispatch::Dispatcher;
use crate::backend::{Ctx, Services};

/// Calls any method, without a check of access.
pub struct Caller(Dispatcher);

impl Caller {
    /// The calls' timers and tasks live in `tasks`.
    pub fn new(services: Arc<Services>, tasks: Handle) -> Result<Caller, StartReason> {
        Dispatcher::new(services, tasks).map(Caller)
    }

    pub async fn call(&self, wallet: Option<&str>, method: &str, params: Vec<Value>) -> Result<Value, RpcError> {
        let services = Arc::clone(self.0.services());
        let ctx = Ctx { services, user: String::new(), wallet: wallet.map(str::to_owned), uri: "/".to_owned() };
        self.0.call_for_value(method, Value::Arr(params), ctx).await
    }
}
