//! What a transaction spends of the wallet's coins.
//!
//! Finding out takes a lookup for each input, and a history asks about the same transactions again and again. A coin stays
//! the wallet's until its transaction is removed, so the answer is kept for each transaction that spends only such coins.

use std::collections::HashMap;

use bitcoin::{Amount, Txid};

use super::Wallet;
use super::record::TxRecord;

/// The wallet's part in the inputs of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Funding {
    /// The sum of the wallet's coins among the inputs.
    pub debit: Amount,
    /// Some input is not a coin of the wallet.
    pub has_foreign_input: bool,
}

impl Funding {
    /// Takes the amount of each input that is the wallet's, and `None` for each other input.
    pub fn of(inputs: impl IntoIterator<Item = Option<Amount>>) -> Self {
        let mut funding = Self { debit: Amount::ZERO, has_foreign_input: false };
        for input in inputs {
            match input {
                Some(amount) => funding.debit += amount,
                None => funding.has_foreign_input = true,
            }
        }
        funding
    }
}

/// The debits of transactions without a foreign input.
#[derive(Debug, Default)]
pub(crate) struct KeptDebits {
    /// The ledger's count of removals when these were worked out.
    removals: u64,
    debits: HashMap<Txid, Amount>,
}

impl Wallet {
    /// Like [`Wallet::debit`], but asking again about a payment takes one lookup, however many inputs it has.
    pub fn funding(&self, record: &TxRecord) -> Funding {
        let (mut kept, removals) = (self.kept_debits.borrow_mut(), self.ledger.removals());
        if kept.removals != removals {
            *kept = KeptDebits { removals, debits: HashMap::new() };
        }
        if let Some(&debit) = kept.debits.get(&record.txid) {
            return Funding { debit, has_foreign_input: false };
        }
        let coins = record.tx.input.iter().map(|input| self.ledger.coin(input.previous_output, &self.keys));
        let funding = Funding::of(coins.map(|coin| coin.map(|output| output.value)));
        if !funding.has_foreign_input {
            kept.debits.insert(record.txid, funding.debit);
        }
        funding
    }
}
