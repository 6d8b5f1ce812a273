//! What the rest of the node holds of the network: commands to the owner, and the data it answers with.
//!
//! A read waits for the owner for at most a second. A change waits until the owner has made it, however long validation
//! takes. Call both from blocking threads; [`Handle::notify`] never blocks and may be called anywhere. A stopped network
//! answers with nothing: see [`Handle::is_stopped`].

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::oneshot;

use super::chain::ChainEvent;
use super::command::{Attempt, Command, MAX_RELAY_WAIT, Reply};
pub use super::command::{FetchError, Whom};
pub use super::connection::{ConnectionType, PeerId};
use super::inbox::Inbox;
pub use super::info::{AddedNode, Ban, ConnectionCounts, NetTotals, NetworkInfo, PeerInfo, UploadTarget};
use super::owner::{IdleOwner, Owner};
use super::permissions::Subnet;
use super::status::Status;
use super::wakeups::wake_or_hold;

/// The network could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Core's text of a failed bind.
    #[error("Unable to bind to {address} on this computer{reason}")]
    Bind { address: SocketAddr, reason: String },
    #[error("cannot start the network thread: {0}")]
    Thread(#[source] std::io::Error),
}

/// A cheap handle on the running network.
#[derive(Clone, Debug)]
pub struct Handle {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) idle: Arc<IdleOwner>,
    pub(crate) listening: Arc<Vec<SocketAddr>>,
    /// The owner's, until it was joined.
    pub(crate) thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Handle {
    pub(crate) fn owns(&self, thread: JoinHandle<()>) {
        *self.thread.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
    }

    /// Disconnects all and waits for the owner. Blocks; the second call does nothing.
    pub fn shutdown(&self) {
        self.inbox.stop();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the network thread panicked");
        }
    }

    /// If this is true after a call, the call's result says nothing. Never blocks.
    pub fn is_stopped(&self) -> bool {
        self.inbox.is_stopping()
    }

    /// `None` only after the network has stopped.
    fn ask<T>(&self, make: impl FnOnce(Reply<T>) -> Command) -> Option<T> {
        let (reply, answer) = sync_channel(1);
        self.submit(make(reply));
        answer.recv().ok()
    }

    /// Runs a command on an idle owner, and wakes the owner's thread only for what is left to do.
    fn submit(&self, command: Command) {
        self.inbox.queue(command);
        if self.idle.borrow(Owner::serve_borrower) != Some(true) {
            self.inbox.wake.notify_one();
        }
    }

    /// Asks an idle owner, or else takes the same part of its status. `None` only after the network has stopped.
    fn read<T>(&self, ask: impl FnOnce(&mut Owner) -> T, part: impl FnOnce(&Status) -> T) -> Option<T> {
        let fresh = self.idle.borrow(|owner| owner.has_no_work().then(|| ask(owner))).flatten();
        let fresh = fresh.filter(|_| !self.is_stopped());
        fresh.or_else(|| self.inbox.status.read(|| self.inbox.wake.notify_one()).as_deref().map(part))
    }

    /// Tells the network what happened in the node. Never blocks.
    pub fn notify(&self, event: ChainEvent) {
        let reaches_nobody = matches!(event, ChainEvent::Broadcast { .. }) && !self.has_peers();
        if !reaches_nobody {
            self.inbox.event(event);
        }
    }

    pub fn peers(&self) -> Vec<PeerInfo> {
        self.read(Owner::peer_infos, |status| status.peers.clone()).unwrap_or_default()
    }

    /// `None` after the network stopped.
    pub fn info(&self) -> Option<NetworkInfo> {
        self.read(|owner| owner.info(), |status| status.info.clone())
    }

    pub fn connection_counts(&self) -> ConnectionCounts {
        self.read(|owner| owner.counts(), |status| status.info.connections).unwrap_or_default()
    }

    pub fn totals(&self) -> NetTotals {
        self.read(Owner::totals, |status| status.totals).unwrap_or_default()
    }

    /// `addnode add`: kept connected from now on. False if it was there already.
    pub fn add_node(&self, node: &str, v2: bool) -> bool {
        self.ask(|reply| Command::AddNode { node: node.to_owned(), v2, reply }).unwrap_or(false)
    }

    /// `addnode remove`: false if it was not there. An existing connection stays.
    pub fn remove_node(&self, node: &str) -> bool {
        self.ask(|reply| Command::RemoveNode { node: node.to_owned(), reply }).unwrap_or(false)
    }

    pub fn added_nodes(&self) -> Vec<AddedNode> {
        self.read(|owner| owner.added_nodes(), |status| status.added_nodes.clone()).unwrap_or_default()
    }

    /// Starts one manual attempt and returns. [`Self::attempt_connection`] also awaits its end.
    pub fn onetry(&self, node: &str, v2: bool) {
        self.connect(node, ConnectionType::Manual, v2);
    }

    /// Starts one attempt and returns. False when there is no room for another of this kind.
    pub fn connect(&self, node: &str, kind: ConnectionType, v2: bool) -> bool {
        self.ask(|reply| Command::Connect { node: node.to_owned(), kind, v2, reply }).unwrap_or(false)
    }

    /// `addnode onetry` and `addconnection`: makes one attempt, and completes when it is over or the network stops. A peer that was
    /// reached is then in [`Self::peers`], perhaps before its handshake.
    ///
    /// False only when there is no room for another of this kind.
    pub async fn attempt_connection(&self, node: &str, kind: ConnectionType, v2: bool) -> bool {
        let (caller, refusal) = oneshot::channel();
        self.submit(Command::Attempt(Attempt { node: node.to_owned(), kind, v2, caller }));
        let is_refused = refusal.await.is_ok();
        !is_refused
    }

    /// False if there is no such peer. When it returns, the peer is no longer in [`Self::peers`].
    pub fn disconnect(&self, whom: Whom) -> bool {
        // An idle owner runs a queued command before any later command or read, so the caller need not wait for it.
        let queue_first = |owner: &mut Owner| {
            owner.has_no_work().then(|| {
                self.inbox.queue(Command::Disconnect { whom: whom.clone(), reply: sync_channel(0).0 });
                !owner.named_peers(&whom).is_empty()
            })
        };
        let Some(is_known) = self.idle.borrow(queue_first).flatten() else {
            return self.ask(|reply| Command::Disconnect { whom, reply }).unwrap_or(false);
        };

        let inbox = Arc::clone(&self.inbox);
        wake_or_hold(move || inbox.wake.notify_one());
        is_known
    }

    pub fn ping_all(&self) {
        self.submit(Command::PingAll);
    }

    /// Forgets which transactions the peers know, so that one which is sent again is also announced again.
    pub fn forget_announcements(&self) {
        self.submit(Command::ForgetAnnouncements);
    }

    /// Off: disconnects all, and neither dials nor accepts.
    pub fn set_network_active(&self, active: bool) {
        self.ask(|reply| Command::SetActive { active, reply });
    }

    /// `setban add`, with the end as seconds since the epoch (0: the default ban time from now). Disconnects who is
    /// covered. False if it is banned already: with `exact` (the operator wrote a `/`) by exactly this subnet, else by any.
    pub fn ban(&self, subnet: Subnet, until: u64, exact: bool) -> bool {
        self.ask(|reply| Command::Ban { subnet, until, exact, reply }).unwrap_or(false)
    }

    /// False if exactly this was not banned.
    pub fn unban(&self, subnet: Subnet) -> bool {
        self.ask(|reply| Command::Unban { subnet, reply }).unwrap_or(false)
    }

    pub fn bans(&self) -> Vec<Ban> {
        self.read(Owner::ban_list, |status| status.bans.clone()).unwrap_or_default()
    }

    pub fn clear_bans(&self) {
        self.ask(Command::ClearBans);
    }

    /// `sendmsgtopeer`: false if there is no such peer. `command` has at most 12 bytes.
    pub fn send_raw(&self, id: PeerId, command: &str, payload: Vec<u8>) -> bool {
        let command = command.to_owned();
        self.ask(|reply| Command::SendRaw { id, command, payload, reply }).unwrap_or(false)
    }

    /// `getblockfrompeer`.
    pub fn fetch_block(&self, id: PeerId, hash: bitcoin::BlockHash) -> Result<(), FetchError> {
        self.ask(|reply| Command::FetchBlock { id, hash, reply }).unwrap_or(Err(FetchError::Failed))
    }

    /// `mockscheduler`: what is done every few minutes (announcing own transactions again) comes nearer by this much.
    /// Returns once the work that has become due is done.
    pub fn advance_schedule(&self, by: Duration) {
        self.ask(|reply| Command::Advance { by, reply });
    }

    /// Whether any peer is connected. Never blocks.
    pub fn has_peers(&self) -> bool {
        self.inbox.has_peers.load(Ordering::Acquire)
    }

    /// Returns once the blocks and transactions that are being exchanged with peers have been processed, as far as a few
    /// milliseconds of silence show that. Gives up after a quarter of a second.
    pub fn await_relay_pause(&self) {
        if self.idle.borrow(|owner| owner.is_relay_paused()) == Some(true) {
            return;
        }
        let (reply, paused) = sync_channel(1);
        self.inbox.queue(Command::AwaitRelayPause(reply));
        self.inbox.wake.notify_one();
        let _ = paused.recv_timeout(MAX_RELAY_WAIT);
    }

    /// Addresses of the open listening sockets, with the ports the system chose.
    pub fn listening(&self) -> &[SocketAddr] {
        &self.listening
    }
}
