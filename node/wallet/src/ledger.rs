//! A loaded wallet's ledger and database, which all its components share.
//!
//! Owns the ledger's lock and the flag that marks the wallet as closed.

mod notify;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bitcoin::{Block, OutPoint, Transaction, Txid};
use keyless_cosigner::env::Observer;
use parking_lot::{Mutex, MutexGuard};
use tss_wallet::WalletDb;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::feed::Touched;

/// The ledger of one loaded wallet, behind its lock.
pub(crate) struct SharedLedger {
    name: String,
    db: Arc<WalletDb>,
    wallet: Mutex<Wallet>,
    /// `-walletnotify`.
    notify_command: Option<String>,
    observer: Arc<dyn Observer>,
    closed: AtomicBool,
}

impl SharedLedger {
    pub(crate) fn new(
        name: String,
        db: Arc<WalletDb>,
        wallet: Wallet,
        notify_command: Option<String>,
        observer: Arc<dyn Observer>,
    ) -> Self {
        Self { name, db, wallet: Mutex::new(wallet), notify_command, observer, closed: AtomicBool::new(false) }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn db(&self) -> &WalletDb {
        &self.db
    }

    /// Locks the ledger. Hold the lock only briefly, and never across an `await`.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Wallet> {
        let mut wallet = self.wallet.lock();
        wallet.release_history();
        wallet
    }

    /// Tells payments, scans and background work to stop.
    pub(crate) fn mark_closed(&self) {
        self.closed.store(true, Ordering::Release);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Reports each changed transaction to the observer and to `-walletnotify`. `wallet` is the locked ledger.
    pub(crate) fn notify(&self, wallet: &Wallet, touched: &Touched) {
        self.tell_observer(touched);
        self.run_command(wallet, touched);
    }

    /// Reports the changes of a mempool event. As in Core, `-walletnotify` runs only for `subject`, the transaction that
    /// has arrived or that a block conflicts with, and not for one that was replaced or evicted.
    pub(crate) fn notify_mempool(&self, wallet: &Wallet, touched: &Touched, subject: Option<&Transaction>) {
        self.tell_observer(touched);
        if let Some(subject) = subject.filter(|_| !touched.is_empty()) {
            self.run_command(wallet, &(touched & &Touched::from([subject.compute_txid()])));
        }
    }

    /// Reports the changes of a connected block. `-walletnotify` runs only for the transactions that it confirms.
    pub(crate) fn notify_block(&self, wallet: &Wallet, touched: &Touched) {
        self.tell_observer(touched);
        let is_confirmed = |txid: &&Txid| wallet.ledger().get(txid).is_some_and(|record| record.is_confirmed());
        self.run_command(wallet, &touched.iter().filter(is_confirmed).copied().collect());
    }

    fn tell_observer(&self, touched: &Touched) {
        touched.iter().for_each(|txid| self.observer.transaction_changed(&self.name, *txid));
    }

    fn run_command(&self, wallet: &Wallet, touched: &Touched) {
        if let Some(template) = self.notify_command.as_ref().filter(|_| !touched.is_empty()) {
            notify::run(template, &self.name, wallet, touched);
        }
    }

    /// Reports the changes that a rescan found in a block. As in Core, `-walletnotify` also runs for the block's
    /// unchanged wallet transactions, so that an operator can replay missed notifications.
    pub(crate) fn notify_rescanned(&self, wallet: &Wallet, block: &Block, mut touched: Touched) {
        self.tell_observer(&touched);
        if self.notify_command.is_some() {
            let txids = block.txdata.iter().map(Transaction::compute_txid);
            touched.extend(txids.filter(|txid| wallet.ledger().get(txid).is_some()));
        }
        self.run_command(wallet, &touched);
    }

    /// Recovers the database after a failed write, and syncs it if due. Labels of new addresses are written without a sync of their own.
    pub(crate) fn sync_disk(&self) {
        // The database logs why it cannot recover yet.
        if self.db.recover().is_ok()
            && let Err(error) = self.db.sync_if_due()
        {
            tracing::error!(wallet = self.name, %error, "the wallet database could not be synced; recent changes may not be on the disk");
        }
    }

    /// The transaction that spends a coin and may still confirm, unless a member has abandoned it.
    pub(crate) fn spender(&self, coin: &OutPoint) -> Option<Transaction> {
        let wallet = self.lock();
        let spender =
            wallet.ledger().spenders(*coin).find(|record| record.is_live() && !wallet.is_withdrawn(&record.txid))?;
        Some(spender.tx.as_ref().clone())
    }
}
