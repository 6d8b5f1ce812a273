//! The way to new work of a wallet, since the backend traits are released and do not grow.
//!
//! A handler asks with a [`Query`] of `keyless-api`. The node's wallet registers a function for each, whose error contains
//! its reason.

use std::any::Any;

use keyless_api::Query;

use super::{WalletHandle, Wallets};
use crate::error::{Explained, Reason, RpcError};

/// One query on its way to a wallet. It is no interface for other programs.
#[doc(hidden)]
pub struct Asked {
    query: Option<Box<dyn Any + Send>>,
    reply: Option<Result<Box<dyn Any + Send>, Explained>>,
}

impl Asked {
    fn new(query: impl Query) -> Self {
        Self { query: Some(Box::new(query)), reply: None }
    }

    fn into_reply<Q: Query>(self) -> Result<Q::Reply, Explained> {
        let reply = self.reply.transpose()?.and_then(|reply| reply.downcast().ok()).map(|reply| *reply);
        reply.ok_or_else(|| {
            Explained::new(RpcError::wallet("Error: this wallet does not support that"), Reason::Unsupported)
        })
    }

    /// Answers the query, if it is of this type.
    pub async fn on<Q: Query, F>(&mut self, answer: impl FnOnce(Q) -> F)
    where
        F: Future<Output = Result<Q::Reply, Explained>>,
    {
        let Some(query) = self.query.take_if(|query| query.is::<Q>()).and_then(|query| query.downcast().ok()) else {
            return;
        };
        self.reply = Some(answer(*query).await.map(|reply| Box::new(reply) as _));
    }
}

pub(crate) async fn ask<Q: Query>(wallet: &dyn WalletHandle, query: Q) -> Result<Q::Reply, Explained> {
    let mut asked = Asked::new(query);
    wallet.answer(&mut asked).await;
    asked.into_reply::<Q>()
}

/// The same for a query that needs no loaded wallet.
pub(crate) async fn ask_node<Q: Query>(node: &dyn Wallets, query: Q) -> Result<Q::Reply, Explained> {
    let mut asked = Asked::new(query);
    node.answer(&mut asked).await;
    asked.into_reply::<Q>()
}
