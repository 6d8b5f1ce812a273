//! Carries causes beside the errors of one call.
//!
//! [`RpcError`] has two public fields and is in every backend's signatures, so it cannot hold a cause. Each call has a table
//! instead, whose keys are whole errors. An error that a method handles, replaces or rewrites therefore passes its cause to
//! no other, and calls share nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::RpcError;
use super::cause::Cause;
use super::reason::Reason;
use crate::json::Value;

type Table = BTreeMap<(i32, String), Cause>;

tokio::task_local! {
    static CAUSES: Causes;
}

/// The causes of one call's errors.
#[derive(Clone, Debug, Default)]
pub struct Causes(Arc<Mutex<Table>>);

impl Causes {
    /// Those of the current call, for a task that it spawns.
    pub fn current() -> Self {
        CAUSES.try_with(Self::clone).unwrap_or_default()
    }

    /// Runs work as a part of the call.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CAUSES.scope(self, work)
    }

    fn with_table<T>(&self, access: impl FnOnce(&mut Table) -> T) -> T {
        access(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn of(&self, error: &RpcError) -> Option<Cause> {
        self.with_table(|table| table.get(&(error.code, error.message.clone())).cloned())
    }
}

/// An error that has left its call, with its cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explained {
    /// The code and the message.
    pub error: RpcError,
    /// `None` for most errors that Bitcoin Core also gives.
    pub cause: Option<Cause>,
}

impl Explained {
    /// The `error` of a reply.
    pub fn to_value(&self) -> Value {
        self.error.to_value().with_opt("data", self.cause.as_ref().and_then(Cause::data))
    }
}

impl From<RpcError> for Explained {
    fn from(error: RpcError) -> Self {
        Self { cause: error.cause(), error }
    }
}

/// Runs a call, and returns its error with the cause.
pub async fn explain<T>(call: impl Future<Output = Result<T, RpcError>>) -> Result<T, Explained> {
    let causes = Causes::default();
    causes.clone().scope(call).await.map_err(|error| Explained { cause: causes.of(&error), error })
}

impl RpcError {
    /// Gives the error a cause for the rest of the current call. Outside [`explain`] this has no effect.
    #[must_use]
    pub fn because(self, cause: impl Into<Cause>) -> Self {
        Causes::current().with_table(|table| table.insert((self.code, self.message.clone()), cause.into()));
        self
    }

    /// [`Self::because`], if there is a cause.
    #[must_use]
    pub fn with_cause(self, cause: Option<Cause>) -> Self {
        cause.into_iter().fold(self, Self::because)
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        Causes::current().of(self)
    }

    pub(crate) fn reason(&self) -> Option<Reason> {
        self.cause()?.reason()
    }

    /// The same code and cause with another message.
    pub(crate) fn reworded(&self, message: String) -> Self {
        Self::new(self.code, message).with_cause(self.cause())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::error::cause::CoreCause;

    const PLAIN: &str = r#"{"code":-4,"message":"x"}"#;
    const BUSY: &str = r#"{"code":-4,"message":"x","data":{"reason":"busy"}}"#;

    async fn reply(error: impl Future<Output = RpcError>) -> String {
        explain(async { Err::<(), _>(error.await) }).await.unwrap_err().to_value().compact()
    }

    #[tokio::test]
    async fn a_cause_follows_its_error_across_tasks_and_rewording() {
        let call = async {
            let work = Causes::current().scope(async { RpcError::wallet("y").because(Reason::Busy) });
            tokio::spawn(work).await.unwrap().reworded("x".to_owned())
        };
        assert_eq!(reply(call).await, BUSY);
    }

    #[tokio::test]
    async fn a_cause_reaches_no_other_error_or_call() {
        let first = async {
            let error = RpcError::wallet("x").because(Reason::Busy);
            tokio::task::yield_now().await;
            error
        };
        let second = async {
            let _handled = RpcError::wallet("y").because(Reason::Frozen);
            RpcError::wallet("x")
        };
        assert_eq!(tokio::join!(reply(first), reply(second)), (BUSY.to_owned(), PLAIN.to_owned()));
    }

    #[tokio::test]
    async fn an_error_of_cores_has_no_data() {
        assert_eq!(reply(async { RpcError::wallet("x").because(CoreCause::NoFeeEstimate) }).await, PLAIN);
    }
}
