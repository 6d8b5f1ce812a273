//! The payment flow: select coins, reserve them, have the quorum sign, record the transaction, and only then broadcast
//! it.
//!
//! A failure before the transaction is recorded releases its coins. Once recorded, the payment stands even if the
//! mempool rejects it. A payment with an idempotency key is made at most once.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bitcoin::absolute::LockTime;
use bitcoin::{Amount, OutPoint, Transaction, TxOut, Txid, Weight};
use keyless_cosigner::approvals::{OPEN_SECONDS, OPEN_SECONDS_UNATTENDED};
use keyless_cosigner::env::{Instant, entropy, sleep};
use keyless_cosigner::signing::Terms;
use keyless_cosigner::wire::CoinChoice;
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::{SendNote, Sent, SpendRequest};
use parking_lot::MutexGuard;
use rand::Rng;
use rand::seq::SliceRandom;
use tss_wallet::wallet::ClaimError;
use tss_wallet::wallet::feed::SendNote as LedgerNote;
use tss_wallet::wallet::locks::ClaimId;
use tss_wallet::wallet::record::TxRecord;
use tss_wallet::wallet::signing::{SighashChoice, SigningItem, apply_signatures};
use tss_wallet::wallet::spend::{ChangeSpec, Draft, PresetInput, Recipient, SpendParams};

use crate::fees::{self, Chosen};
use crate::follow::FollowError;
use crate::funding::draft;
use crate::loaded::{Loaded, storage_error};
use crate::sign::SignFailure;
use crate::unconfirmed::MempoolOf;

/// Maximum number of times a payment repeats coin selection because other co-signers are spending the selected coins.
const MAX_DRAWS: u32 = 8;
/// Approximate duration of another co-signer's payment.
const OTHER_PAYMENT: Duration = Duration::from_millis(60);
/// No anti-fee-sniping lock time is set if the tip is older than this.
const MAX_TIP_AGE_S: u64 = 8 * 60 * 60;
/// Unconfirmed transactions are rebroadcast after this delay plus a random part of the spread.
const RESEND_AFTER_S: u64 = 12 * 60 * 60;
const RESEND_SPREAD_S: u64 = 24 * 60 * 60;
/// A transaction received less than this long before the tip's time is not rebroadcast, since that block could hardly
/// have included it.
const RESEND_AGE_S: u64 = 5 * 60;

/// A payment that was made.
pub(super) struct Paid {
    pub tx: Transaction,
    pub fee: Amount,
}

fn insufficient(error: RpcError) -> RpcError {
    if error.code == code::RPC_WALLET_ERROR {
        RpcError::new(code::RPC_WALLET_INSUFFICIENT_FUNDS, error.message)
    } else {
        error
    }
}

impl Loaded {
    pub(super) fn spend_params(
        &self,
        request: &SpendRequest,
        required: &[OutPoint],
    ) -> Result<(SpendParams, Chosen), RpcError> {
        let options = &self.options;
        let chosen = fees::choose(options, self.chain.as_ref(), request.fee)?;
        let mut recipients: Vec<Recipient> = request
            .recipients
            .iter()
            .map(|recipient| Recipient {
                script: recipient.script.clone(),
                amount: recipient.amount,
                subtract_fee: recipient.subtract_fee,
            })
            .collect();
        if request.shuffle {
            recipients.shuffle(&mut entropy::rng());
        }
        let mut inputs: Vec<PresetInput> = request
            .inputs
            .iter()
            .map(|input| PresetInput {
                outpoint: input.outpoint,
                sequence: input.sequence,
                weight: input.weight.map(Weight::from_wu),
                prevout: self.chain.output(&input.outpoint),
            })
            .collect();
        for outpoint in required {
            if !inputs.iter().any(|input| input.outpoint == *outpoint) {
                inputs.push(PresetInput { outpoint: *outpoint, sequence: None, weight: None, prevout: None });
            }
        }
        let wallet_flag = self.wallet().avoid_reuse();
        let params = SpendParams {
            recipients,
            inputs,
            add_inputs: request.add_inputs,
            include_unsafe: request.include_unsafe,
            min_conf: request.min_conf,
            max_conf: request.max_conf,
            fee_rate: chosen.rate,
            discard_rate: fees::discard_rate(options, self.chain.as_ref()),
            long_term_rate: options.consolidate_fee,
            dust_relay_rate: options.dust_relay_fee,
            max_tx_fee: fees::max_fee(options),
            max_tx_weight: request.max_tx_weight,
            change: ChangeSpec {
                script: request.change.script.clone(),
                address_type: request.change.address_type.or(options.change_type),
                position: request.change.position.and_then(|position| usize::try_from(position).ok()),
            },
            default_address_type: options.address_type,
            rbf: request.rbf.unwrap_or(options.signal_rbf),
            lock_time: request.lock_time.map(LockTime::from_consensus),
            anti_fee_sniping: self.current_height(),
            version: request.version,
            avoid_reuse: request.avoid_reuse.unwrap_or(wallet_flag),
            avoid_partial_spends: options.avoid_partial_spends,
            solving: request.solving.clone(),
            chain_limits: options.chain_limits,
            mempool: Arc::new(MempoolOf(Arc::clone(&self.chain))),
        };
        Ok((params, chosen))
    }

    /// The tip's height, if the chain is current.
    fn current_height(&self) -> Option<u32> {
        if self.chain.is_initial_block_download() {
            return None;
        }
        let tip = self.wallet().tip()?;
        let facts = self.chain.block_facts(&tip.hash)?;
        (u64::from(facts.time).saturating_add(MAX_TIP_AGE_S) >= self.chain.now()).then_some(tip.height)
    }

    /// Funds, signs, records and broadcasts a payment.
    pub(super) async fn send_request(&self, request: &SpendRequest, note: &SendNote) -> Result<Sent, RpcError> {
        match note.idempotency_key.as_deref().zip(self.keys()) {
            Some((name, keys)) => self.send_named(request, note, name, &keys).await,
            None => self.send_with(request, note, &[]).await,
        }
    }

    /// Makes a payment whose inputs include the `required` coins.
    pub(super) async fn send_with(
        &self,
        request: &SpendRequest,
        note: &SendNote,
        required: &[OutPoint],
    ) -> Result<Sent, RpcError> {
        let (params, chosen) = self.spend_params(request, required).map_err(insufficient)?;
        let kept =
            LedgerNote { comment: note.comment.clone(), comment_to: note.comment_to.clone(), ..LedgerNote::default() };
        let paid = self.pay_with_free_coins(&params, &kept, note).await?;
        Ok(Sent { txid: paid.tx.compute_txid(), fee_reason: chosen.reason })
    }

    /// Retries `fund` while it lacks coins that payments in progress have reserved. Those payments end soon and may
    /// produce change.
    pub(super) async fn with_free_coins<T>(
        &self,
        mut fund: impl AsyncFnMut() -> Result<T, SignFailure>,
    ) -> Result<T, RpcError> {
        let deadline = Instant::now() + self.options.signing_timeout;
        loop {
            match fund().await {
                Err(SignFailure::NoCoins(_)) if Instant::now() < deadline => {
                    let _ = tokio::time::timeout(jitter(OTHER_PAYMENT), self.sent.notified()).await;
                }
                Err(SignFailure::NoCoins(error)) => {
                    let why = "coins of payments under way are set aside (listsigningsessions)";
                    return Err(RpcError { message: format!("{}; {why}", error.message), ..error });
                }
                other => return other.map_err(RpcError::from),
            }
        }
    }

    /// Makes a payment, selecting other coins if another co-signer is spending the chosen ones. If the remaining coins
    /// are insufficient, waits for local and remote payments in progress.
    async fn pay_with_free_coins(
        &self,
        params: &SpendParams,
        kept: &LedgerNote,
        note: &SendNote,
    ) -> Result<Paid, RpcError> {
        let idempotency_key = note.idempotency_key.as_deref();
        let approval_seconds = if note.detached { OPEN_SECONDS_UNATTENDED } else { OPEN_SECONDS };
        let deadline = Instant::now() + self.options.signing_timeout;
        let mut draws = 0;
        self.with_free_coins(async || {
            let set_aside = self.claim();
            loop {
                let last_draw = draws >= MAX_DRAWS;
                let (coins, payment) = (CoinChoice::Wallet, note.session);
                let terms = Terms { idempotency_key, coins, last_draw, approval_seconds, payment };
                match self.pay(params, kept, terms, insufficient).await {
                    // The coin is a required input and has been spent meanwhile.
                    Err(SignFailure::CoinTaken(coin)) if is_preset(params, &coin) && self.spender(&coin).is_some() => {
                        return Err(SignFailure::CoinTaken(coin));
                    }
                    Err(SignFailure::CoinTaken(coin)) if draws < MAX_DRAWS => {
                        draws += 1;
                        if is_preset(params, &coin) || self.is_half_signed(params, &coin) {
                            sleep(jitter(OTHER_PAYMENT)).await;
                        } else if let Err(error) = self.wallet().claim(&[coin], set_aside.id) {
                            tracing::debug!(wallet = self.name, %error, "a coin that another co-signer spends");
                        }
                    }
                    // Every selection conflicted with a payment in progress. Those payments end soon, so wait and start
                    // over.
                    Err(SignFailure::CoinTaken(_)) if Instant::now() < deadline => {
                        set_aside.release();
                        sleep(jitter(OTHER_PAYMENT)).await;
                        draws = 0;
                    }
                    other => return other,
                }
            }
        })
        .await
    }

    /// One payment attempt: selects coins, signs, records and broadcasts. `refused` maps a funding error to the calling
    /// RPC's error.
    pub(super) async fn pay(
        &self,
        params: &SpendParams,
        note: &LedgerNote,
        terms: Terms<'_>,
        refused: impl Fn(RpcError) -> RpcError,
    ) -> Result<Paid, SignFailure> {
        let _under_way = self.begin_payment()?;
        if self.is_over(terms.payment) {
            return Err(SignFailure::Other(RpcError::wallet("Error: the payment was ended before it was signed")));
        }
        let claim = self.claim();
        let drafted = self.with_change(params, || self.draft_and_claim(params, claim.id, terms.coins)).await;
        let (draft, items) = drafted.map_err(|failure| match failure {
            SignFailure::NoCoins(error) => SignFailure::NoCoins(refused(error)),
            other => SignFailure::Other(refused(other.into())),
        })?;
        let coins: Vec<TxOut> = draft.inputs.iter().map(|input| input.prevout.clone()).collect();
        let sign = async || self.sign_and_commit(&draft.tx, coins, &items, note, terms).await;
        // A payment with an idempotency key or with caller-chosen coins already conflicts with its earlier attempts.
        let result = if terms.coins == CoinChoice::Caller || terms.idempotency_key.is_some() {
            sign().await
        } else {
            self.with_note(params, draft.outpoints(), sign).await
        };
        // Broadcast before releasing the coins, so that a payment waiting for them finds the change.
        if let Ok(tx) = &result {
            self.broadcast(tx);
        }
        if let (Err(SignFailure::CoinTaken(_) | SignFailure::Other(_)), Some(change)) = (&result, &draft.change)
            && let Err(error) = self.wallet().return_change_address(change)
        {
            tracing::warn!(wallet = self.name, %error, "a change address was not put back");
        }
        Ok(Paid { tx: result?, fee: draft.fee })
    }

    fn draft_and_claim(
        &self,
        params: &SpendParams,
        claim: ClaimId,
        coins: CoinChoice,
    ) -> Result<(Draft, Vec<SigningItem>), SignFailure> {
        let mut wallet = self.wallet();
        let mut params = Cow::Borrowed(params);
        // A fee bump is not a new payment and need not conflict with partially signed ones.
        if params.add_inputs && coins == CoinChoice::Wallet {
            let preset = |outpoint| PresetInput { outpoint, sequence: None, weight: None, prevout: None };
            let excluding = self.to_exclude(&wallet, &params).map_err(SignFailure::NoCoins)?;
            if !excluding.is_empty() {
                params.to_mut().inputs.extend(excluding.into_iter().map(preset));
            }
        }
        let draft = draft(&mut wallet, &params, self.options.max_aps_fee)?;
        let items = wallet
            .signing_items(&draft.tx, SighashChoice::DEFAULT)
            .ok_or_else(|| RpcError::wallet("Signing transaction failed"))?;
        if let Err(error) = wallet.claim(&draft.outpoints(), claim) {
            if let Some(change) = &draft.change {
                wallet.return_change_address(change).map_err(storage_error)?;
            }
            let told = RpcError::wallet(format!("Error: {error}"));
            return Err(match error {
                ClaimError::Claimed(_) => SignFailure::NoCoins(told),
                ClaimError::Storage(_) => SignFailure::Other(told),
            });
        }
        Ok((draft, items))
    }

    /// Signs and sends, unchanged, a transaction that spends this wallet's coins. None of the coins may be in use by
    /// another payment.
    pub(super) async fn send_built(&self, tx: &Transaction) -> Result<Txid, SignFailure> {
        let _under_way = self.begin_payment()?;
        let claim = self.claim();
        let inputs: Vec<OutPoint> = tx.input.iter().map(|input| input.previous_output).collect();
        let (coins, items) = {
            let mut wallet = self.wallet();
            if let Some(coin) = inputs.iter().find(|coin| wallet.ledger().is_spent(**coin)) {
                return Err(RpcError::wallet(format!("Error: coin {coin} was spent by another request")).into());
            }
            let coins = inputs.iter().map(|coin| wallet.ledger().coin(*coin, wallet.keys()).cloned());
            let coins = coins.collect::<Option<Vec<TxOut>>>();
            let items = wallet.signing_items(tx, SighashChoice::DEFAULT);
            let both = coins.zip(items).ok_or_else(|| RpcError::wallet("Signing transaction failed"))?;
            wallet.claim(&inputs, claim.id).map_err(|error| RpcError::wallet(format!("Error: {error}")))?;
            both
        };
        let terms = Terms { coins: CoinChoice::Wallet, last_draw: true, ..Terms::default() };
        let deadline = Instant::now() + self.options.signing_timeout;
        let signed = loop {
            match self.sign_and_commit(tx, coins.clone(), &items, &LedgerNote::default(), terms).await {
                // The other payment that uses the coin will soon finish or have to release it.
                Err(SignFailure::CoinTaken(coin)) if Instant::now() < deadline && self.spender(&coin).is_none() => {
                    sleep(jitter(OTHER_PAYMENT)).await;
                }
                other => break other?,
            }
        };
        self.broadcast(&signed);
        Ok(signed.compute_txid())
    }

    async fn sign_and_commit(
        &self,
        tx: &Transaction,
        coins: Vec<TxOut>,
        items: &[SigningItem],
        note: &LedgerNote,
        terms: Terms<'_>,
    ) -> Result<Transaction, SignFailure> {
        let coins: Vec<_> = coins.into_iter().map(Some).collect();
        let signatures = self.quorum_sign(tx, &coins, items, &[], terms).await?;
        let mut tx = tx.clone();
        apply_signatures(&mut tx, items, &signatures).map_err(|error| RpcError::internal(error.to_string()))?;
        if let Some(original) = note.replaces {
            // Check the original again: its state may have changed during a wait for operator approval.
            let wallet = self.wallet();
            wallet.ledger().get(&original).map_or(Ok(()), |record| self.refuse_settled(&wallet, record))?;
        }
        // A write that failed may still have reached the disk, and other members know the transaction.
        self.record(&tx, note.clone()).map_err(|error| {
            let text = "It was not sent, and may still be: look in listtransactions before paying again";
            SignFailure::HalfSigned(RpcError { message: format!("{}. {text}", error.message), ..error })
        })?;
        Ok(tx)
    }

    fn record(&self, tx: &Transaction, note: LedgerNote) -> Result<Txid, RpcError> {
        let mut wallet = self.wallet();
        let txid = wallet.commit_transaction(tx, note, self.chain.now()).map_err(storage_error)?;
        self.notify(&wallet, &[txid].into());
        Ok(txid)
    }

    /// Submits a recorded transaction to the mempool and relays it. A rejection is logged: the payment stands and is
    /// retried at the next block.
    pub(super) fn broadcast(&self, tx: &Transaction) {
        if !self.options.broadcast {
            return;
        }
        // Hold the wallet lock across the submission and the ledger update. Otherwise a block with the transaction
        // could be applied in between, and the confirmation would be overwritten.
        let mut wallet = self.wallet();
        match self.chain.submit(tx, true) {
            Ok(()) => {
                if let Err(error) = self.note_in_mempool(&mut wallet, tx) {
                    tracing::error!(wallet = self.name, %error, "a sent transaction could not be noted");
                }
                drop(wallet);
                self.sent.notify_waiters();
                self.announce(tx);
            }
            Err(error) => {
                let txid = tx.compute_txid();
                tracing::info!(
                    wallet = self.name, %txid,
                    "CommitTransaction(): Transaction cannot be broadcast immediately, {error}"
                );
                // The parent transaction, made by another member, may not have arrived yet. Retry at the next block.
                self.unsent().insert(txid);
            }
        }
    }

    /// Records and broadcasts a transaction that is signed already.
    pub(super) fn commit_signed(&self, tx: &Transaction, note: &SendNote) -> Result<Txid, RpcError> {
        let kept =
            LedgerNote { comment: note.comment.clone(), comment_to: note.comment_to.clone(), ..LedgerNote::default() };
        let txid = self.record(tx, kept)?;
        self.broadcast(tx);
        Ok(txid)
    }

    /// Resubmits the wallet's unconfirmed transactions to the mempool after loading.
    pub(super) fn resume(&self) -> Result<(), RpcError> {
        let waiting: Vec<Txid> = {
            let wallet = self.wallet();
            wallet.ledger().ordered().filter(|record| waits(record)).map(|record| record.txid).collect()
        };
        self.unsent().extend(waiting);
        // Do not relay now; the periodic rebroadcast announces them to peers.
        self.send_unsent(false).map_err(storage_error)
    }

    fn unsent(&self) -> MutexGuard<'_, BTreeSet<Txid>> {
        self.unsent.lock()
    }

    /// Resubmits the transactions deferred until the chain has their inputs, parents first.
    pub(super) fn send_unsent(&self, relay: bool) -> Result<(), FollowError> {
        if !self.options.broadcast {
            return Ok(());
        }
        let ids = std::mem::take(&mut *self.unsent());
        if ids.is_empty() {
            return Ok(());
        }
        let mut waiting: Vec<(u64, Arc<Transaction>)> = {
            let wallet = self.wallet();
            let records = ids.iter().filter_map(|txid| wallet.ledger().get(txid)).filter(|record| waits(record));
            records.map(|record| (record.order, Arc::clone(&record.tx))).collect()
        };
        waiting.sort_by_key(|(order, _)| *order);
        for (_, tx) in waiting {
            match self.chain.submit(&tx, relay) {
                Ok(()) => {
                    self.mempool_added(&tx)?;
                    self.announce(&tx);
                }
                Err(error) => {
                    let txid = tx.compute_txid();
                    tracing::debug!(wallet = self.name, %txid, %error, "not in the mempool yet");
                    self.unsent().insert(txid);
                }
            }
        }
        Ok(())
    }
}

fn is_preset(params: &SpendParams, coin: &OutPoint) -> bool {
    params.inputs.iter().any(|input| input.outpoint == *coin)
}

/// Whether a transaction still awaits submission: it is in neither a block nor the mempool, and is not abandoned or a
/// coinbase.
fn waits(record: &TxRecord) -> bool {
    record.is_inactive() && !record.is_abandoned() && !record.tx.is_coinbase()
}

impl Loaded {
    /// Core's `MaybeResendWalletTxs`: rebroadcasts unconfirmed transactions every 12 to 36 hours.
    pub(super) fn resend_when_due(&self) {
        let now = self.chain.now();
        if now < self.next_resend.load(Ordering::Relaxed) {
            return;
        }
        if !self.options.broadcast || self.chain.is_initial_block_download() {
            return;
        }
        self.next_resend.store(next_resend(now), Ordering::Relaxed);
        let unconfirmed: Vec<Transaction> = {
            let wallet = self.wallet();
            let best_time =
                wallet.tip().and_then(|tip| self.chain.block_facts(&tip.hash)).map_or(0, |facts| u64::from(facts.time));
            let open = wallet.ledger().ordered().filter(|record| {
                let unconfirmed = (record.in_mempool() && !record.tx.is_coinbase()) || waits(record);
                unconfirmed && record.time_received.saturating_add(RESEND_AGE_S) <= best_time
            });
            open.map(|record| record.tx.as_ref().clone()).collect()
        };
        let sent = unconfirmed.iter().filter(|tx| self.chain.submit(tx, true).is_ok()).count();
        if sent > 0 {
            tracing::info!("[{}] ResubmitWalletTransactions: resubmit {sent} unconfirmed transactions", self.name);
        }
    }
}

/// Picks the time of the next rebroadcast. Used when the wallet is opened and after each rebroadcast.
pub(super) fn next_resend(now: u64) -> u64 {
    let pause = RESEND_AFTER_S + entropy::number() % RESEND_SPREAD_S;
    now.saturating_add(pause)
}

/// A random delay between half of `time` and all of it, so that two coordinators do not collide again.
fn jitter(time: Duration) -> Duration {
    time.mul_f64(entropy::rng().gen_range(0.5..=1.0))
}
