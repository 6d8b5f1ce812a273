//! The conditions under which a transaction may be replaced. They are checked before and after signing.

use bitcoin::{OutPoint, Transaction, Txid};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::record::TxRecord;

use crate::chain_view::ChainView;

/// Why a transaction cannot be replaced, with Core's messages.
#[derive(Debug, thiserror::Error)]
pub enum NotReplaceable {
    #[error("Transaction has descendants in the wallet")]
    WalletDescendants,
    #[error("Transaction has descendants in the mempool")]
    MempoolDescendants,
    #[error("Transaction has been mined, or is conflicted with a mined transaction")]
    Mined,
    #[error("Cannot bump transaction {} which was already bumped by transaction {by}", .txid)]
    AlreadyReplaced { txid: Txid, by: Txid },
}

/// Core's `PreconditionChecks`.
pub(crate) fn ensure_replaceable(
    chain: &dyn ChainView,
    wallet: &Wallet,
    record: &TxRecord,
) -> Result<(), NotReplaceable> {
    if outputs_of(record.txid, &record.tx).any(|output| wallet.ledger().is_spent(output)) {
        return Err(NotReplaceable::WalletDescendants);
    }
    if chain.has_mempool_descendants(&record.txid) {
        return Err(NotReplaceable::MempoolDescendants);
    }
    if wallet.ledger().depth(record) != 0 {
        return Err(NotReplaceable::Mined);
    }
    if let Some(by) = record.replaced_by {
        return Err(NotReplaceable::AlreadyReplaced { txid: record.txid, by });
    }
    Ok(())
}

pub(crate) fn outputs_of(txid: Txid, tx: &Transaction) -> impl Iterator<Item = OutPoint> {
    (0_u32..).zip(&tx.output).map(move |(vout, _)| OutPoint::new(txid, vout))
}
