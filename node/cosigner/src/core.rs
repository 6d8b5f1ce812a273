//! A running co-signer: its identity, shares and sessions, and the events of its transport.
//!
//! A process has one co-signer over libp2p; with `-devquorum` each wallet has n of them over the in-memory transport.
//! Owns the tables of shares and sessions. Each session runs independently; the event loop only dispatches frames.

pub(super) mod given_up;
pub(super) mod incoming;
pub(super) mod limits;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bitcoin::{BlockHash, Network, OutPoint, Transaction};
use keyless_p2p::cosigners::{Carrier, Events, PeerId, peer_id_of};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::AbortHandle;
use tss_wallet::{Epoch, MemberId, SessionId, SigningIdentity, WalletDb, WalletId};

use crate::approvals::Approvals;
use crate::core::given_up::GivenUp;
use crate::core::incoming::{AtWork, run};
use crate::core::limits::Limits;
use crate::env::chain::Chain;
use crate::env::{Environment, Instant, entropy, sleep};
use crate::holding::Holding;
use crate::keygen::{self, Pending};
use crate::names::Claim;
use crate::rate::Allowance;
use crate::redeal::join::Join;
use crate::refusal::Refusal;
use crate::sessions::{OpenError, SessionInfo, SessionKind, Sessions};
use crate::sharing::AddressLabel;
use crate::unplaced::Unplaced;
use crate::wire::{self, LeaseRange, Message, NO_WALLET, Topic};
use crate::{lease, redeal};

/// Requests of one peer that may be opening at once, per session slot. Messages that accompany a session count too.
const OPENING_PER_SESSION: usize = 2;
/// How long shutdown waits for sessions to end.
const STOP_PATIENCE: Duration = Duration::from_secs(3);

/// Interval of the maintenance tick, which resolves unfinished ceremonies.
const TEND: Duration = Duration::from_secs(3);
/// Members also compare epochs and address high-water marks once in this many maintenance ticks.
const COMPARE_EVERY: u32 = 10;
/// The co-signer's notifications and queries to the owner of the wallets.
#[async_trait(?Send)]
pub trait Host: Send + Sync + 'static {
    /// Whether a wallet directory with this name could be created and no wallet uses the name.
    fn name_is_free(&self, name: &str) -> bool;
    /// Whether this node has the blocks that a wallet would scan: those since its birth height, or since the point that
    /// its leftover database reached.
    fn has_blocks(&self, left: Option<&Arc<WalletDb>>, birth_height: u32) -> bool;
    /// Called when a key generation that this node was invited to has created a wallet.
    async fn wallet_made(&self, holding: &Arc<Holding>);
    /// Called when this node has left a wallet's quorum.
    async fn wallet_left(&self, wallet: WalletId);
    /// Called when a wallet has a share of a new epoch. The host must drop the previous share.
    fn share_renewed(&self, wallet: WalletId);
    /// Called when these address indexes have been leased to another coordinator.
    fn leased_elsewhere(&self, wallet: WalletId, ranges: &[LeaseRange]);
    /// The transaction paid under an idempotency key, unless it was abandoned.
    fn payment(&self, wallet: WalletId, claim: &Claim) -> Option<Transaction>;
    /// The transaction of a wallet that spends a coin and may still confirm.
    fn spender(&self, wallet: WalletId, coin: &OutPoint) -> Option<Transaction>;
    /// A wallet's transactions in the mempool, parents first.
    fn unconfirmed(&self, wallet: WalletId) -> Vec<Transaction>;
    /// The labels of a wallet's receiving addresses.
    fn labels(&self, wallet: WalletId) -> Vec<AddressLabel>;
    /// Called with address labels from another member. With `fill`, existing local labels are not overwritten.
    fn labelled(&self, wallet: WalletId, labels: &[AddressLabel], fill: bool);
}

/// The local configuration of which members this co-signer creates wallets with.
#[derive(Debug, Clone)]
pub struct Policy {
    /// The allow-list, without this member.
    pub cosigners: BTreeSet<MemberId>,
    /// `-threshold`, where it is set.
    pub threshold: Option<u8>,
    /// Accept members and thresholds that are not configured. Set for embedded co-signers.
    pub accepts_any: bool,
    /// Repair a stale share automatically.
    pub repairs_itself: bool,
    /// The interval between automatic share refreshes.
    pub refresh_interval: Option<Duration>,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            cosigners: BTreeSet::new(),
            threshold: None,
            accepts_any: false,
            repairs_itself: true,
            refresh_interval: None,
        }
    }
}

/// Where the shares are stored.
#[derive(Debug, Clone)]
pub enum Layout {
    /// Each wallet is in a directory named after it, and all use the node's seal key.
    Node { wallets: PathBuf, seal_key: PathBuf },
    /// A single wallet in this directory, together with everything that it needs.
    Embedded { dir: PathBuf },
}

impl Layout {
    pub fn wallet_dir(&self, name: &str) -> PathBuf {
        match self {
            Self::Node { wallets, .. } => wallets.join(name),
            Self::Embedded { dir } => dir.clone(),
        }
    }

    pub fn seal_key(&self) -> PathBuf {
        match self {
            Self::Node { seal_key, .. } => seal_key.clone(),
            Self::Embedded { dir } => dir.join("seal.key"),
        }
    }
}

/// A co-signer's startup configuration.
pub struct CoreConfig {
    pub identity: SigningIdentity,
    pub layout: Layout,
    pub policy: Policy,
    /// `-signingtimeout`.
    pub signing_timeout: Duration,
    pub env: Environment,
}

/// One co-signer. Shared through an `Arc` and shut down with `stop`.
pub struct Core {
    identity: SigningIdentity,
    me: MemberId,
    pub(super) layout: Layout,
    pub(super) signing_timeout: Duration,
    env: Environment,
    policy: Mutex<Policy>,
    carrier: Arc<dyn Carrier>,
    pub(super) chain: Arc<dyn Chain>,
    pub(super) sessions: Sessions,
    holdings: Mutex<BTreeMap<WalletId, Arc<Holding>>>,
    pending: Mutex<Vec<Arc<Pending>>>,
    /// Names of the wallets whose share could not be opened at startup.
    unopened: Mutex<BTreeSet<String>>,
    /// Wallets that have not been loaded since they became active on this node.
    unloaded: Mutex<Vec<WalletId>>,
    /// Shares of wallets that are not active on this node yet, by wallet name.
    joins: Mutex<BTreeMap<String, Arc<Join>>>,
    /// Approval requests to join wallets that this node does not have.
    join_questions: Mutex<Approvals>,
    pub(super) limits: Limits,
    pub(super) given_up: GivenUp,
    tending: AtomicBool,
    tended: AtomicU32,
    /// The number of background tasks in progress.
    at_work: Arc<AtomicUsize>,
    /// Names of wallets that are being created.
    names: Mutex<BTreeSet<String>>,
    host: OnceLock<Weak<dyn Host>>,
    peers: Mutex<HashMap<PeerId, MemberId>>,
    opening: Mutex<HashMap<MemberId, usize>>,
    /// Per-member rate limits on incoming requests.
    allowances: Mutex<HashMap<MemberId, Allowance>>,
    /// Members that missed a deadline and have sent nothing since.
    suspects: Mutex<HashMap<MemberId, Instant>>,
    pub(super) unplaced: Mutex<Unplaced>,
    stopping: AtomicBool,
    task: Mutex<Option<AbortHandle>>,
}

impl Core {
    /// Creates a co-signer that does not receive events yet: open its shares, then call `listen`. Needs a tokio
    /// runtime.
    pub fn new(config: CoreConfig, carrier: Arc<dyn Carrier>, chain: Arc<dyn Chain>) -> Arc<Self> {
        let (me, sessions) = (config.identity.member_id(), Sessions::default());
        sessions.share_among(me, config.policy.cosigners.len());
        Arc::new(Self {
            me,
            identity: config.identity,
            layout: config.layout,
            signing_timeout: config.signing_timeout,
            env: config.env,
            policy: Mutex::new(config.policy),
            carrier,
            chain,
            sessions,
            holdings: Mutex::default(),
            pending: Mutex::default(),
            unopened: Mutex::default(),
            unloaded: Mutex::default(),
            joins: Mutex::default(),
            join_questions: Mutex::default(),
            limits: Limits::default(),
            given_up: GivenUp::default(),
            tending: AtomicBool::new(false),
            tended: AtomicU32::new(1),
            at_work: Arc::default(),
            names: Mutex::default(),
            host: OnceLock::new(),
            peers: Mutex::default(),
            opening: Mutex::default(),
            allowances: Mutex::default(),
            suspects: Mutex::default(),
            unplaced: Mutex::default(),
            stopping: AtomicBool::new(false),
            task: Mutex::default(),
        })
    }

    /// Starts the event loop.
    pub fn listen(self: &Arc<Self>, events: Events) {
        let task = self.env.spawner.spawn_nonblocking(Box::pin(run(Arc::downgrade(self), events)));
        *self.task.lock() = Some(task);
    }

    /// Sets the owner of the wallets. Only the first call has an effect.
    pub fn set_host(&self, host: Weak<dyn Host>) {
        let _ = self.host.set(host);
    }

    pub(super) fn host(&self) -> Option<Arc<dyn Host>> {
        self.host.get().and_then(Weak::upgrade)
    }

    pub fn me(&self) -> MemberId {
        self.me
    }

    pub fn env(&self) -> &Environment {
        &self.env
    }

    pub fn identity(&self) -> &SigningIdentity {
        &self.identity
    }

    pub fn carrier(&self) -> &Arc<dyn Carrier> {
        &self.carrier
    }

    pub fn chain(&self) -> &Arc<dyn Chain> {
        &self.chain
    }

    pub fn network(&self) -> Network {
        self.chain.network()
    }

    pub fn genesis(&self) -> BlockHash {
        self.chain.genesis()
    }

    pub fn policy(&self) -> Policy {
        self.policy.lock().clone()
    }

    pub fn set_policy(&self, policy: Policy) {
        self.change_policy(|now| *now = policy);
    }

    /// Changes the membership configuration: which members this one works with, and on what authority.
    pub fn change_policy<T>(&self, change: impl FnOnce(&mut Policy) -> T) -> T {
        let mut policy = self.policy.lock();
        let result = change(&mut policy);
        self.sessions.share_among(self.me, policy.cosigners.len());
        result
    }

    pub fn sessions(&self) -> Vec<SessionInfo> {
        self.sessions.list().into_iter().filter(|row| row.kind != SessionKind::Probe).collect()
    }

    /// Bytes buffered here on behalf of a member: its requests, its frames and the data of its open sessions.
    pub fn bytes_of(&self, member: &MemberId) -> usize {
        self.sessions.room().of(member)
    }

    /// Ends one session by its id.
    pub fn abort_session(&self, id: &SessionId) -> bool {
        self.sessions.stop(id)
    }

    pub fn holding(&self, wallet: &WalletId) -> Option<Arc<Holding>> {
        self.holdings.lock().get(wallet).cloned()
    }

    pub fn holding_named(&self, name: &str) -> Option<Arc<Holding>> {
        self.holdings.lock().values().find(|holding| holding.name() == name).cloned()
    }

    pub fn holdings(&self) -> Vec<Arc<Holding>> {
        self.holdings.lock().values().cloned().collect()
    }

    pub(super) fn hold(&self, holding: Arc<Holding>) {
        let wallet = holding.wallet();
        // A share of a new epoch resets the wallet's limits.
        self.limits.begin_epoch(wallet);
        let old = self.holdings.lock().insert(wallet, Arc::clone(&holding));
        let Some(old) = old else { return };
        // Nonces are valid only in their epoch.
        old.nonces().clear();
        // The operator may have locked the previous share after the new one was created.
        if old.share().is_none() {
            holding.lock();
        }
        if let Some(host) = self.host() {
            host.share_renewed(wallet);
        }
    }

    /// Reserves the name of a wallet that is being created. Returns `None` if it is already reserved.
    pub fn reserve(self: &Arc<Self>, name: &str) -> Option<ReservedName> {
        let fresh = self.names.lock().insert(name.to_owned());
        fresh.then(|| ReservedName { core: Arc::clone(self), name: name.to_owned() })
    }

    pub(super) fn pending(&self) -> Vec<Arc<Pending>> {
        self.pending.lock().clone()
    }

    /// Whether any wallet's key generation is unfinished.
    pub fn has_pending(&self) -> bool {
        !self.pending.lock().is_empty()
    }

    pub(super) fn add_pending(&self, pending: Arc<Pending>) {
        self.pending.lock().push(pending);
    }

    pub(super) fn end_pending(&self, pending: &Arc<Pending>) {
        self.pending.lock().retain(|other| !Arc::ptr_eq(other, pending));
    }

    pub(super) fn note_unopened(&self, name: &str) {
        self.unopened.lock().insert(name.to_owned());
    }

    pub(super) fn note_opened(&self, name: &str) {
        self.unopened.lock().remove(name);
    }

    /// Schedules a wallet's first load for when another member is online.
    pub fn note_unloaded(&self, wallet: WalletId) {
        self.unloaded.lock().push(wallet);
    }

    /// Removes and returns the not yet loaded wallets that have another member online to report the address high-water
    /// marks.
    pub(super) fn take_unloaded(&self) -> Vec<Arc<Holding>> {
        let is_met = |holding: &Arc<Holding>| holding.others().any(|member| self.is_online(&member));
        let of = |wallet: &mut WalletId| self.holding(wallet).is_none_or(|holding| is_met(&holding));
        let taken: Vec<WalletId> = self.unloaded.lock().extract_if(.., of).collect();
        taken.iter().filter_map(|wallet| self.holding(wallet)).collect()
    }

    /// Whether this member is running and has opened every share that it stores.
    pub(super) fn knows_its_shares(&self) -> bool {
        !self.is_stopping() && self.unopened.lock().is_empty()
    }

    pub(super) fn joins(&self) -> Vec<Arc<Join>> {
        self.joins.lock().values().cloned().collect()
    }

    pub(super) fn join(&self, name: &str) -> Option<Arc<Join>> {
        self.joins.lock().get(name).cloned()
    }

    /// Whether this member is in the process of receiving a share of the named wallet.
    pub fn is_joining(&self, name: &str) -> bool {
        self.joins.lock().contains_key(name)
    }

    pub(super) fn join_questions(&self) -> MutexGuard<'_, Approvals> {
        self.join_questions.lock()
    }

    pub(super) fn add_join(&self, join: Arc<Join>) {
        self.joins.lock().insert(join.name.clone(), join);
    }

    pub(super) fn end_join(&self, join: &Arc<Join>) {
        self.joins.lock().remove(&join.name);
    }

    /// The maintenance tick: resolves unfinished ceremonies. Does nothing if a tick is already running.
    async fn tend(self: &Arc<Self>) {
        if self.is_stopping() || self.tending.swap(true, Ordering::AcqRel) {
            return;
        }
        let _tending = Tending(&self.tending);
        if self.tended.fetch_add(1, Ordering::Relaxed).is_multiple_of(COMPARE_EVERY) {
            let members: BTreeSet<MemberId> =
                self.holdings().iter().flat_map(|holding| holding.others().collect::<Vec<_>>()).collect();
            for member in members.into_iter().filter(|member| self.is_online(member)) {
                lease::compare_marks(self, member).await;
            }
        }
        keygen::resolve_pending(self).await;
        redeal::tend(self).await;
    }

    /// Whether a member is reachable now.
    pub fn is_member_online(&self, member: &MemberId) -> bool {
        self.is_online(member)
    }

    pub(super) fn is_online(&self, member: &MemberId) -> bool {
        self.carrier.is_online(&peer_id_of(member.0))
    }

    /// When a member missed a deadline, unless it has regained trust since.
    pub(super) fn suspect_since(&self, member: &MemberId) -> Option<Instant> {
        self.suspects.lock().get(member).copied()
    }

    pub(super) fn suspect(&self, member: MemberId) {
        self.suspects.lock().insert(member, Instant::now());
    }

    pub(super) fn fresh_session(&self) -> SessionId {
        let random: [u8; 16] = entropy::bytes();
        SessionId::opened_by(&self.me(), random)
    }

    pub(super) fn fresh_seed(&self) -> [u8; 32] {
        entropy::bytes()
    }

    /// Signs, frames and queues one message. False if the member cannot be reached now.
    pub(super) fn send(&self, topic: &Topic, round: u16, to: MemberId, message: &Message) -> bool {
        let frame = match wire::seal(&self.identity, topic, round, to, message) {
            Ok(frame) => frame,
            Err(error) => {
                tracing::warn!(session = %topic.session, %to, %error, "message not sent");
                return false;
            }
        };
        match self.carrier.send(&peer_id_of(to.0), frame) {
            Ok(()) => true,
            Err(error) => {
                tracing::debug!(session = %topic.session, %to, %error, "message not sent");
                false
            }
        }
    }

    /// Sends a message for a session that runs elsewhere. The message is lost if the member is unreachable.
    pub fn tell(&self, topic: &Topic, to: MemberId, message: &Message) -> bool {
        self.send(topic, 0, to, message)
    }

    pub(super) fn refuse(&self, topic: &Topic, to: MemberId, refusal: Refusal) {
        tracing::info!(session = %topic.session, coordinator = %to, reason = %refusal, "request refused");
        self.send(topic, 0, to, &Message::Refuse(refusal));
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Runs a background task of this co-signer.
    pub(super) fn spawn(self: &Arc<Self>, work: impl AsyncFnOnce(&Arc<Self>) + Send + 'static) {
        let core = Arc::clone(self);
        let at_work = AtWork::new(&self.at_work);
        self.env.spawn(async move || {
            let _at_work = at_work;
            work(&core).await;
        });
    }

    /// Ends all sessions and the event loop. Takes a few seconds at most.
    pub async fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.sessions.stop_all(None, STOP_PATIENCE).await;
        if let Some(task) = self.task.lock().take() {
            task.abort();
        }
        // Wait for background tasks, so that the shares are no longer in use when they are next opened.
        let deadline = Instant::now() + STOP_PATIENCE;
        while self.at_work.load(Ordering::Acquire) > 0 && Instant::now() < deadline {
            sleep(Duration::from_millis(5)).await;
        }
        self.holdings.lock().clear();
        self.pending.lock().clear();
        self.joins.lock().clear();
    }

    /// Closes the share of a wallet that this member has left. The wallet's sessions end on their own.
    pub(super) fn forget(&self, wallet: &WalletId) {
        let old = self.holdings.lock().remove(wallet);
        old.iter().for_each(|old| old.nonces().clear());
    }

    /// Ends the sessions of one wallet and closes its share.
    pub async fn release(&self, wallet: WalletId) {
        let take = || self.holdings.lock().remove(&wallet);
        // Loop, because a ceremony in its last step may have installed a new share meanwhile.
        while let Some(holding) = take() {
            self.sessions.stop_all(Some(wallet), STOP_PATIENCE).await;
            holding.nonces().clear();
        }
    }

    /// The initial status record of a session that this member starts.
    pub(super) fn session_info(&self, topic: &Topic, kind: SessionKind, coordinator: MemberId) -> SessionInfo {
        let now = self.chain.now();
        SessionInfo {
            id: topic.session,
            wallet: (topic.wallet != NO_WALLET).then_some(topic.wallet),
            kind,
            state: "starting",
            coordinator,
            signers: Vec::new(),
            txid: None,
            started: now,
            expires: now.saturating_add(self.signing_timeout.as_secs()),
            waiting_for: Vec::new(),
            payment: None,
        }
    }

    /// A session header with a fresh session id. The session may concern no wallet, or a wallet in its first epoch.
    pub(super) fn fresh_topic(&self, wallet: WalletId, epoch: Epoch) -> Topic {
        Topic { wallet, epoch, session: self.fresh_session() }
    }
}

/// Marks the maintenance tick as running until dropped.
struct Tending<'a>(&'a AtomicBool);

impl Drop for Tending<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// A wallet name that no other ceremony may use until this is dropped.
pub struct ReservedName {
    core: Arc<Core>,
    name: String,
}

impl Drop for ReservedName {
    fn drop(&mut self) {
        self.core.names.lock().remove(&self.name);
    }
}

impl From<OpenError> for Refusal {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::TooMany | OpenError::Stopping => Self::Busy,
            OpenError::Twice => Self::Malformed("the session exists already".to_owned()),
        }
    }
}
