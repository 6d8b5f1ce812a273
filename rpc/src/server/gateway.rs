//! The server's credentials, whitelist, roles, work queue and methods, for another listener in the same process.

use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use keyless_api::caller::{Delivery, Owed};
use keyless_api::error::{Reason, RpcError, code};
use keyless_api::json::Value;
use keyless_api::people::{Guard, Rights, Role, RpcUsers};

use super::{FORBIDDEN, Limits, Shared, gate, roles};
use crate::access_log;
use crate::backend::Ctx;
use crate::methods::{self, is_turned_off};

/// Made by [`Server::gateway`](super::Server::gateway). It refuses everything once the server has stopped.
#[derive(Clone)]
pub struct Gateway(Weak<Shared>);

impl Gateway {
    pub(super) fn new(shared: &Arc<Shared>) -> Gateway {
        Gateway(Arc::downgrade(shared))
    }

    /// Whether `-rpcallowip` admits a client at this address.
    pub fn admits(&self, client: IpAddr) -> bool {
        self.0.upgrade().is_some_and(|shared| shared.allowed.iter().any(|subnet| subnet.contains(client)))
    }

    pub fn check_password(&self, user: &str, password: &str) -> bool {
        self.0.upgrade().is_some_and(|shared| shared.access.accepts(user, password))
    }

    /// Whether `-rpcwhitelist` and `-rpcrole` let the user call the method.
    pub fn may_call(&self, user: &str, method: &str) -> bool {
        self.0.upgrade().is_some_and(|shared| shared.access.may_call(user, method))
    }

    /// The user's roles as text, such as "payer and approver". `None` if no role limits the user.
    pub fn limiting_roles(&self, user: &str) -> Option<String> {
        let shared = self.0.upgrade()?;
        shared.access.roles().describe(user).filter(|_| shared.access.roles().limits(user))
    }

    /// The names of all methods.
    pub fn methods(&self) -> Vec<&'static str> {
        let services = self.0.upgrade().map(|shared| shared.dispatcher.services().clone());
        let wallets = services.as_ref().is_some_and(|services| services.wallets.is_some());
        let is_on = |name: &&str| services.as_ref().is_none_or(|services| !is_turned_off(services, name));
        methods::all(wallets).map(|method| method.name).filter(is_on).collect()
    }

    /// Calls a method for an authenticated user. The parameters and the result are JSON text. `None` if the whitelist
    /// forbids the call; a role's refusal is an error with the code [`FORBIDDEN`](super::FORBIDDEN).
    pub async fn call(
        &self,
        user: &str,
        wallet: Option<&str>,
        method: &str,
        params: &str,
    ) -> Option<Result<String, RpcError>> {
        let shared = match self.running() {
            Ok(shared) => shared,
            Err(stopped) => return Some(Err(stopped)),
        };
        if !shared.access.may_call(user, method) {
            return shared.access.roles().refusal(user, method).map(Err);
        }
        Some(deliver(&shared, shared.limits_of(user), method, params, context(&shared, user, wallet)).await)
    }

    fn running(&self) -> Result<Arc<Shared>, RpcError> {
        let shared = self.0.upgrade().filter(|shared| !shared.interrupted.load(Ordering::Relaxed));
        shared.ok_or_else(|| RpcError::misc("The node is shutting down"))
    }
}

/// For the console's people. A person's name is never looked up among the RPC users, where no role means no limit.
impl Gateway {
    pub fn users(&self) -> RpcUsers {
        self.0.upgrade().map(|shared| shared.access.users()).unwrap_or_default()
    }

    pub fn guard(method: &str) -> Guard {
        methods::declaration(method).map_or(Guard::Touch, |declared| declared.guard)
    }

    pub fn person_may_call(person: &Rights, method: &str) -> bool {
        roles::needed_for(method).is_within(&person.roles)
    }

    pub async fn call_as_person(
        &self,
        person: &Rights,
        wallet: Option<&str>,
        method: &str,
        params: &str,
    ) -> Result<String, RpcError> {
        let shared = self.running()?;
        if !Self::person_may_call(person, method) {
            let message = format!("As {}, {} may not call {method}.", Role::describe(&person.roles), person.name);
            return Err(RpcError::new(FORBIDDEN, message).because(Reason::Forbidden));
        }

        let limits = Limits {
            has_limiting_role: !Role::Administrator.is_within(&person.roles),
            may_approve: Role::Approver.is_within(&person.roles),
        };
        deliver(&shared, limits, method, params, context(&shared, &person.name, wallet)).await
    }

    /// Adds a login or a change of passkeys to the audit logs.
    pub async fn log_access(&self, user: &str, outcome: &'static str, detail: &str) {
        if let Ok(shared) = self.running() {
            access_log::note(&context(&shared, user, None), None, outcome, detail).await;
        }
    }
}

fn context(shared: &Shared, user: &str, wallet: Option<&str>) -> Ctx {
    Ctx {
        services: Arc::clone(shared.dispatcher.services()),
        user: user.to_owned(),
        wallet: wallet.map(str::to_owned),
        uri: "/".to_owned(),
    }
}

async fn deliver(shared: &Shared, limits: Limits, method: &str, params: &str, ctx: Ctx) -> Result<String, RpcError> {
    // A listener drops the call when its client hangs up.
    let owed = Owed::default();
    let result = owed.0.clone().scope(dispatch(shared, limits, method, params, ctx)).await;
    owed.0.report(Delivery::Delivered);
    result
}

async fn dispatch(shared: &Shared, limits: Limits, method: &str, params: &str, ctx: Ctx) -> Result<String, RpcError> {
    if methods::states::restarts(method) {
        return Err(super::suspended::needs_own_request(method));
    }
    let params = match Value::parse(params) {
        Ok(params @ (Value::Arr(_) | Value::Obj(_))) => params,
        Ok(Value::Null) => Value::Arr(Vec::new()),
        _ => return Err(RpcError::new(code::RPC_INVALID_REQUEST, "Params must be an array or object")),
    };
    let place = shared.gate.enter(|| gate::is_urgent(method)).await;
    let place = place.ok_or_else(|| RpcError::misc("Work queue depth exceeded"))?;
    place.run(shared.call_within(limits, method, params, ctx)).await
}
