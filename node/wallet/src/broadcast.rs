//! Recording, submission and rebroadcast of a wallet's signed transactions.
//!
//! Owns the set of transactions that the mempool has not accepted yet, and the rebroadcast schedule.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bitcoin::{Transaction, Txid};
use keyless_cosigner::env::entropy;
use keyless_rpc::wallet::backend::SendNote;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tss_wallet::wallet::feed::SendNote as LedgerNote;
use tss_wallet::wallet::record::TxRecord;

use crate::chain_sync::{ChainSync, SyncError};
use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::gossip::Gossip;
use crate::ledger::SharedLedger;
use crate::options::WalletOptions;

/// Unconfirmed transactions are rebroadcast after this delay plus a random part of the spread.
const REBROADCAST_AFTER_S: u64 = 12 * 60 * 60;

const REBROADCAST_SPREAD_S: u64 = 24 * 60 * 60;

/// A transaction received less than this long before the tip's time is not rebroadcast, since that block could hardly
/// have included it.
const REBROADCAST_MIN_AGE_S: u64 = 5 * 60;

/// Gets one wallet's transactions into the mempool.
pub(crate) struct Broadcaster {
    ledger: Arc<SharedLedger>,
    sync: Arc<ChainSync>,
    gossip: Arc<Gossip>,
    chain: Arc<dyn ChainView>,
    options: Arc<WalletOptions>,
    /// Notified when a payment reaches the mempool and its change becomes spendable.
    sent: Notify,
    /// Sent transactions that are not in the mempool yet, for example because the local chain still lacks their inputs.
    deferred: Mutex<BTreeSet<Txid>>,
    /// Unix time of the next rebroadcast of unconfirmed transactions.
    next_rebroadcast: AtomicU64,
}

impl Broadcaster {
    pub(crate) fn new(
        ledger: Arc<SharedLedger>,
        sync: Arc<ChainSync>,
        gossip: Arc<Gossip>,
        chain: Arc<dyn ChainView>,
        options: Arc<WalletOptions>,
    ) -> Self {
        let next_rebroadcast = AtomicU64::new(next_rebroadcast(chain.now()));
        Self {
            ledger,
            sync,
            gossip,
            chain,
            options,
            sent: Notify::default(),
            deferred: Mutex::default(),
            next_rebroadcast,
        }
    }

    /// `-walletbroadcast`.
    pub(crate) fn is_enabled(&self) -> bool {
        self.options.broadcast
    }

    /// Has a recorded transaction submitted at the next block.
    pub(crate) fn defer(&self, txid: Txid) {
        self.deferred.lock().insert(txid);
    }

    /// Whether any transaction is in the mempool, or would be submitted by [`Self::resubmit_after_load`].
    pub(crate) fn has_unconfirmed(&self) -> bool {
        let is_pending =
            |record: &TxRecord| record.in_mempool() || (self.options.broadcast && awaits_submission(record));
        self.ledger.lock().ledger().unconfirmed().any(is_pending)
    }

    /// Returns when the next payment reaches the mempool.
    pub(crate) async fn next_submission(&self) {
        self.sent.notified().await;
    }

    /// Records a signed transaction in the ledger, durably.
    pub(crate) fn record(&self, tx: &Transaction, note: LedgerNote) -> Result<Txid, DatabaseError> {
        let mut wallet = self.ledger.lock();
        let txid = wallet.commit_transaction(tx, note, self.chain.now())?;
        self.ledger.notify(&wallet, &[txid].into());
        Ok(txid)
    }

    /// Submits a recorded transaction to the mempool and relays it. A rejection is logged: the payment stands and is
    /// retried at the next block.
    pub(crate) fn broadcast(&self, tx: &Transaction) {
        if !self.options.broadcast {
            return;
        }
        // Hold the wallet lock across the submission and the ledger update. Otherwise a block with the transaction
        // could be applied in between, and the confirmation would be overwritten.
        let mut wallet = self.ledger.lock();
        match self.chain.submit(tx, true) {
            Ok(()) => {
                if let Err(error) = self.sync.record_in_mempool(&mut wallet, tx) {
                    tracing::error!(wallet = self.ledger.name(), %error, "a sent transaction could not be recorded");
                }
                drop(wallet);
                self.sent.notify_waiters();
                self.gossip.announce(tx);
            }
            Err(error) => {
                let txid = tx.compute_txid();
                tracing::info!(
                    wallet = self.ledger.name(), %txid,
                    "CommitTransaction(): Transaction cannot be broadcast immediately, {error}"
                );
                // The parent transaction, made by another member, may not have arrived yet. Retry at the next block.
                // As in Core, a postdated transaction waits for the user or for the periodic rebroadcast.
                if !error.to_string().contains("non-final") {
                    self.deferred.lock().insert(txid);
                }
            }
        }
    }

    /// Records and broadcasts a transaction that is signed already.
    pub(crate) fn commit_signed(&self, tx: &Transaction, note: &SendNote) -> Result<Txid, DatabaseError> {
        let ledger_note =
            LedgerNote { comment: note.comment.clone(), comment_to: note.comment_to.clone(), ..LedgerNote::default() };
        let txid = self.record(tx, ledger_note)?;
        self.broadcast(tx);
        Ok(txid)
    }

    /// Resubmits the wallet's unconfirmed transactions to the mempool after loading.
    pub(crate) fn resubmit_after_load(&self) -> Result<(), SyncError> {
        let waiting: Vec<Txid> = {
            let wallet = self.ledger.lock();
            wallet.ledger().unconfirmed().filter(|record| awaits_submission(record)).map(|record| record.txid).collect()
        };
        self.deferred.lock().extend(waiting);
        // Do not relay now; the periodic rebroadcast announces them to peers.
        self.submit_deferred(false)
    }

    /// Resubmits the transactions deferred until the chain has their inputs, parents first.
    pub(crate) fn submit_deferred(&self, relay: bool) -> Result<(), SyncError> {
        if !self.options.broadcast {
            return Ok(());
        }
        let ids = std::mem::take(&mut *self.deferred.lock());
        if ids.is_empty() {
            return Ok(());
        }
        let mut waiting: Vec<(u64, Arc<Transaction>)> = {
            let wallet = self.ledger.lock();
            let records =
                ids.iter().filter_map(|txid| wallet.ledger().get(txid)).filter(|record| awaits_submission(record));
            records.map(|record| (record.order, Arc::clone(&record.tx))).collect()
        };
        waiting.sort_by_key(|(order, _)| *order);
        for (_, tx) in waiting {
            match self.chain.submit(&tx, relay) {
                Ok(()) => {
                    self.sync.mempool_added(&tx)?;
                    self.gossip.announce(&tx);
                }
                Err(error) => {
                    let txid = tx.compute_txid();
                    tracing::debug!(wallet = self.ledger.name(), %txid, %error, "not in the mempool yet");
                    self.deferred.lock().insert(txid);
                }
            }
        }
        Ok(())
    }

    /// Core's `MaybeResendWalletTxs`: rebroadcasts unconfirmed transactions every 12 to 36 hours.
    pub(crate) fn rebroadcast_if_due(&self) {
        let now = self.chain.now();
        if now < self.next_rebroadcast.load(Ordering::Relaxed) {
            return;
        }
        if !self.options.broadcast || self.chain.is_initial_block_download() {
            return;
        }
        self.next_rebroadcast.store(next_rebroadcast(now), Ordering::Relaxed);
        let unconfirmed: Vec<Transaction> = {
            let wallet = self.ledger.lock();
            let best_time =
                wallet.tip().and_then(|tip| self.chain.block_facts(&tip.hash)).map_or(0, |facts| u64::from(facts.time));
            let open = wallet.ledger().unconfirmed().filter(|record| {
                let unconfirmed = (record.in_mempool() && !record.tx.is_coinbase()) || awaits_submission(record);
                let unconfirmed = unconfirmed && !wallet.is_withdrawn(&record.txid);
                unconfirmed && record.time_received.saturating_add(REBROADCAST_MIN_AGE_S) <= best_time
            });
            open.map(|record| record.tx.as_ref().clone()).collect()
        };
        let sent = unconfirmed.iter().filter(|tx| self.chain.submit(tx, true).is_ok()).count();
        if sent > 0 {
            tracing::info!(
                "[{}] ResubmitWalletTransactions: resubmit {sent} unconfirmed transactions",
                self.ledger.name()
            );
        }
    }
}

/// Whether a transaction still awaits submission: it is in neither a block nor the mempool, and is not abandoned or a
/// coinbase.
fn awaits_submission(record: &TxRecord) -> bool {
    record.is_inactive() && !record.is_abandoned() && !record.tx.is_coinbase()
}

/// Picks the time of the next rebroadcast. Used when the wallet is opened and after each rebroadcast.
fn next_rebroadcast(now: u64) -> u64 {
    let pause = REBROADCAST_AFTER_S + entropy::number() % REBROADCAST_SPREAD_S;
    now.saturating_add(pause)
}
