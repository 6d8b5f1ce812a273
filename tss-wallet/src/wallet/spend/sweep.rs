//! A payment that spends all coins, or the named ones, without change.
//!
//! [`Sweep`] chooses the coins, [`Sweep::draft`] sizes the transaction, and [`SweepDraft::divide`] shares out what the fee
//! leaves. Between these steps the caller asks the chain for a lock time and the mempool for the fee of ancestors.
//! Source: Core's `sendall` of `wallet/rpc/spend.cpp`: the same checks in the same order.

#[cfg(test)]
mod tests;

use bitcoin::absolute::LockTime;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Txid};

use super::error::MAX_STANDARD_WEIGHT;
use super::fees::{FeeRate, is_dust, signed_weight, vbytes};
use super::lock_time::is_left_to_wallet;
use super::{TRUC_CHILD_MAX_WEIGHT, TRUC_MAX_WEIGHT};
use crate::wallet::keychain::imported::Spending;
use crate::wallet::record::TRUC_VERSION;

/// Why a sweep is refused, in Core's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SweepError {
    #[error("Must provide at least one address without a specified amount")]
    NoOpenRecipient,
    #[error("Input not available. UTXO ({0}) was already spent.")]
    InputSpent(OutPoint),
    #[error("Input not found. UTXO ({0}) is not part of wallet.")]
    InputNotFound(OutPoint),
    #[error("Can't spend unconfirmed version {parent} pre-selected input with a version {child} tx")]
    MixedVersions { parent: i32, child: i32 },
    #[error("Unable to determine the size of the transaction, the wallet contains unsolvable descriptors")]
    Unsolvable,
    #[error("Fee exceeds maximum configured by user (e.g. -maxtxfee, maxfeerate)")]
    MaxFeeExceeded,
    #[error(
        "Total value of UTXO pool too low to pay for transaction. Try using lower feerate or excluding uneconomic \
         UTXOs with 'send_max' option."
    )]
    CoinsBelowFee,
    /// The same, although uneconomic coins were left out.
    #[error("Total value of UTXO pool too low to pay for transaction, try using lower feerate.")]
    EconomicCoinsBelowFee,
    #[error("Transaction too large.")]
    TooLarge,
    #[error("Assigned more value to outputs than available funds.")]
    AmountsExceedCoins,
    #[error("Insufficient funds for fees after creating specified outputs.")]
    AmountsLeaveNoFee,
    #[error("Dynamically assigned remainder results in dust output.")]
    RemainderIsDust,
    #[error("Specified output amount to {recipient} is below dust threshold.")]
    AmountIsDust { recipient: String },
    #[error("the amounts do not fit")]
    Overflow,
}

/// An unspent output of the wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SweepCoin {
    pub outpoint: OutPoint,
    pub value: Amount,
    /// `None` if the wallet does not know how it is spent.
    pub spending: Option<Spending>,
    /// Negative if its transaction conflicts with the chain.
    pub confirmations: i64,
}

/// What the wallet knows of an output that the caller has named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NamedCoin {
    Unspent {
        coin: SweepCoin,
        /// The version of the transaction that made it.
        parent_version: i32,
    },
    Spent(OutPoint),
    Foreign(OutPoint),
}

/// One output of a sweep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SweepRecipient {
    /// How errors name it.
    pub name: String,
    pub script: ScriptBuf,
    /// `None` for an equal share of the remainder.
    pub amount: Option<Amount>,
}

/// What holds for a sweep, whichever coins it spends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SweepParams {
    pub version: i32,
    pub rate: FeeRate,
    /// `-maxtxfee`.
    pub max_fee: Amount,
    /// `-dustrelayfee`.
    pub dust_rate: FeeRate,
}

/// Which of the wallet's coins a sweep takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    All,
    /// Those that are worth at least the fee of their input: `send_max`.
    Economic,
}

/// The coins of a sweep.
#[derive(Debug, Clone)]
pub struct Sweep {
    params: SweepParams,
    inputs: Vec<(SweepCoin, Sequence)>,
    /// `None` if the caller has named the coins.
    reach: Option<Reach>,
}

impl Sweep {
    /// Spends exactly these coins, each with its sequence number.
    pub fn of_named(
        params: SweepParams,
        named: impl IntoIterator<Item = (NamedCoin, Sequence)>,
    ) -> Result<Self, SweepError> {
        let child = params.version;
        let input = |(named, sequence): (NamedCoin, Sequence)| match named {
            NamedCoin::Spent(outpoint) => Err(SweepError::InputSpent(outpoint)),
            NamedCoin::Foreign(outpoint) => Err(SweepError::InputNotFound(outpoint)),
            // An unconfirmed parent and its child both have version 3, or neither has (BIP431).
            NamedCoin::Unspent { coin, parent_version: parent }
                if coin.confirmations == 0 && (parent == TRUC_VERSION) != (child == TRUC_VERSION) =>
            {
                Err(SweepError::MixedVersions { parent, child })
            }
            NamedCoin::Unspent { coin, .. } => Ok((coin, sequence)),
        };
        Ok(Self { params, inputs: named.into_iter().map(input).collect::<Result<_, _>>()?, reach: None })
    }

    /// Spends those of the wallet's coins that are within reach. A version 3 transaction may have no unconfirmed
    /// grandparent, so it asks `has_unconfirmed_parent` about each unconfirmed transaction that it would spend from.
    pub fn of_wallet(
        params: SweepParams,
        coins: impl IntoIterator<Item = SweepCoin>,
        reach: Reach,
        signals_rbf: bool,
        has_unconfirmed_parent: impl Fn(&Txid) -> bool,
    ) -> Self {
        let sequence = if signals_rbf { Sequence::ENABLE_RBF_NO_LOCKTIME } else { Sequence::ENABLE_LOCKTIME_NO_RBF };
        let is_in_reach = |coin: &SweepCoin| {
            let pays_its_fee = |spending: Spending| params.rate.fee(vbytes(spending.weight)) <= coin.value;
            reach == Reach::All || coin.spending.is_none_or(pays_its_fee)
        };
        let is_relayable = |coin: &SweepCoin| {
            params.version != TRUC_VERSION || coin.confirmations > 0 || !has_unconfirmed_parent(&coin.outpoint.txid)
        };
        let inputs = coins.into_iter().filter(is_in_reach).filter(is_relayable).map(|coin| (coin, sequence)).collect();
        Self { params, inputs, reach: Some(reach) }
    }

    pub fn outpoints(&self) -> Vec<OutPoint> {
        self.inputs.iter().map(|(coin, _)| coin.outpoint).collect()
    }

    /// Whether the sequence numbers leave the lock time to the wallet.
    pub fn may_set_lock_time(&self) -> bool {
        self.inputs.iter().all(|(_, sequence)| is_left_to_wallet(*sequence))
    }

    /// Sizes the transaction that pays these recipients.
    pub fn draft(self, recipients: Vec<SweepRecipient>, lock_time: LockTime) -> Result<SweepDraft, SweepError> {
        if recipients.iter().all(|recipient| recipient.amount.is_some()) {
            return Err(SweepError::NoOpenRecipient);
        }
        let sizes = self.inputs.iter().map(|(coin, _)| coin.spending.map(|size| (size.weight, size.segwit)));
        let sizes: Vec<(u64, bool)> = sizes.collect::<Option<_>>().ok_or(SweepError::Unsolvable)?;
        let input = |&(coin, sequence): &(SweepCoin, Sequence)| TxIn {
            previous_output: coin.outpoint,
            sequence,
            ..TxIn::default()
        };
        let output = |recipient: &SweepRecipient| TxOut {
            value: recipient.amount.unwrap_or(Amount::ZERO),
            script_pubkey: recipient.script.clone(),
        };
        let tx = Transaction {
            version: Version(self.params.version),
            lock_time,
            input: self.inputs.iter().map(input).collect(),
            output: recipients.iter().map(output).collect(),
        };
        Ok(SweepDraft { weight: signed_weight(&tx, &sizes), tx, recipients, sweep: self })
    }

    /// For named coins, the limit on the child of a version 3 transaction is left to the mempool.
    fn max_weight(&self) -> u64 {
        if self.params.version != TRUC_VERSION {
            MAX_STANDARD_WEIGHT
        } else if self.reach.is_none() || self.inputs.iter().all(|(coin, _)| coin.confirmations > 0) {
            TRUC_MAX_WEIGHT
        } else {
            TRUC_CHILD_MAX_WEIGHT
        }
    }
}

/// A sweep whose size is known, and whose remainder is yet to be divided.
#[derive(Debug, Clone)]
pub struct SweepDraft {
    sweep: Sweep,
    recipients: Vec<SweepRecipient>,
    tx: Transaction,
    /// Once signed.
    weight: u64,
}

impl SweepDraft {
    /// The unsigned transaction. `ancestor_fee` is what the coins' unconfirmed ancestors lack at the sweep's rate. The first
    /// recipient without an amount gets the satoshis that cannot be shared equally.
    pub fn divide(mut self, ancestor_fee: Amount) -> Result<Transaction, SweepError> {
        let remainder = self.remainder(ancestor_fee)?;
        let shares = self.recipients.iter().filter(|recipient| recipient.amount.is_none()).count() as u64;
        let mut odd = remainder % shares;
        for (output, recipient) in self.tx.output.iter_mut().zip(self.recipients) {
            if recipient.amount.is_none() {
                output.value = remainder / shares + std::mem::take(&mut odd);
            }
            if is_dust(output, self.sweep.params.dust_rate) {
                return Err(match recipient.amount {
                    None => SweepError::RemainderIsDust,
                    Some(_) => SweepError::AmountIsDust { recipient: recipient.name },
                });
            }
        }
        // Core checks this total only when it broadcasts. Here another member would broadcast what this one withholds.
        if sum([self.sweep.params.rate.fee(vbytes(self.weight)), ancestor_fee])? > self.sweep.params.max_fee {
            return Err(SweepError::MaxFeeExceeded);
        }
        Ok(self.tx)
    }

    /// What is left after the fees and the given amounts.
    fn remainder(&self, ancestor_fee: Amount) -> Result<Amount, SweepError> {
        let Sweep { params, inputs, reach } = &self.sweep;
        let total = sum(inputs.iter().map(|(coin, _)| coin.value))?;
        let fee = params.rate.fee(vbytes(self.weight));
        if fee > params.max_fee {
            return Err(SweepError::MaxFeeExceeded);
        }
        let after_fees = total.checked_sub(sum([fee, ancestor_fee])?).filter(|left| *left > Amount::ZERO);
        let after_fees = after_fees.ok_or(match reach {
            Some(Reach::Economic) => SweepError::EconomicCoinsBelowFee,
            _ => SweepError::CoinsBelowFee,
        })?;
        if self.weight > self.sweep.max_weight() {
            return Err(SweepError::TooLarge);
        }
        let given = sum(self.recipients.iter().filter_map(|recipient| recipient.amount))?;
        if given > total {
            return Err(SweepError::AmountsExceedCoins);
        }
        after_fees.checked_sub(given).ok_or(SweepError::AmountsLeaveNoFee)
    }
}

fn sum(amounts: impl IntoIterator<Item = Amount>) -> Result<Amount, SweepError> {
    amounts.into_iter().try_fold(Amount::ZERO, Amount::checked_add).ok_or(SweepError::Overflow)
}
