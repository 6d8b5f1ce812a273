//! From a method's name to its answer: jsonrpsee's module holds the rows of the table, one callback each.
//!
//! Warm-up comes before everything, as in Core. A brief call is answered at once, by the thread that read it. Every other call
//! runs [in place](crate::blocking) too, while another thread takes over the other connections.
//!
//! A call's parameters and its result go beside the module's request and reply, which would be read and checked as JSON twice
//! more: the result of `getblock` may be megabytes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures::FutureExt as _;
use jsonrpsee::types::{Id, Params};
use jsonrpsee::{ConnectionId, Extensions, MethodCallback, MethodResponse, RpcModule};
use keyless_api::caller::{self, Reply};
use keyless_api::error::{Reason, RpcError, code};
use keyless_api::json::Value;
use tokio::runtime::Handle;
use tracing::error;

use super::prose::with_names;
use super::signing_calls::SigningCalls;
use super::{StartReason, psbt_size};
use crate::args::Args;
use crate::backend::{Ctx, Services};
use crate::blocking::InPlace;
use crate::declaration::Declaration;
use crate::table::{Handler, Method};
use crate::{compat, methods};

/// Where a callback leaves its JSON text or its error.
type Slot = Arc<OnceLock<Result<String, RpcError>>>;

/// What a callback gets.
#[derive(Clone)]
struct Call {
    ctx: Ctx,
    params: Value,
    slot: Slot,
}

/// The registered methods.
pub struct Dispatcher {
    module: RpcModule<()>,
    services: Arc<Services>,
    /// The runtime of the calls' timers and tasks.
    tasks: Handle,
    signing_calls: SigningCalls,
    /// Warm-up is over, and does not come again.
    warm: AtomicBool,
}

impl Dispatcher {
    /// Registers every row of the table; the wallet's only where there are wallets.
    pub fn new(services: Arc<Services>, tasks: Handle) -> Result<Dispatcher, StartReason> {
        let mut module = RpcModule::new(());
        for declared @ Declaration { method, .. } in methods::declarations(services.wallets.is_some()) {
            if methods::is_turned_off(&services, method.name) {
                continue;
            }
            let registered = module.verify_and_insert(method.name, callback_of(declared));
            registered.map_err(|error| StartReason::Config(error.to_string()))?;
        }
        let signing_calls = SigningCalls::new(&*services.control);
        Ok(Dispatcher { module, services, tasks, signing_calls, warm: AtomicBool::new(false) })
    }

    /// What the calls ask.
    pub fn services(&self) -> &Arc<Services> {
        &self.services
    }

    pub fn tasks(&self) -> &Handle {
        &self.tasks
    }

    /// Calls a method; the result is JSON text.
    pub async fn call(&self, method: &str, params: Value, ctx: Ctx) -> Result<String, RpcError> {
        self.check_warm()?;
        psbt_size::check(method, &params)?;
        let (Some(callback), Some(declared)) = (self.module.method(method), methods::declaration(method)) else {
            return Err(compat::legacy::not_found(&self.services, method));
        };

        let slot = Slot::default();
        let mut extensions = Extensions::new();
        extensions.insert(Call { ctx, params, slot: Arc::clone(&slot) });

        match callback {
            MethodCallback::Sync(callback) => {
                callback(Id::Number(0), Params::new(None), usize::MAX, extensions);
            }
            MethodCallback::Async(callback) => {
                let counted = self.signing_calls.admit(declared)?;
                let answer = callback(Id::Number(0), Params::new(None), ConnectionId(0), usize::MAX, extensions);
                // The call outlives a client that hangs up, so the call holds the count.
                let answer = caller::limited(caller::is_limited(), async { drop((answer.await, counted)) });
                if InPlace::new(self.tasks.clone(), Reply::inherit(answer)).await.is_none() {
                    error!(target: "rpc", method, "a method ended abnormally");
                }
            }
            _ => return Err(compat::legacy::not_found(&self.services, method)),
        }
        let outcome = Arc::into_inner(slot).and_then(OnceLock::into_inner);
        outcome.unwrap_or_else(|| Err(RpcError::internal("the call was interrupted")))
    }

    /// [`Self::call`], with the result parsed.
    pub(crate) async fn call_for_value(&self, method: &str, params: Value, ctx: Ctx) -> Result<Value, RpcError> {
        let result = self.call(method, params, ctx).await?;
        Value::parse(&result).map_err(|error| RpcError::internal(format!("unreadable result of {method}: {error}")))
    }

    fn check_warm(&self) -> Result<(), RpcError> {
        if self.warm.load(Ordering::Relaxed) {
            return Ok(());
        }
        if let Some(status) = self.services.kernel.warmup() {
            return Err(RpcError::new(code::RPC_IN_WARMUP, status));
        }
        self.warm.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// The callback's own reply is empty, because the outcome goes to its [`Slot`].
fn callback_of(declared: &'static Declaration) -> MethodCallback {
    if matches!(declared.method.handler, Handler::KernelBrief) {
        return MethodCallback::Sync(Arc::new(|_, _, _, extensions| {
            run_brief(&declared.method, &extensions);
            MethodResponse::notification()
        }));
    }
    MethodCallback::Async(Arc::new(move |_, _, _, _, extensions| {
        run(declared, extensions).map(|()| MethodResponse::notification()).boxed()
    }))
}

async fn run(declared: &'static Declaration, mut extensions: Extensions) {
    let Some(Call { ctx, params, slot }) = extensions.remove() else { return };
    let outcome = match declared.method.handler {
        Handler::Kernel | Handler::KernelBrief => answer_by_core(&declared.method, params, &ctx).await,
        Handler::Local(_) | Handler::Wallet => answer(declared, params, &ctx).await,
    };
    if outcome.is_ok() && declared.effect.broadcasts() {
        ctx.services.control.transaction_submitted().await;
    }
    // Empty until now: each call has its own.
    let _ = slot.set(outcome.map_err(|failed| with_general_reason(&declared.method, failed)));
}

async fn answer_by_core(method: &'static Method, mut params: Value, ctx: &Ctx) -> Result<String, RpcError> {
    compat::psbt::apply_default_version(&*ctx.services.control, method, &mut params);
    compat::node::call(ctx, method.name, params).await
}

async fn answer(declared: &'static Declaration, params: Value, ctx: &Ctx) -> Result<String, RpcError> {
    let method = &declared.method;
    let args = Args::bind(method, params, || methods::control::help_of(method, &*ctx.services.kernel))?;
    let _admitted = if declared.approves { Some(methods::people::admit_approver(ctx).await?) } else { None };
    let mut outcome = caller::scope(&ctx.user, declared.method.call(ctx.clone(), args)).await;
    if let Some(wallets) = &ctx.services.wallets {
        with_names(wallets.as_ref(), declared, &mut outcome);
    }
    Ok(outcome?.compact())
}

/// Gives a reason to an error that has none, if Core does not have the method.
fn with_general_reason(method: &Method, failed: RpcError) -> RpcError {
    if !method.new || failed.cause.is_some() {
        return failed;
    }
    match failed.code {
        code::RPC_INVALID_PARAMETER
        | code::RPC_TYPE_ERROR
        | code::RPC_INVALID_ADDRESS_OR_KEY
        | code::RPC_DESERIALIZATION_ERROR
        | code::RPC_WALLET_INVALID_LABEL_NAME => failed.because(Reason::InvalidArgument),
        code::RPC_WALLET_ERROR => failed.because(Reason::Failed),
        _ => failed,
    }
}

fn run_brief(method: &'static Method, extensions: &Extensions) {
    let Some(Call { ctx, params, slot }) = extensions.get() else { return };
    let outcome = ctx.services.kernel.execute(method.name, params, &ctx.user, &ctx.uri);
    let completed = outcome.map(|text| compat::node::complete_brief(ctx, method.name, text));
    let _ = slot.set(completed);
}
