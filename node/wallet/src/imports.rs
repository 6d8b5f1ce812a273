//! Imports into a loaded wallet: descriptors, and transactions with a Merkle proof.

use bitcoin::{BlockHash, Transaction};
use keyless_rpc::wallet::backend::{Import, Imports};
use tss_wallet::wallet::imports::ImportFailure;
use tss_wallet::wallet::record::BlockPosition;

use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::ledger::SharedLedger;

/// Why an import failed.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error(transparent)]
    Refused(tss_wallet::wallet::keychain::imported::ImportError),
    #[error("Block not found in chain")]
    UnknownBlock,
    #[error("Transaction given doesn't exist in proof")]
    NotInProof,
    #[error("No addresses in wallet correspond to included transaction")]
    Unrelated,
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// Imports one descriptor.
pub(crate) fn import_descriptor(ledger: &SharedLedger, import: Import) -> Result<Imports, ImportError> {
    let mut wallet = ledger.lock();
    let done = wallet.import(import).map_err(|error| match error {
        ImportFailure::Refused(error) => ImportError::Refused(error),
        ImportFailure::Storage(error) => ImportError::Database(error.into()),
    })?;
    wallet.look_again();
    Ok(done)
}

/// Imports a transaction that a Merkle proof places at `index` in a block.
pub(crate) fn import_proven(
    ledger: &SharedLedger,
    chain: &dyn ChainView,
    tx: &Transaction,
    block: BlockHash,
    index: Option<u32>,
) -> Result<(), ImportError> {
    let mut wallet = ledger.lock();
    let tip = wallet.tip().map_or(0, |tip| tip.height);
    let facts = chain.block_facts(&block).filter(|facts| facts.in_active_chain && facts.height <= tip);
    let facts = facts.ok_or(ImportError::UnknownBlock)?;
    let index = index.ok_or(ImportError::NotInProof)?;
    let position = BlockPosition { hash: block, height: facts.height, index, time: u64::from(facts.time) };
    if wallet.import_confirmed(tx, position, chain.now()).map_err(DatabaseError::from)? {
        return Ok(());
    }
    Err(ImportError::Unrelated)
}
