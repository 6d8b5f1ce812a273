//! Payments with a name of the user's own (`idempotency_key`): made once, whichever member is asked, and however often.
//!
//! A payment that was made under the name is the answer, or what it was replaced with. One that was tried and is
//! nowhere to be seen may still turn up: the next one spends a coin of it, so that both can never confirm. What other
//! members say is believed if it pays what is asked for, and if t of them may have signed it: whoever was heard and
//! knows nothing of it has not. Where one member speaks of a payment that too few can know of, nothing is paid and the
//! user decides: it may be a liar, or the last honest witness. So it is where a block has spent the payment's coins:
//! what did may have paid in its place. A name that was used for something else is refused with the transaction that
//! has it. What members said before they went away or lost their disks ([`keyless_cosigner::hearsay`]) is such a
//! doubt, too.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use bitcoin::{Amount, OutPoint, Transaction, TxOut, Txid};
use keyless_cosigner::approvals::{OPEN_SECONDS, OPEN_SECONDS_UNATTENDED};
use keyless_cosigner::names::{self, Claim, NameLease};
use keyless_cosigner::refusal::Refusal;
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::{FeeReason, SendNote, Sent, SpendRequest};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::ledger::Ledger;
use tss_wallet::wallet::record::TxRecord;

use crate::loaded::{Keys, Loaded, storage_error};
use crate::sign::quorum_error;

/// Maximum number of attempts while members report other payments under the same idempotency key.
const MAX_TRIES: u32 = 3;

/// Whether a transaction pays every requested recipient. If the fee is subtracted from an amount, the output may differ
/// by up to `max_fee`. It may exceed the requested amount if there was no change.
fn pays(tx: &Transaction, request: &SpendRequest, max_fee: Amount) -> bool {
    request.recipients.iter().all(|recipient| {
        let most = if recipient.subtract_fee { max_fee } else { Amount::ZERO };
        let is_paid = |output: &TxOut| {
            let off = recipient.amount.to_sat().abs_diff(output.value.to_sat());
            output.script_pubkey == recipient.script && off <= most.to_sat()
        };
        tx.output.iter().any(is_paid)
    })
}

fn used_otherwise(name: &str, tx: &Transaction) -> RpcError {
    let txid = tx.compute_txid();
    RpcError::wallet(format!("Error: idempotency_key \"{name}\" belongs to another payment, {txid}"))
}

fn in_doubt(name: &str, tx: &Transaction, said: usize) -> RpcError {
    let txid = tx.compute_txid();
    RpcError::wallet(format!(
        "Error: {said} of the co-signers take {txid} for the payment of idempotency_key \"{name}\", and the others know nothing \
         of it. Nothing was paid now: if that is not the payment, use another key"
    ))
}

fn forgotten(name: &str, txid: Txid) -> RpcError {
    RpcError::wallet(format!(
        "Error: a co-signer took {txid} for the payment of idempotency_key \"{name}\", and none that is there remembers \
         signing it. Nothing was paid now: if that is not the payment, use another key"
    ))
}

fn used_up(name: &str, in_its_place: Option<Txid>) -> RpcError {
    let why = match in_its_place {
        Some(txid) => format!("{txid} has spent its coins, and pays the same. If that is not the payment"),
        None => "a block has spent its coins. If listtransactions shows no other payment in its place".to_owned(),
    };
    RpcError::wallet(format!(
        "Error: the payment of idempotency_key \"{name}\" can no longer confirm: {why}, use another key"
    ))
}

/// Follows a transaction's replacements and returns the version that currently spends its coins. Returns `None` if
/// every version is abandoned or can no longer confirm.
fn outcome<'a>(ledger: &'a Ledger, record: &'a TxRecord) -> Option<&'a TxRecord> {
    // The chain of replacements is finite, because each pays a higher fee than the one before.
    let replacements = std::iter::successors(Some(record), |record| ledger.get(&record.replaced_by?));
    let possible = replacements.filter(|record| !record.is_abandoned() && !record.is_block_conflicted());
    possible.min_by_key(|record| record.is_mempool_conflicted())
}

fn coin_spent(name: &str, by: Txid) -> RpcError {
    RpcError::wallet(format!(
        "Error: the payment of idempotency_key \"{name}\" was tried before, and {by} spends its coin now. Once that is \
         confirmed, it can no longer be made: use another key then"
    ))
}

impl Loaded {
    /// Makes the payment for an idempotency key, or returns the one already made.
    pub(super) async fn send_named(
        &self,
        request: &SpendRequest,
        note: &SendNote,
        name: &str,
        keys: &Keys,
    ) -> Result<Sent, RpcError> {
        let made = |txid| Ok(Sent { txid, fee_reason: FeeReason::None });
        if let Some(txid) = self.own_payment(request, name, keys)? {
            return made(txid);
        }
        let approval = Duration::from_secs(if note.detached { OPEN_SECONDS_UNATTENDED } else { OPEN_SECONDS });
        let core = keys.quorum.core();
        let is_over = || self.is_over(note.session);
        let mut lease =
            names::lease(core, &keys.holding, name, approval, &is_over).await.map_err(|error| quorum_error(&error))?;
        let mut tries = 0;
        loop {
            if let Some(txid) = self.payment_of(request, name, keys, &lease).await? {
                return made(txid);
            }
            let heard_of = self.heard_of(request, name, &lease).await?;
            let before = lease.claims().clone();
            match self.send_with(request, note, &self.coins_of(request, name, keys, &lease, &heard_of)?).await {
                Ok(sent) => return Ok(sent),
                Err(error) => {
                    tries += 1;
                    // A required member has leased the key to another coordinator, which holds too few leases to pay.
                    // Wait for that lease to end.
                    if tries < MAX_TRIES && error.message.contains(&Refusal::NameHeld.to_string()) {
                        lease.outlast(&is_over).await.map_err(|error| quorum_error(&error))?;
                        continue;
                    }
                    let news = tries < MAX_TRIES && lease.ask().await.is_ok() && *lease.claims() != before;
                    // Another member's payment may have arrived meanwhile.
                    if !news && self.payment_of(request, name, keys, &lease).await?.is_none() {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// The payment for which this member released a partial signature under the idempotency key.
    fn own_payment(&self, request: &SpendRequest, name: &str, keys: &Keys) -> Result<Option<Txid>, RpcError> {
        let made = keys.holding.payment(name).map_err(storage_error)?.and_then(|claim| self.claimed(&claim));
        let Some((tx, now)) = made else { return Ok(None) };
        if pays(&tx, request, self.options.max_tx_fee) {
            Ok(Some(now.compute_txid()))
        } else {
            Err(used_otherwise(name, &now))
        }
    }

    /// Finds the wallet transaction that a claim refers to. Returns it with its current version, which may be a
    /// replacement.
    pub(super) fn claimed(&self, claim: &Claim) -> Option<(Transaction, Transaction)> {
        let wallet = self.wallet();
        let spenders = claim.inputs.iter().flat_map(|input| wallet.ledger().spenders(*input));
        let mut spoken_of = spenders.filter(|record| names::unsigned_txid(&record.tx) == claim.txid);
        spoken_of.find_map(|record| {
            let now = outcome(wallet.ledger(), record)?;
            Some((record.tx.as_ref().clone(), now.tx.as_ref().clone()))
        })
    }

    /// Returns the coins that gossiped idempotency records list for a key that currently has no first-hand witness.
    /// Fails if one of them has already funded the requested payment.
    async fn heard_of(
        &self,
        request: &SpendRequest,
        name: &str,
        lease: &NameLease<'_>,
    ) -> Result<BTreeSet<OutPoint>, RpcError> {
        let coins = lease.heard_of();
        if !coins.is_empty() {
            self.sync().await;
        }
        let made = self.paid_with(&self.wallet(), request, coins.iter().copied());
        made.map_or(Ok(coins), |txid| Err(forgotten(name, txid)))
    }

    /// Finds a payment of this wallet that spends one of these coins, pays what is requested, and has confirmed or
    /// still can.
    fn paid_with(
        &self,
        wallet: &Wallet,
        request: &SpendRequest,
        coins: impl Iterator<Item = OutPoint>,
    ) -> Option<Txid> {
        let ledger = wallet.ledger();
        coins
            .flat_map(|coin| ledger.spenders(coin))
            .filter(|record| ledger.is_from_me(&record.tx, wallet.keys()))
            .filter(|record| pays(&record.tx, request, self.options.max_tx_fee))
            .find_map(|record| outcome(ledger, record))
            .map(|record| record.txid)
    }

    /// Finds the payment made under an idempotency key, by this member or another.
    async fn payment_of(
        &self,
        request: &SpendRequest,
        name: &str,
        keys: &Keys,
        lease: &NameLease<'_>,
    ) -> Result<Option<Txid>, RpcError> {
        if !lease.claims().is_empty() {
            self.sync().await;
        }
        if let Some(txid) = self.own_payment(request, name, keys)? {
            return Ok(Some(txid));
        }
        let needed = usize::from(keys.holding.threshold());
        for claim in lease.claims().values() {
            let ours = |tx: &Transaction| {
                let wallet = self.wallet();
                wallet.ledger().is_from_me(tx, wallet.keys())
            };
            let Some((tx, now)) = self.claimed(claim).filter(|(tx, _)| ours(tx)) else { continue };
            let (said, unheard) = lease.witnesses(&claim.txid);
            match pays(&tx, request, self.options.max_tx_fee) {
                // This member signed the transaction. Had that been under this key, it would have recorded the key when
                // it released its partial signature.
                true if keys.holding.guard().has_signed(&claim.txid).map_err(storage_error)? => {
                    return Err(in_doubt(name, &now, said));
                }
                true if said + unheard >= needed => {
                    let inputs: Vec<OutPoint> = tx.input.iter().map(|input| input.previous_output).collect();
                    keys.holding.remember_payment(name, claim.txid, &inputs).map_err(storage_error)?;
                    return Ok(Some(now.compute_txid()));
                }
                true => return Err(in_doubt(name, &now, said)),
                false if said >= needed => return Err(used_otherwise(name, &now)),
                false => {}
            }
        }
        Ok(None)
    }

    /// Picks one coin from each earlier unfinished attempt under the key, so that the new payment conflicts with it. A
    /// coin of this member's own attempt is always included. Other members' reports may be false, so from those only a
    /// coin that coin selection could choose anyway is taken.
    fn coins_of(
        &self,
        request: &SpendRequest,
        name: &str,
        keys: &Keys,
        lease: &NameLease<'_>,
        heard_of: &BTreeSet<OutPoint>,
    ) -> Result<Vec<OutPoint>, RpcError> {
        if lease.claims().is_empty() && heard_of.is_empty() {
            return Ok(Vec::new());
        }
        // An invalid request is reported when the payment is attempted.
        let Ok((params, _)) = self.spend_params(request, &[]) else { return Ok(Vec::new()) };
        let wallet = self.wallet();
        let ledger = wallet.ledger();
        let is_gone = |coin: OutPoint| {
            ledger.spenders(coin).any(TxRecord::is_confirmed)
                || ledger.get(&coin.txid).is_some_and(TxRecord::is_block_conflicted)
        };
        let is_lost = |claim: &Claim| {
            let spenders = claim.inputs.iter().flat_map(|coin| ledger.spenders(*coin));
            let mut impossible = spenders.filter(|record| record.is_block_conflicted());
            claim.inputs.iter().copied().all(is_gone)
                || impossible.any(|record| names::unsigned_txid(&record.tx) == claim.txid)
        };
        if lease.is_used_up(is_lost) {
            let coins = lease.claims().values().flat_map(|claim| claim.inputs.iter().copied());
            return Err(used_up(name, self.paid_with(&wallet, request, coins)));
        }
        let offered: HashSet<OutPoint> =
            wallet.unspent(&params.coin_filter()).into_iter().map(|coin| coin.outpoint).collect();
        let mut coins: Vec<OutPoint> = Vec::new();
        if let Some(Claim { inputs, .. }) = keys.holding.payment(name).map_err(storage_error)? {
            let coin = inputs.into_iter().min_by_key(|coin| (is_gone(*coin), !offered.contains(coin)));
            if let Some(other) = coin.and_then(|coin| ledger.spenders(coin).find(|record| record.in_mempool())) {
                return Err(coin_spent(name, other.txid));
            }
            coins.extend(coin);
        }
        let claimed = lease.claims().values().map(|claim| claim.inputs.as_slice());
        for inputs in claimed.chain(heard_of.iter().map(std::slice::from_ref)) {
            if !inputs.iter().any(|input| coins.contains(input)) {
                coins.extend(inputs.iter().find(|input| offered.contains(*input)));
            }
        }
        Ok(coins)
    }
}
