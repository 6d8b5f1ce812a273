//! What a transaction spends of the wallet's coins.

use super::Wallet;
pub use super::record::Funding;
use super::record::TxRecord;

impl Wallet {
    /// Like [`Wallet::debit`], but asking again about a transaction takes one lookup, however many inputs it has.
    pub fn funding(&self, record: &TxRecord) -> Funding {
        self.ledger.funding(record)
    }
}
