//! Idempotent payments: a payment with an `idempotency_key` is made at most once, whichever member is asked.
//!
//! If a payment was made under the key, it or its replacement is the result. An attempt that is nowhere to be seen may
//! still appear, so the next attempt spends one of its coins and at most one of them confirms. Another member's claim
//! is accepted if it pays what is requested and t members may have signed it; a member that responded without knowing
//! it has not signed it.
//!
//! In these cases nothing is paid and the user decides:
//! - Too few members can know of a claimed payment. The claimant may be Byzantine, or the last honest witness.
//! - A block has spent the payment's coins. The spender may have paid in its place.
//! - Only gossiped records ([`keyless_cosigner::share::gossiped`]) of absent members, or of members that lost their
//!   disks, know the payment, or only the record of a request that waited under the key.
//!
//! A key that was used for a different payment is refused with that payment's txid. So is a key that was used in a
//! predecessor or a successor, with whose payment a new one could not conflict.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use bitcoin::{Amount, OutPoint, Transaction, TxOut, Txid};
use keyless_cosigner::QuorumError;
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::protocol::idempotency::{self, KeyLease};
use keyless_cosigner::protocol::requests::record::{Record, under_key};
use keyless_cosigner::schema::approval::{OPEN_SECONDS, OPEN_SECONDS_UNATTENDED};
use keyless_cosigner::wire::idempotency::{PaymentClaim, unsigned_txid};
use keyless_rpc::wallet::backend::{FeeReason, SendNote, Sent, SpendRequest};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::record::TxRecord;

use crate::broadcast::gate::withdrawal;
use crate::chain_sync::ChainSync;
use crate::database::DatabaseError;
use crate::ledger::SharedLedger;
use crate::lineage::Relative;
use crate::payments::attempts::POLL_INTERVAL;
use crate::payments::error::{PaymentError, WaitError};
use crate::payments::payer::Payer;
use crate::payments::table::Active;
use crate::payments::versions;
use crate::quorum::{Keys, Quorum};

/// Maximum number of attempts while members report other payments under the same idempotency key.
const MAX_ATTEMPTS: u32 = 3;

/// How long word of how a request has ended may lag behind the release of its key.
const ENDING_LAG: Duration = Duration::from_secs(3);

/// Why a send request, with or without an idempotency key, was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error("Error: idempotency_key \"{key}\" belongs to another payment, {txid}")]
    KeyReused { key: String, txid: Txid },
    /// `txid` is the payment there, if this node has it.
    #[error(
        "Error: idempotency_key \"{key}\" was used in the wallet \"{wallet}\", which holds the same treasury{}. Nothing \
         was paid now. Repeat the call on that wallet, and use another key only if it has not paid",
        .txid.map(|txid| format!(", for {txid}")).unwrap_or_default()
    )]
    UsedInRelative { key: String, wallet: String, txid: Option<Txid> },
    #[error(
        "Error: {witnesses} of the co-signers recorded {txid} as the payment of idempotency_key \"{key}\", but the \
         others have no record of it. Nothing was paid now: if that is not the payment, use another key"
    )]
    TooFewWitnesses { key: String, txid: Txid, witnesses: usize },
    #[error(
        "Error: a co-signer reported {txid} as the payment of idempotency_key \"{key}\", but no online member has a \
         record of signing it. Nothing was paid now: if that is not the payment, use another key"
    )]
    OnlyGossiped { key: String, txid: Txid },
    /// A block has spent the payment's coins. `substitute` is the spender, if it pays the same.
    #[error(
        "Error: the payment of idempotency_key \"{key}\" can no longer confirm: {}, use another key",
        conflict_reason(*.substitute)
    )]
    Conflicted { key: String, substitute: Option<Txid> },
    #[error(
        "Error: the payment of idempotency_key \"{key}\" was tried before, and the unconfirmed transaction {by} now \
         spends its coin. Once that transaction is confirmed, pay with another key"
    )]
    CoinSpentInMempool { key: String, by: Txid },
    #[error(
        "Error: the payment of idempotency_key \"{key}\" was cancelled by {by}. To pay again, check that the cancellation \
         is confirmed, and use another key"
    )]
    Cancelled { key: String, by: Txid },
    #[error("Error: {0}")]
    KeyLease(#[from] QuorumError),
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

fn conflict_reason(substitute: Option<Txid>) -> String {
    match substitute {
        Some(txid) => format!("{txid} has spent its coins, and pays the same. If that is not the payment"),
        None => "a block has spent its coins. If listtransactions shows no other payment in its place".to_owned(),
    }
}

/// One send request with an idempotency key.
pub(crate) struct IdempotentPayment<'a> {
    pub ledger: &'a SharedLedger,
    pub sync: &'a ChainSync,
    pub payer: &'a Payer,
    pub keys: &'a Keys,
    pub request: &'a SpendRequest,
    /// The idempotency key.
    pub key: &'a str,
    pub max_fee: Amount,
}

impl IdempotentPayment<'_> {
    /// Makes the payment for an idempotency key, or returns the one already made.
    pub(crate) async fn send(&self, payment: &Active, note: &SendNote) -> Result<Sent, SendError> {
        let already_paid = |txid| Ok(Sent { txid, fee_reason: FeeReason::None });
        if let Some(txid) = self.own_payment()? {
            return already_paid(txid);
        }
        let approval = Duration::from_secs(if note.detached { OPEN_SECONDS_UNATTENDED } else { OPEN_SECONDS });
        let cosigner = self.keys.quorum.core();
        let must_stop = || payment.must_stop();
        let mut lease =
            idempotency::lease(cosigner.key_leases(), &self.keys.share_state, self.key, approval, &must_stop).await?;
        let mut attempts = 0;
        loop {
            if let Some(txid) = self.find_payment(&lease).await? {
                return already_paid(txid);
            }
            self.check_unused_in_relatives().await?;
            if lease.was_queued() {
                self.check_not_withdrawn(payment).await.map_err(PaymentError::from)?;
            }
            self.check_requests_unpaid(&lease).await?;
            let gossiped = self.gossiped_coins(&lease).await?;
            let before = lease.claims().clone();
            match self.payer.send_with(payment, self.request, note, &self.conflicting_coins(&lease, &gossiped)?).await {
                Ok(sent) => return Ok(sent),
                Err(error) => {
                    attempts = if payment.state().ending().is_some() { MAX_ATTEMPTS } else { attempts + 1 };
                    // A required member has leased the key to another coordinator, which holds too few leases to pay.
                    // Wait for that lease to end.
                    if attempts < MAX_ATTEMPTS && error.is_key_leased_elsewhere() {
                        lease.wait_until_free(&must_stop).await?;
                        continue;
                    }
                    let has_new_claims =
                        attempts < MAX_ATTEMPTS && lease.ask().await.is_ok() && *lease.claims() != before;
                    // Another member's payment may have arrived meanwhile.
                    if !has_new_claims && self.find_payment(&lease).await?.is_none() {
                        self.check_unused_in_relatives().await?;
                        return Err(error.into());
                    }
                }
            }
        }
    }

    /// Fails if a payment was signed or waits under the key in a predecessor or a successor. An attempt that this wallet has begun
    /// may go on, unless the relative has paid.
    async fn check_unused_in_relatives(&self) -> Result<(), SendError> {
        let has_begun = self.keys.share_state.payments().payment(self.key).map_err(DatabaseError::from)?.is_some();
        for Relative { name, share_state, ledger, .. } in self.payer.lineage.relatives(self.keys) {
            let own = share_state.payments().payment(self.key).map_err(DatabaseError::from)?;
            let (mut is_signed, mut coins) =
                (own.is_some(), Vec::from_iter(own.into_iter().flat_map(|own| own.inputs)));
            // The signers refuse in any case. Asking them first spares the operators, and finds the payment.
            if let Quorum::Network(cosigner) = &self.keys.quorum
                && !is_signed
                && let Ok(told) = idempotency::look_up(cosigner.key_leases(), &share_state, self.key).await
            {
                let claims = || told.claims().values();
                is_signed = claims().any(|claim| told.witnesses(&claim.txid).0 >= share_state.threshold().into());
                coins.extend(claims().flat_map(|claim| claim.inputs.clone()).chain(told.gossiped_coins()));
            }
            let txid = ledger.and_then(|ledger| self.paid_with(&ledger.lock(), coins.into_iter()));
            let is_waiting = |record: Record| record.at(&share_state, self.payer.chain.now()).state.is_waiting();
            let may_be_paid = is_signed || under_key(&share_state, self.key).into_iter().any(is_waiting);
            if txid.is_some() || (may_be_paid && !has_begun) {
                return Err(SendError::UsedInRelative { key: self.key.to_owned(), wallet: name, txid });
            }
        }
        Ok(())
    }

    /// A retry that was queued behind a request shares its rejection, abort or expiry.
    async fn check_not_withdrawn(&self, payment: &Active) -> Result<(), WaitError> {
        let began = Instant::now();
        loop {
            let ahead = payment.call.requests_under_key(&self.keys.share_state, self.payer.chain.now());
            if let Some(ending) = ahead.iter().find_map(|record| record.state.withdrawal()) {
                return Err(WaitError::Ended(ending.clone()));
            }
            if began.elapsed() >= ENDING_LAG || !ahead.iter().any(|record| record.state.is_waiting()) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The payment for which this member released a partial signature under the idempotency key.
    fn own_payment(&self) -> Result<Option<Txid>, SendError> {
        let payment = self
            .keys
            .share_state
            .payments()
            .payment(self.key)
            .map_err(DatabaseError::from)?
            .and_then(|claim| find_claimed(self.ledger, &claim));
        let Some((tx, current)) = payment else { return Ok(None) };
        if pays(&tx, self.request, self.max_fee) {
            self.unless_cancelled(&current).map(Some)
        } else {
            Err(SendError::KeyReused { key: self.key.to_owned(), txid: current.compute_txid() })
        }
    }

    /// The txid of a payment's current version. A replacement that pays everything back to the wallet must not pass for the payment.
    fn unless_cancelled(&self, current: &Transaction) -> Result<Txid, SendError> {
        let (wallet, txid) = (self.ledger.lock(), current.compute_txid());
        let is_recipient = |output: &TxOut| self.request.recipients.iter().any(|to| to.script == output.script_pubkey);
        if current.output.iter().all(|output| wallet.is_mine(&output.script_pubkey) && !is_recipient(output)) {
            return Err(SendError::Cancelled { key: self.key.to_owned(), by: txid });
        }
        Ok(txid)
    }

    /// Returns the coins that gossiped idempotency records list for a key that currently has no first-hand witness.
    /// Fails if one of them has already funded the requested payment.
    async fn gossiped_coins(&self, lease: &KeyLease<'_>) -> Result<BTreeSet<OutPoint>, SendError> {
        let coins = lease.gossiped_coins();
        if !coins.is_empty() {
            self.sync.wait_until_synced().await;
        }
        let payment = self.paid_with(&self.ledger.lock(), coins.iter().copied());
        payment.map_or(Ok(coins), |txid| Err(SendError::OnlyGossiped { key: self.key.to_owned(), txid }))
    }

    /// Fails if the ledger has the transaction of a request that waited under the key, although no signer remembers it. That
    /// happens when every signer is restored from a backup that was made while the request waited.
    async fn check_requests_unpaid(&self, lease: &KeyLease<'_>) -> Result<(), SendError> {
        for record in under_key(&self.keys.share_state, self.key) {
            let Some((txid, _)) = record.payment() else { continue };
            if lease.claims().values().any(|claim| claim.txid == txid) {
                continue;
            }
            self.sync.wait_until_synced().await;
            let found = find_claimed(self.ledger, &PaymentClaim { txid, inputs: record.inputs });
            if let Some((_, current)) = found.filter(|(tx, _)| pays(tx, self.request, self.max_fee)) {
                return Err(SendError::OnlyGossiped { key: self.key.to_owned(), txid: current.compute_txid() });
            }
        }
        Ok(())
    }

    /// Finds a payment of this wallet that spends one of these coins, pays what is requested, and has confirmed or
    /// still can.
    fn paid_with(&self, wallet: &Wallet, coins: impl Iterator<Item = OutPoint>) -> Option<Txid> {
        let ledger = wallet.ledger();
        coins
            .flat_map(|coin| ledger.spenders(coin))
            .filter(|record| ledger.is_from_me(&record.tx, wallet.keys()))
            .filter(|record| pays(&record.tx, self.request, self.max_fee))
            .find_map(|record| current_version(wallet, record))
            .map(|record| record.txid)
    }

    /// Finds the payment made under an idempotency key, by this member or another.
    pub(crate) async fn find_payment(&self, lease: &KeyLease<'_>) -> Result<Option<Txid>, SendError> {
        if !lease.claims().is_empty() {
            self.sync.wait_until_synced().await;
        }
        if let Some(txid) = self.own_payment()? {
            return Ok(Some(txid));
        }
        let needed = usize::from(self.keys.share_state.threshold());
        for claim in lease.claims().values() {
            let ours = |tx: &Transaction| {
                let wallet = self.ledger.lock();
                wallet.ledger().is_from_me(tx, wallet.keys())
            };
            let Some((tx, current)) = find_claimed(self.ledger, claim).filter(|(tx, _)| ours(tx)) else { continue };
            let (witnesses, silent) = lease.witnesses(&claim.txid);
            match pays(&tx, self.request, self.max_fee) {
                // This member signed the transaction. Had that been under this key, it would have recorded the key when
                // it released its partial signature.
                true if self.keys.share_state.enforcer().has_signed(&claim.txid).map_err(DatabaseError::from)? => {
                    return Err(SendError::TooFewWitnesses {
                        key: self.key.to_owned(),
                        txid: current.compute_txid(),
                        witnesses,
                    });
                }
                true if witnesses + silent >= needed => {
                    let inputs: Vec<OutPoint> = tx.input.iter().map(|input| input.previous_output).collect();
                    self.keys
                        .share_state
                        .payments()
                        .remember_payment(self.key, claim.txid, &inputs)
                        .map_err(DatabaseError::from)?;
                    return self.unless_cancelled(&current).map(Some);
                }
                true => {
                    return Err(SendError::TooFewWitnesses {
                        key: self.key.to_owned(),
                        txid: current.compute_txid(),
                        witnesses,
                    });
                }
                false if witnesses >= needed => {
                    return Err(SendError::KeyReused { key: self.key.to_owned(), txid: current.compute_txid() });
                }
                false => {}
            }
        }
        Ok(None)
    }

    /// Picks one coin from each earlier unfinished attempt under the key, so that the new payment conflicts with it. A
    /// coin of this member's own attempt is always included. Other members' reports may be false, so from those only a
    /// coin that coin selection could choose anyway is taken.
    fn conflicting_coins(
        &self,
        lease: &KeyLease<'_>,
        gossiped: &BTreeSet<OutPoint>,
    ) -> Result<Vec<OutPoint>, SendError> {
        if lease.claims().is_empty() && gossiped.is_empty() {
            return Ok(Vec::new());
        }
        // An invalid request is reported when the payment is attempted.
        let Ok((params, _)) = self.payer.funder.spend_params(self.request, &[]) else { return Ok(Vec::new()) };
        let wallet = self.ledger.lock();
        let ledger = wallet.ledger();
        let is_gone = |coin: OutPoint| versions::is_gone(ledger, coin);
        let is_lost = |claim: &PaymentClaim| {
            let spenders = claim.inputs.iter().flat_map(|coin| ledger.spenders(*coin));
            let mut impossible = spenders.filter(|record| record.is_block_conflicted());
            claim.inputs.iter().copied().all(is_gone)
                || impossible.any(|record| unsigned_txid(&record.tx) == claim.txid)
        };
        if lease.is_used_up(is_lost) {
            let coins = lease.claims().values().flat_map(|claim| claim.inputs.iter().copied());
            return Err(SendError::Conflicted { key: self.key.to_owned(), substitute: self.paid_with(&wallet, coins) });
        }
        let offered: HashSet<OutPoint> =
            wallet.unspent(&params.coin_filter()).into_iter().map(|coin| coin.outpoint).collect();
        let mut coins: Vec<OutPoint> = Vec::new();
        if let Some(PaymentClaim { inputs, .. }) =
            self.keys.share_state.payments().payment(self.key).map_err(DatabaseError::from)?
        {
            let coin = inputs.into_iter().min_by_key(|coin| (is_gone(*coin), !offered.contains(coin)));
            if let Some(other) = coin.and_then(|coin| ledger.spenders(coin).find(|record| record.in_mempool())) {
                return Err(SendError::CoinSpentInMempool { key: self.key.to_owned(), by: other.txid });
            }
            coins.extend(coin);
        }
        let claimed = lease.claims().values().map(|claim| claim.inputs.as_slice());
        for inputs in claimed.chain(gossiped.iter().map(std::slice::from_ref)) {
            if !inputs.iter().any(|input| coins.contains(input)) {
                coins.extend(inputs.iter().find(|input| offered.contains(*input)));
            }
        }
        Ok(coins)
    }
}

/// Finds the wallet transaction that a claim refers to. Returns it with its current version, which may be a
/// replacement.
pub(crate) fn find_claimed(ledger: &SharedLedger, claim: &PaymentClaim) -> Option<(Transaction, Transaction)> {
    let wallet = ledger.lock();
    let spenders = claim.inputs.iter().flat_map(|input| wallet.ledger().spenders(*input));
    let mut matching = spenders.filter(|record| unsigned_txid(&record.tx) == claim.txid);
    matching.find_map(|record| {
        let current = current_version(&wallet, record)?;
        Some((record.tx.as_ref().clone(), current.tx.as_ref().clone()))
    })
}

/// Whether a transaction pays every requested recipient. If the fee is subtracted from an amount, the output may differ
/// by up to `max_fee`. It may exceed the requested amount if there was no change.
fn pays(tx: &Transaction, request: &SpendRequest, max_fee: Amount) -> bool {
    request.recipients.iter().all(|recipient| {
        let tolerance = if recipient.subtract_fee { max_fee } else { Amount::ZERO };
        let is_paid = |output: &TxOut| {
            let difference = recipient.amount.to_sat().abs_diff(output.value.to_sat());
            output.script_pubkey == recipient.script && difference <= tolerance.to_sat()
        };
        tx.output.iter().any(is_paid)
    })
}

/// Follows a transaction's replacements and returns the version that currently spends its coins. Returns `None` if
/// every version is abandoned or can no longer confirm.
fn current_version<'a>(wallet: &'a Wallet, record: &'a TxRecord) -> Option<&'a TxRecord> {
    let versions = versions::linked(wallet.ledger(), record, |old, new| {
        old.replaced_by == Some(new.txid) || new.replaces == Some(old.txid)
    });
    let possible = || versions.iter().copied().filter(|version| !version.is_block_conflicted());
    // A cancellation is final, also after it has left the mempool or was abandoned.
    let is_cancellation = |version: &&TxRecord| {
        version.txid != record.txid && version.tx.output.iter().all(|output| wallet.is_change(&output.script_pubkey))
    };
    possible()
        .find(|version| version.is_confirmed() || version.in_mempool())
        .or_else(|| possible().max_by_key(|version| version.order).filter(is_cancellation))
        .or_else(|| possible().find(|version| withdrawal(wallet, version.txid).is_none()))
        .or_else(|| possible().find(|version| version.is_mempool_conflicted() && !version.is_abandoned()))
}
