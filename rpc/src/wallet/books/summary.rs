//! What one transaction means for the wallet's balance.

use std::collections::BTreeSet;

use bitcoin::{Amount, ScriptBuf, SignedAmount, TxOut, Txid};

use crate::wallet::backend::{Ledger, Outline, WalletTx};
use crate::wallet::entries::{self, minus, plus};

pub(super) const CATEGORIES: &[&str] = &["receive", "send", "cancellation", "transfer", "mined", "joint"];
pub(super) const STATUSES: &[&str] = &["confirmed", "unconfirmed", "replaced", "cancelled", "abandoned", "conflicted"];

/// Money that enters or leaves the wallet.
pub(super) struct Flow {
    /// `None` for the wallet's net part in a joint transaction.
    pub script: Option<ScriptBuf>,
    pub vout: Option<u32>,
    pub amount: SignedAmount,
}

pub(super) struct Summary {
    pub txid: Txid,
    pub tx: WalletTx,
    pub category: &'static str,
    pub status: &'static str,
    /// These and the fee add up to [`Self::net`].
    pub flows: Vec<Flow>,
    /// Known only if every input is the wallet's.
    pub fee: Option<Amount>,
    pub replaces: Option<Txid>,
    pub replaced_by: Option<Txid>,
}

fn pays_others(ledger: &dyn Ledger, outputs: &[TxOut]) -> bool {
    outputs.iter().any(|output| !ledger.is_mine(&output.script_pubkey))
}

/// One of [`CATEGORIES`].
pub(super) fn category(ledger: &dyn Ledger, outline: &Outline<'_>) -> &'static str {
    let Some(funding) = outline.own_funding(ledger) else {
        return if outline.is_coinbase { "mined" } else { "receive" };
    };
    let is_payment =
        |rival: &Txid| ledger.transaction(rival, false).is_some_and(|rival| pays_others(ledger, &rival.tx.output));
    if funding.has_foreign_input {
        "joint"
    } else if pays_others(ledger, outline.outputs) {
        "send"
    } else if ledger.conflicts(&outline.txid).iter().any(is_payment) {
        "cancellation"
    } else {
        "transfer"
    }
}

fn can_confirm(tx: &WalletTx) -> bool {
    tx.confirmations > 0
        || (tx.confirmations == 0 && !tx.abandoned && tx.mempool_conflicts.is_empty() && !tx.tx.is_coinbase())
}

impl Summary {
    pub(super) fn of(ledger: &dyn Ledger, txid: Txid) -> Option<Self> {
        let tx = ledger.transaction(&txid, false)?;
        // Replacements are recognized by their coins, so they show also where no member has recorded the link.
        let rivals: Vec<WalletTx> = tx.wallet_conflicts.iter().filter_map(|id| ledger.transaction(id, false)).collect();
        let is_live = can_confirm(&tx);
        let winner = rivals.iter().find(|rival| !is_live && can_confirm(rival));
        let last_rival =
            rivals.iter().filter(|rival| is_live && !can_confirm(rival)).max_by_key(|rival| rival.time_received);
        let category = category(ledger, &tx.outline(txid));
        let status = match winner {
            _ if tx.confirmations > 0 => "confirmed",
            _ if is_live => "unconfirmed",
            Some(winner) if category == "send" && !pays_others(ledger, &winner.tx.output) => "cancelled",
            Some(_) => "replaced",
            None if tx.abandoned => "abandoned",
            None => "conflicted",
        };
        let outputs =
            (0..).zip(&tx.tx.output).filter(|(_, output)| ledger.is_mine(&output.script_pubkey) != tx.is_from_me());
        let signed = if tx.is_from_me() { minus } else { plus };
        let flows = if category == "joint" {
            vec![Flow { script: None, vout: None, amount: plus(tx.credit) - plus(tx.debit) }]
        } else {
            outputs
                .map(|(vout, output)| Flow {
                    script: Some(output.script_pubkey.clone()),
                    vout: Some(vout),
                    amount: signed(output.value),
                })
                .collect()
        };
        Some(Self {
            txid,
            category,
            status,
            flows,
            fee: entries::fee(&tx).filter(|_| category != "joint").map(SignedAmount::unsigned_abs),
            replaces: tx.replaces.or(last_rival.map(WalletTx::txid)),
            replaced_by: winner.map(WalletTx::txid),
            tx,
        })
    }

    /// The transactions that spend one of the same coins.
    pub(super) fn rivals(&self, ledger: &dyn Ledger) -> Vec<Self> {
        self.tx.wallet_conflicts.iter().filter_map(|txid| Self::of(ledger, *txid)).collect()
    }

    /// Orders the versions of a payment, oldest first. Within a second, the replacement is the one with the higher fee.
    pub(super) fn age(&self) -> (u64, Option<Amount>, Txid) {
        (self.tx.time_received, self.fee, self.txid)
    }

    /// Whether the row of a rival stands for this transaction too: as the payment that this one cancels, or as the
    /// version of the same payment that counts or came last.
    pub(super) fn belongs_to(&self, rival: &Self) -> bool {
        let payees = |of: &Self| BTreeSet::from_iter(of.flows.iter().map(|flow| flow.script.clone()));
        let is_superseded = !can_confirm(&self.tx) && (can_confirm(&rival.tx) || rival.age() > self.age());
        (self.category == "cancellation" && rival.category == "send")
            || (is_superseded && self.category == rival.category && payees(self) == payees(rival))
    }

    /// The change in balance, if the transaction confirms.
    pub(super) fn net(&self) -> SignedAmount {
        plus(self.tx.credit) - plus(self.tx.debit)
    }

    /// The block's time, which all members share, or else when this member first saw the transaction.
    pub(super) fn time(&self) -> u64 {
        self.tx.block.map_or(self.tx.time, |block| block.time)
    }
}
