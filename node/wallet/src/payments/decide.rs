//! Step 1: decides whether a call pays at all, or is a retry of one that has paid or may yet.
//!
//! | Module | Owns |
//! | --- | --- |
//! | `evidence` | the kinds of entries in a call's history |
//! | `history` | where those entries are found |
//! | `forgotten` | the payments whose keys a restore may have lost |
//! | `cleared` | the payments that are known not to be among those |
//! | `decision` | the answer, as a pure function of the history |
//! | `error` | the refusals, and their advice |
//!
//! [`Decider`] acts on that answer, short of paying. It waits for a payment that the call joins, and for the blocks and records that
//! the answer to a retry depends on.

pub(crate) mod cleared;
mod decision;
pub(crate) mod error;
mod evidence;
pub(crate) mod forgotten;
pub(crate) mod history;

use std::ops::ControlFlow;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use bitcoin::{OutPoint, Txid};
use keyless_api::caller::Reply;
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::protocol::idempotency::KeyLease;
use keyless_signer::schema::approval::OPEN_SECONDS;
use keyless_signer::wire::request_facts::Ending;
use tss_wallet::SessionId;

use crate::payments::decide::decision::{Decision, decide};
use crate::payments::decide::error::SendError;
use crate::payments::decide::evidence::{Evidence, History};
use crate::payments::decide::forgotten::Suspect;
use crate::payments::decide::history::Sources;
use crate::payments::error::{PaymentError, WaitError};
use crate::payments::record::current::was_mined;
use crate::payments::record::entry::Entry;
use crate::payments::record::table::{Active, PaymentTable};
use crate::payments::record::versions::BURIED;
use crate::payments::sign::attempts::POLL_INTERVAL;
use crate::storage::database::DatabaseError;

/// How long word of how a request has ended may lag behind the release of its key.
const ENDING_LAG: Duration = Duration::from_secs(3);

/// Either the transaction that has paid the call, or the coins that its payment must spend.
pub(crate) type Next = ControlFlow<Txid, Vec<OutPoint>>;

/// Decides one paying call.
pub(crate) struct Decider<'a> {
    pub sources: Sources<'a>,
    pub payment: &'a Active,
}

impl Decider<'_> {
    /// For a call without an idempotency key. `cut_off` is the payment to which its `reply` has been attached.
    pub async fn without_key(&self, cut_off: Option<SessionId>, reply: &Reply) -> Result<Next, SendError> {
        let mut history = self.sources.without_key();
        if let Some(session) = cut_off {
            tracing::info!(%session, "a call repeats one that was cut off, and joins its payment");
            reply.note_joined(session.to_string());
            history.add_without_rows(Evidence::CutOffHere(session));
        }
        self.follow(history, Some(reply)).await
    }

    /// The payment that this member itself knows under a key. That answers most retries without asking another member.
    pub async fn own_payment(&self, key: &str) -> Result<Option<Txid>, SendError> {
        let mut history = self.sources.own_payment(key)?;
        if history.entries().next().is_some() && !self.is_paid_in_block(&history) {
            self.catch_up().await?;
            history = self.sources.own_payment(key)?;
        }

        if let Some(session) = self.sources.payer.table.cut_off_under(key) {
            history.add_without_rows(Evidence::CutOffHere(session));
        }
        Ok(self.follow(history, None).await?.break_value())
    }

    /// For a call that has leased its key, so that its history is complete and stays so. The lease has asked about the `suspects`.
    pub async fn under_lease(&self, key: &str, lease: &KeyLease<'_>, suspects: &[Suspect]) -> Result<Next, SendError> {
        let mut history = self.history_under(key, lease).await?;
        forgotten::add_to(&mut history, suspects, lease, self.sources.keys);
        self.follow(history, None).await
    }

    async fn history_under(&self, key: &str, lease: &KeyLease<'_>) -> Result<History, SendError> {
        let withdrawal = if lease.was_queued() { self.withdrawal_ahead().await } else { None };
        let mut history = self.sources.payments_under(key, lease).await?;
        let was_tried = !lease.claims().is_empty() || !lease.gossiped_coins().is_empty();
        if was_tried && !self.is_paid_in_block(&history) {
            self.catch_up().await?;
            history = self.sources.payments_under(key, lease).await?;
        }

        if let Some(ending) = withdrawal {
            history.add_without_rows(Evidence::Withdrawn(ending));
        }
        self.sources.add_attempts_under(&mut history, key, lease)?;
        self.sources.add_relatives(&mut history, key, lease, false).await?;
        Ok(history)
    }

    /// For a payment that already has its transaction: the one that has paid under its key instead, if any.
    pub async fn find_payment(&self, key: &str, lease: &KeyLease<'_>) -> Result<Option<Txid>, SendError> {
        let mut history = self.sources.payments_under(key, lease).await?;
        self.sources.add_relatives(&mut history, key, lease, true).await?;
        Ok(self.follow(history, None).await?.break_value())
    }

    /// Acts on the decision, short of paying. `reply` is given if it has been attached to a cut-off payment.
    async fn follow(&self, mut history: History, reply: Option<&Reply>) -> Result<Next, SendError> {
        let key = self.payment.call.idempotency_key.as_deref();
        loop {
            match decide(&history, key) {
                Decision::AlreadyPaid { txid, learned } => {
                    // The next retry then needs no other member.
                    if let Some((key, claim)) = key.zip(learned) {
                        let records = self.sources.keys.share_state.payments();
                        records.remember_payment(key, claim.txid, &claim.inputs).map_err(DatabaseError::from)?;
                    }
                    return Ok(Break(txid));
                }
                Decision::Join(session) => {
                    let txid = await_result(&self.sources.payer.table, self.payment, session, reply).await?;
                    history = match key {
                        Some(key) => self.sources.own_payment(key)?,
                        None => self.sources.of_joined(txid),
                    };
                }
                Decision::Refuse(SendError::Cancelled { key, by }) if self.is_final(by) => {
                    return Err(SendError::CancelledForGood { key, by });
                }
                Decision::Refuse(error) => return Err(error),
                Decision::Pay { must_spend } => return Ok(Continue(must_spend)),
            }
        }
    }

    /// Waits for the blocks and records that this member lacks, since they may hold another version of the key's payment. An
    /// earlier answer could name a txid that cannot confirm, or a conflict that does not exist.
    async fn catch_up(&self) -> Result<(), PaymentError> {
        Ok(self.sources.payer.funder.readiness.to_answer_retry().await?)
    }

    /// Whether the wallet has seen the call's payment in a block, so that later blocks do not change the answer.
    fn is_paid_in_block(&self, history: &History) -> bool {
        let Decision::AlreadyPaid { txid, .. } = decide(history, None) else { return false };
        let wallet = self.sources.payer.ledger.lock();
        wallet.ledger().get(&txid).is_some_and(|record| was_mined(&wallet, record))
    }

    fn is_final(&self, txid: Txid) -> bool {
        self.sources.payer.ledger.lock().ledger().confirmations(&txid).is_some_and(|depth| depth >= BURIED)
    }

    /// The rejection, abort or expiry of a request behind which this call was queued.
    async fn withdrawal_ahead(&self) -> Option<Ending> {
        let Sources { payer, keys, call, .. } = self.sources;
        let began = Instant::now();
        loop {
            let ahead = call.requests_under_key(&keys.share_state, payer.chain.now());
            if let Some(ending) = ahead.iter().find_map(|record| record.state.withdrawal()) {
                return Some(ending.clone());
            }
            if began.elapsed() >= ENDING_LAG || !ahead.iter().any(|record| record.state.is_waiting()) {
                return None;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Waits for the payment that a call has joined. `reply` is given if it has been attached to that payment.
pub(crate) async fn await_result(
    table: &PaymentTable,
    retry: &Active,
    session: SessionId,
    reply: Option<&Reply>,
) -> Result<Txid, WaitError> {
    let deadline = Instant::now() + Duration::from_secs(OPEN_SECONDS);
    loop {
        if let Some(result) = table.select(|entry| entry.payment.id == session).first().and_then(Entry::result) {
            return result.map_err(WaitError::Failed);
        }

        if retry.must_stop() || (!retry.call.is_background && Instant::now() >= deadline) {
            reply.into_iter().for_each(|reply| table.detach(session, reply));
            return Err(WaitError::StillWaiting { session });
        }
        sleep(POLL_INTERVAL).await;
    }
}
