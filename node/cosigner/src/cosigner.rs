//! The handle by which a node starts, inspects and stops a co-signer.

use std::ops::Deref;
use std::sync::Arc;

use keyless_p2p::cosigners::{Carrier, Events};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tss_wallet::{MemberId, SessionId, WalletId};

use crate::context::Context;
use crate::context::config::CosignerConfig;
use crate::context::locks::{Lock, LockKey};
use crate::env::Chain;
use crate::router::{self, Router};
use crate::schema::approval::{Answer, Approval};
use crate::session::table::{SessionInfo, SessionKind};
use crate::share::approvals::AnswerError;
use crate::share::epoch::EpochState;
use crate::share::journal::JournalFile;
use crate::timeouts::STOP_TIMEOUT;
use crate::wire::{Message, SessionHeader};

/// One co-signer. A node has one over libp2p; with `-devquorum`, a wallet has n of them over the in-memory hub.
///
/// It dereferences to the context that the protocols take, so it can be passed to any of them.
pub struct Cosigner {
    cx: Arc<Context>,
    router: Arc<Router>,
    event_loop: Mutex<Option<AbortHandle>>,
}

impl Deref for Cosigner {
    type Target = Arc<Context>;

    fn deref(&self) -> &Arc<Context> {
        &self.cx
    }
}

impl Cosigner {
    /// A co-signer that receives nothing yet. Open its shares, then call [`Self::listen`].
    pub fn new(config: CosignerConfig, carrier: Arc<dyn Carrier>, chain: Arc<dyn Chain>) -> Arc<Self> {
        let cx = Arc::new(Context::new(config, carrier, chain));
        Arc::new(Self { router: Arc::new(Router::new(Arc::clone(&cx))), cx, event_loop: Mutex::default() })
    }

    /// Continues the changes that waited for approval and restores the answers on joining a wallet. Call before listening.
    pub fn open_journals(&self, changes: Box<dyn JournalFile>, joins: Box<dyn JournalFile>) {
        self.changes.open(changes);
        self.join_approvals.open(joins);
    }

    /// Starts the event loop.
    pub fn listen(&self, events: Events) {
        let run = router::run(Arc::downgrade(&self.router), events);
        *self.event_loop.lock() = Some(self.env().spawner.spawn_nonblocking(Box::pin(run)));
    }

    /// Ends all sessions and the event loop, and closes the shares. Takes a few seconds at most.
    pub async fn stop(&self) {
        self.stop_sessions().await;
        if let Some(event_loop) = self.event_loop.lock().take() {
            event_loop.abort();
        }
        self.close().await;
    }

    /// Ends the sessions of one wallet and closes its share.
    pub async fn release(&self, wallet: WalletId) {
        // A ceremony at its last step may put the next epoch in its place.
        while let Some(share_state) = self.shares.remove(&wallet) {
            self.sessions.stop_all(Some(wallet), STOP_TIMEOUT).await;
            share_state.nonces().clear();
        }
    }

    /// Reserves the name of a wallet that is being created or restored. Returns `None` if it is taken.
    pub fn reserve(&self, name: &str) -> Option<Lock> {
        self.locks.try_lock(LockKey::WalletName(name.to_owned()))
    }

    /// The wallet's current epoch.
    pub fn state(&self, wallet: &WalletId) -> Option<Arc<EpochState>> {
        self.shares.get(wallet)
    }

    pub fn state_by_name(&self, name: &str) -> Option<Arc<EpochState>> {
        self.shares.by_name(name)
    }

    pub fn states(&self) -> Vec<Arc<EpochState>> {
        self.shares.all()
    }

    /// Whether a key generation has stored a share here and not ended.
    pub fn has_pending(&self) -> bool {
        self.shares.has_pending()
    }

    /// Whether a share of this wallet is being dealt to this member.
    pub fn is_joining(&self, name: &str) -> bool {
        self.shares.is_joining(name)
    }

    /// Has a wallet loaded for the first time once another of its members is online.
    pub fn note_unloaded(&self, wallet: WalletId) {
        self.shares.note_unloaded(wallet);
    }

    /// The requests to join a wallet that wait for the operator.
    pub fn open_joins(&self) -> Vec<([u8; 32], Approval)> {
        self.join_approvals.open_joins(self.chain.now())
    }

    pub fn answer_join(&self, request: &[u8; 32], answer: Answer) -> Result<(), AnswerError> {
        self.join_approvals.answer_join(request, answer, self.chain.now())
    }

    pub fn carrier(&self) -> &Arc<dyn Carrier> {
        self.peers.carrier()
    }

    pub fn is_member_online(&self, member: &MemberId) -> bool {
        self.peers.is_online(member)
    }

    /// Sends one message. Returns false if the member is unreachable.
    pub fn send(&self, header: &SessionHeader, to: MemberId, message: &Message) -> bool {
        self.peers.notify(header, to, message)
    }

    pub fn sessions(&self) -> Vec<SessionInfo> {
        self.sessions.list().into_iter().filter(|row| row.kind != SessionKind::Probe).collect()
    }

    /// Bytes buffered here on behalf of a member: its requests, its frames and the data of its open sessions.
    pub fn bytes_of(&self, member: &MemberId) -> usize {
        self.sessions.byte_quota().of(member)
    }

    /// Ends one session by its id.
    pub fn abort_session(&self, id: &SessionId) -> bool {
        self.sessions.stop(id)
    }
}
