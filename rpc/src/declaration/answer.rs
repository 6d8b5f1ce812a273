//! A method's handler, and the description of its result that the handler's type gives.

use futures::future::BoxFuture;
use keyless_api::shape::{Described, Field};
use serde::Serialize;

use crate::args::Args;
use crate::backend::Ctx;
use crate::error::Explained;
use crate::json::Value;
use crate::table::{LocalFn, RpcResult};

type Running = BoxFuture<'static, Result<Value, Explained>>;
pub(crate) type AnswerFn = fn(Ctx, Args) -> Running;

/// Made by [`answer!`].
#[derive(Clone, Copy)]
pub(crate) struct Answer {
    pub call: AnswerFn,
    /// The same for [`crate::table::Handler`].
    pub released: LocalFn,
    pub results: &'static [Field],
}

/// Turns `async fn(Ctx, Args) -> Result<impl Reply, impl Into<Explained>>` into an [`Answer`].
macro_rules! answer {
    ($function:path) => {{
        const CALL: $crate::declaration::AnswerFn =
            |ctx, args| Box::pin(async { Ok($crate::declaration::Reply::into_value($function(ctx, args).await?)) });
        $crate::declaration::Answer {
            call: CALL,
            released: |ctx, args| $crate::declaration::through_traits(CALL(ctx, args)),
            results: $crate::declaration::results_of(&$function),
        }
    }};
}
pub(crate) use answer;

pub(crate) fn through_traits(call: Running) -> BoxFuture<'static, RpcResult> {
    Box::pin(async { call.await.map_err(Explained::into_error) })
}

pub(crate) const fn results_of<T: Reply, E, F: Future<Output = Result<T, E>>>(
    _handler: &impl Fn(Ctx, Args) -> F,
) -> &'static [Field] {
    T::RESULTS
}

/// What a handler returns.
pub(crate) trait Reply {
    const RESULTS: &'static [Field];
    fn into_value(self) -> Value;
}

/// The result of a method of Core's, which the declaration describes.
impl Reply for Value {
    const RESULTS: &'static [Field] = &[];

    fn into_value(self) -> Value {
        self
    }
}

impl<T: Described + Serialize> Reply for T {
    const RESULTS: &'static [Field] = <T as Described>::RESULTS;

    fn into_value(self) -> Value {
        Value::of(&self)
    }
}
