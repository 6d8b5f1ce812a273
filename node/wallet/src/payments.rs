//! The payments of one loaded wallet: sends, idempotent and background payments, fee bumps and unsigned drafts.
//!
//! [`Payments`] is the entry point. It owns the [`Payer`], which carries out each attempt, and through it the coin
//! reservations, the partially signed payments, the payments that wait for approval and the table of background payments.

pub(crate) mod background;
pub(crate) mod bump;
mod coin_wait;
pub(crate) mod error;
pub(crate) mod funding;
pub(crate) mod idempotent;
mod mempool;
mod partially_signed;
mod payer;
pub(crate) mod replaceable;
mod reservation;
mod resume;
mod reviewed;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use bitcoin::{Transaction, Txid};
use keyless_cosigner::env::{Environment, caller, entropy};
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::{BumpRequest, Bumped, FeeReason, Funded, Reviewed, SendNote, Sent, SpendRequest};
use tss_wallet::SessionId;

use crate::address_pool::AddressPool;
use crate::broadcast::Broadcaster;
use crate::chain_sync::ChainSync;
use crate::chain_view::ChainView;
use crate::ledger::SharedLedger;
use crate::options::WalletOptions;
use crate::payments::background::{BackgroundError, BackgroundPayments, Begun};
use crate::payments::bump::{BumpError, FeeBumper};
use crate::payments::error::PaymentError;
use crate::payments::funding::Funder;
use crate::payments::idempotent::{IdempotentPayment, SendError};
use crate::payments::partially_signed::PartiallySignedPayments;
use crate::payments::payer::Payer;
use crate::payments::reservation::release_stale;
use crate::payments::waiting::WaitingPayments;
use crate::payments::waiting::row::{KeyedCall, WaitingPayment};
use crate::quorum::{QuorumAccess, WithStaleNote};
use crate::signer::Signer;

/// The components of a wallet that its payments use.
pub(crate) struct PaymentDependencies {
    pub ledger: Arc<SharedLedger>,
    pub quorum: Arc<QuorumAccess>,
    pub sync: Arc<ChainSync>,
    pub pool: Arc<AddressPool>,
    pub signer: Arc<Signer>,
    pub broadcaster: Arc<Broadcaster>,
    pub chain: Arc<dyn ChainView>,
    pub options: Arc<WalletOptions>,
    pub env: Environment,
}

/// Makes and tracks one wallet's payments.
pub(crate) struct Payments {
    payer: Payer,
    sync: Arc<ChainSync>,
    pool: Arc<AddressPool>,
    env: Environment,
}

impl Payments {
    pub(crate) fn new(dependencies: PaymentDependencies) -> Self {
        let PaymentDependencies { ledger, quorum, sync, pool, signer, broadcaster, chain, options, env } = dependencies;
        let background = Arc::new(BackgroundPayments::new(ledger.clone(), quorum.clone(), chain.clone()));
        let payer = Payer {
            funder: Funder::new(ledger.clone(), pool.clone(), chain.clone(), options.clone()),
            waiting: WaitingPayments::new(
                ledger.clone(),
                quorum.clone(),
                chain.clone(),
                background.clone(),
                broadcaster.clone(),
            ),
            background,
            partially_signed: PartiallySignedPayments::new(ledger.clone(), chain.clone()),
            in_progress: Arc::default(),
            ledger,
            quorum,
            chain,
            options,
            signer,
            broadcaster,
        };
        Self { payer, sync, pool, env }
    }

    /// Restores the stored payment state. Must run before the first payment.
    pub(crate) fn load(&self) -> Result<(), BackgroundError> {
        self.payer.partially_signed.load()?;
        release_stale(&self.payer.ledger)?;
        resume::load(&self.payer)
    }

    /// Goes on with the payments that waited for approval when the wallet was closed.
    pub(crate) fn resume_in_background(self: &Arc<Self>) {
        for payment in self.payer.waiting.calls.unpaid() {
            let Ok(in_progress) = self.payer.begin_payment() else { return };
            let this = Arc::clone(self);
            self.env.spawn(async move || {
                caller::scope(payment.origin.user.clone(), resume::run(&this.payer, &this.sync, &payment)).await;
                drop((this, in_progress));
            });
        }
    }

    /// Waits, up to a timeout, for the payments of a closed wallet to end.
    pub(crate) async fn drain(&self, timeout: Duration) {
        self.payer.drain(timeout).await;
    }

    pub(crate) fn background(&self) -> &BackgroundPayments {
        &self.payer.background
    }

    /// Selects coins and change for a payment without signing it.
    pub(crate) async fn fund(&self, request: &SpendRequest) -> Result<Funded, PaymentError> {
        let funded = self.payer.fund(request).await?;
        self.pool.refill_in_background();
        Ok(funded)
    }

    /// Funds, signs, records and broadcasts a payment.
    pub(crate) async fn send(&self, request: &SpendRequest, note: &SendNote) -> Result<Sent, WithStaleNote<SendError>> {
        let sent = self.send_request(request, note).await?;
        self.pool.refill_in_background();
        Ok(sent)
    }

    async fn send_request(&self, request: &SpendRequest, note: &SendNote) -> Result<Sent, WithStaleNote<SendError>> {
        let Self { payer, sync, .. } = self;
        if let Some(txid) =
            resume::join(payer, request, note).await.map_err(|error| payer.quorum.note_if_stale(error))?
        {
            return Ok(Sent { txid, fee_reason: FeeReason::None });
        }
        let sent = match note.idempotency_key.as_deref().zip(payer.quorum.keys()) {
            Some((key, keys)) => {
                let (ledger, max_fee) = (&payer.ledger, payer.options.max_tx_fee);
                IdempotentPayment { ledger, sync, payer, keys: &keys, request, key, max_fee }.send(note).await
            }
            None => payer.send_with(request, note, &[]).await.map_err(SendError::from),
        };
        sent.map_err(|error| payer.quorum.note_if_stale(error))
    }

    /// Starts a background payment and returns its session id, or that of the running payment which the call repeats.
    pub(crate) fn send_in_background(
        self: &Arc<Self>,
        request: SpendRequest,
        note: SendNote,
    ) -> Result<String, BackgroundError> {
        let recipients = request.recipients.iter().map(|recipient| (&recipient.script, recipient.amount));
        let call = note.idempotency_key.as_deref().map(|key| KeyedCall::new(key, recipients));
        self.in_background(note, call, async move |this: &Self, note: &SendNote| {
            this.send_request(&request, note).await.map(|sent| sent.txid).map_err(RpcError::from)
        })
    }

    /// Signs and sends a reviewed transaction unchanged.
    pub(crate) async fn send_reviewed(
        &self,
        reviewed: &Reviewed,
        note: &SendNote,
    ) -> Result<Txid, WithStaleNote<BumpError>> {
        reviewed::send(&self.payer, reviewed, note).await.map_err(|error| self.payer.quorum.note_if_stale(error))
    }

    /// [`Self::send_reviewed`] as a background payment. Returns its session id.
    pub(crate) fn send_reviewed_in_background(
        self: &Arc<Self>,
        reviewed: Reviewed,
        note: SendNote,
    ) -> Result<String, BackgroundError> {
        self.in_background(note, None, async move |this: &Self, note: &SendNote| {
            this.send_reviewed(&reviewed, note).await.map_err(RpcError::from)
        })
    }

    fn in_background(
        self: &Arc<Self>,
        note: SendNote,
        call: Option<KeyedCall>,
        pay: impl AsyncFnOnce(&Self, &SendNote) -> Result<Txid, RpcError> + Send + 'static,
    ) -> Result<String, BackgroundError> {
        let in_progress = self.payer.begin_payment()?;
        let id = SessionId(entropy::bytes());
        let note = SendNote { session: Some(id), ..note };
        let id = id.to_string();
        if let Begun::Repeated(running) = self.background().begin(&id, call)? {
            return Ok(running);
        }
        let (this, session, user) = (Arc::clone(self), id.clone(), caller::user());
        self.env.spawn(async move || {
            let outcome = caller::scope(user, pay(&this, &note)).await;
            let wallet = this.payer.ledger.name();
            // A payment that is still stored was interrupted, and goes on when the wallet is loaded again.
            if outcome.is_err() && note.session.is_some_and(|id| WaitingPayment::exists(this.payer.ledger.db(), &id)) {
                return;
            }
            match &outcome {
                Ok(txid) => tracing::info!(wallet, session, %txid, "payment made"),
                Err(error) => tracing::warn!(wallet, session, error = error.message, "payment failed"),
            }
            this.background().finish(&session, outcome);
            drop(in_progress);
            this.pool.refill_in_background();
        });
        Ok(id)
    }

    /// Signs and sends, unchanged, a transaction that spends this wallet's coins.
    pub(crate) async fn send_built(&self, tx: &Transaction) -> Result<Txid, WithStaleNote<PaymentError>> {
        self.payer.send_built(tx).await.map_err(|error| self.payer.quorum.note_if_stale(error))
    }

    /// Replaces a payment with one that pays a higher fee, or only drafts the replacement.
    pub(crate) async fn bump(&self, request: &BumpRequest, as_draft: bool) -> Result<Bumped, WithStaleNote<BumpError>> {
        let payer = &self.payer;
        let bumper = FeeBumper { ledger: &payer.ledger, chain: payer.chain.as_ref(), options: &payer.options, payer };
        let bumped = bumper.bump(request, as_draft).await.map_err(|error| payer.quorum.note_if_stale(error))?;
        self.pool.refill_in_background();
        Ok(bumped)
    }
}
