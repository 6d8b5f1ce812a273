//! What every protocol is given: the seams, the sessions and the shares of one co-signer.
//!
//! Each field owns one kind of state. The context knows no protocol; the router above it starts them.

pub mod config;
pub mod host;
pub mod locks;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bitcoin::{BlockHash, Network};
use keyless_p2p::cosigners::Carrier;
use parking_lot::Mutex;
use tss_wallet::{MemberId, SigningIdentity};

use crate::context::config::{CosignerConfig, Layout, MembershipConfig};
use crate::context::host::Host;
use crate::context::locks::Locks;
use crate::env::chain::Chain;
use crate::env::{Environment, Instant, sleep};
use crate::schema::approval::Approval;
use crate::session::admission::limits::Limits;
use crate::session::messenger::Messenger;
use crate::session::table::{SessionInfo, SessionKind, Sessions};
use crate::share::approvals::joins::JoinApprovals;
use crate::share::approvals::latest::LatestRequests;
use crate::share::changes::Changes;
use crate::share::deferred::DeferredTransactions;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::share::report::announce;
use crate::timeouts::{STOP_POLL, STOP_TIMEOUT};
use crate::wire::refusal::Refusal;
use crate::wire::{NO_WALLET, SessionHeader};

pub struct Context {
    env: Environment,
    pub(crate) chain: Arc<dyn Chain>,
    pub(crate) layout: Layout,
    pub(crate) signing_timeout: Duration,
    nonce_stock: Option<bool>,
    policy: Mutex<MembershipConfig>,
    host: OnceLock<Weak<dyn Host>>,
    pub(crate) peers: Messenger,
    pub(crate) sessions: Sessions,
    pub(crate) limits: Limits,
    pub(crate) locks: Locks,
    pub(crate) shares: Shares,
    pub(crate) join_approvals: JoinApprovals,
    pub(crate) latest_requests: LatestRequests,
    pub(crate) changes: Changes,
    pub(crate) deferred: Mutex<DeferredTransactions>,
    /// Each piece of background work holds a clone.
    workers: Arc<()>,
    stopping: AtomicBool,
}

impl Context {
    pub(crate) fn new(config: CosignerConfig, carrier: Arc<dyn Carrier>, chain: Arc<dyn Chain>) -> Self {
        let sessions = Sessions::default();
        sessions.divide_slots(config.identity.member_id(), config.policy.cosigners.len());
        Self {
            env: config.env,
            chain,
            layout: config.layout,
            signing_timeout: config.signing_timeout,
            nonce_stock: config.nonce_stock,
            policy: Mutex::new(config.policy),
            host: OnceLock::new(),
            peers: Messenger::new(config.identity, carrier),
            sessions,
            limits: Limits::default(),
            locks: Locks::default(),
            shares: Shares::default(),
            join_approvals: JoinApprovals::default(),
            latest_requests: LatestRequests::default(),
            changes: Changes::default(),
            deferred: Mutex::default(),
            workers: Arc::default(),
            stopping: AtomicBool::new(false),
        }
    }

    pub fn me(&self) -> MemberId {
        self.peers.me()
    }

    pub fn identity(&self) -> &SigningIdentity {
        self.peers.identity()
    }

    /// Sets the owner of the wallets. Only the first call has an effect.
    pub fn set_host(&self, host: Weak<dyn Host>) {
        let _ = self.host.set(host);
    }

    pub(crate) fn host(&self) -> Option<Arc<dyn Host>> {
        self.host.get().and_then(Weak::upgrade)
    }

    pub fn env(&self) -> &Environment {
        &self.env
    }

    pub fn chain(&self) -> &Arc<dyn Chain> {
        &self.chain
    }

    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    pub fn network(&self) -> Network {
        self.chain.network()
    }

    /// Whether FROST nonces are committed ahead of requests. By default they are, except on mainnet.
    pub fn keeps_nonce_stock(&self) -> bool {
        self.nonce_stock.unwrap_or_else(|| self.network() != Network::Bitcoin)
    }

    pub fn genesis(&self) -> BlockHash {
        self.chain.genesis()
    }

    pub fn membership(&self) -> MembershipConfig {
        self.policy.lock().clone()
    }

    pub fn set_membership(&self, policy: MembershipConfig) {
        self.change_membership(|now| *now = policy);
    }

    /// Changes the membership configuration: which members this one works with, and on what authority.
    pub fn change_membership<T>(&self, change: impl FnOnce(&mut MembershipConfig) -> T) -> T {
        let mut policy = self.policy.lock();
        let result = change(&mut policy);
        self.sessions.divide_slots(self.me(), policy.cosigners.len());
        result
    }

    pub(crate) fn install_epoch(&self, share_state: Arc<EpochState>) {
        let wallet = share_state.wallet();
        // A share of a new epoch resets the wallet's limits.
        self.limits.begin_epoch(wallet);
        let old = self.shares.insert(Arc::clone(&share_state));
        let Some(old) = old else { return };
        // Nonces are valid only in their epoch.
        old.nonces().clear();
        // The operator may have locked the previous share after the new one was created.
        if old.share().is_none() {
            share_state.secret().lock();
        }
        if let Some(host) = self.host() {
            host.share_renewed(wallet);
        }
    }

    /// Whether this member is running and has opened every share that it stores.
    pub(crate) fn has_opened_all_shares(&self) -> bool {
        !self.is_stopping() && self.shares.are_all_open()
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// The initial status record of a session that this member starts.
    pub(crate) fn session_info(&self, header: &SessionHeader, kind: SessionKind, coordinator: MemberId) -> SessionInfo {
        let now = self.chain.now();
        SessionInfo {
            id: header.session,
            wallet: (header.wallet != NO_WALLET).then_some(header.wallet),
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

    /// Notifies the operator of an approval request that has just been opened.
    pub(crate) fn announce_approval(&self, share_state: &EpochState, request: &[u8; 32]) {
        announce(self.env.observer.as_ref(), &self.me(), share_state, request);
    }

    /// The operator's answer on joining a wallet. Opens the request if there is none.
    pub(crate) fn ask_about_join(&self, name: &str, request: [u8; 32], question: Approval) -> Result<(), Refusal> {
        self.join_approvals.ask_about_join(self.env.observer.as_ref(), &self.me(), name, request, question)
    }

    /// Starts background work of this co-signer.
    pub(crate) fn spawn(self: &Arc<Self>, work: impl AsyncFnOnce(&Arc<Self>) + Send + 'static) {
        let (cx, worker) = (Arc::clone(self), Arc::clone(&self.workers));
        self.env.spawn(async move || {
            let _worker = worker;
            work(&cx).await;
        });
    }

    /// Ends all sessions, and refuses new ones.
    pub(crate) async fn stop_sessions(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.sessions.stop_all(None, STOP_TIMEOUT).await;
    }

    /// Waits for the background work and closes the shares, so that they can be opened again.
    pub(crate) async fn close(&self) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while Arc::strong_count(&self.workers) > 1 && Instant::now() < deadline {
            sleep(STOP_POLL).await;
        }
        self.shares.clear();
    }
}
