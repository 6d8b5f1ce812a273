//! The open sessions of one co-signer: where each frame goes, and what `listsigningsessions` shows.
//!
//! A session is one thread that waits at its [`Inbox`]; the table here only hands bytes over and never waits. Frames
//! that come before their session has been opened are kept for a moment: other members may be faster than the
//! coordinator's request. Every member has sessions, frames and bytes of its own up to the named limits: none can take
//! those of another, and what one sends beyond them is dropped, never the session.

mod early;
mod ended;
mod mailbox;

use std::collections::HashMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bitcoin::Txid;
use tss_wallet::{MemberId, SessionId, WalletId};

use self::early::Early;
use self::ended::Ended;
use self::mailbox::Mailbox;
pub use self::mailbox::{FRAMES_PER_MEMBER, Inbound};
use super::rate::{MEMBER_BYTES, Room};

/// Signatures that a member may coordinate at a time.
pub const CONCURRENT_SIGNATURES: usize = 256;
/// Sessions that one member started: its signatures, and the leases and questions that go with them.
pub const MAX_SESSIONS_PER_PEER: usize = CONCURRENT_SIGNATURES + CONCURRENT_SIGNATURES / 2;
/// Sessions one co-signer takes part in at a time. This member's own places are a quarter; the others share the rest.
pub const MAX_SESSIONS: usize = 4 * MAX_SESSIONS_PER_PEER;
/// How long a session is at work after a step, where this member coordinates it and where another one does: that one's
/// steps cost it as much as they cost this member.
const OWN_STEP: Duration = Duration::from_secs(3);
const STEP: Duration = Duration::from_secs(1);
/// Sessions of another member that count as at work, however many are: half a second for a liar that it keeps waiting for.
const MAX_AT_WORK: usize = 32;

/// What a session does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionKind {
    Probe,
    KeyGeneration,
    Redeal,
    Lease,
    Transaction,
    Message,
}

impl SessionKind {
    /// Takes longer than a user likes to wait in the dark.
    pub const fn is_ceremony(self) -> bool {
        matches!(self, Self::KeyGeneration | Self::Redeal)
    }

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::KeyGeneration => "keygeneration",
            Self::Redeal => "redeal",
            Self::Lease => "lease",
            Self::Transaction => "transaction",
            Self::Message => "message",
        }
    }
}

/// One row of `listsigningsessions`.
#[derive(Debug, Clone)]
pub struct SessionInfo {
    pub id: SessionId,
    pub wallet: Option<WalletId>,
    pub kind: SessionKind,
    pub state: &'static str,
    pub coordinator: MemberId,
    pub signers: Vec<MemberId>,
    pub txid: Option<Txid>,
    /// Seconds since the Unix epoch.
    pub started: u64,
    pub expires: u64,
    pub waiting_for: Vec<MemberId>,
    /// The payment that it is for, where nobody waits for that one.
    pub payment: Option<SessionId>,
}

/// Why no session could be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    #[error("too many sessions are open")]
    TooMany,
    #[error("this session is open already")]
    Twice,
    #[error("the co-signer is stopping")]
    Stopping,
}

struct Entry {
    info: SessionInfo,
    mailbox: Arc<Mailbox>,
    /// It uses the DKLs23 state that this member shares with each other signer.
    uses_pairs: bool,
    /// None before its first step.
    at_work_until: Option<Instant>,
}

#[derive(Default)]
struct Table {
    open: HashMap<SessionId, Entry>,
    early: Early,
    ended: Ended,
    /// Who this member is, and how many others may start sessions here.
    me: Option<MemberId>,
    others: usize,
    stopping: bool,
}

impl Table {
    fn places(&self, member: &MemberId) -> usize {
        if self.me == Some(*member) {
            return MAX_SESSIONS_PER_PEER;
        }
        let each = (MAX_SESSIONS - MAX_SESSIONS_PER_PEER) / self.others.max(1);
        each.clamp(1, MAX_SESSIONS_PER_PEER)
    }

    /// How many sessions beside these use this member's processors now. Only they make others slower: an idle one,
    /// however many a member opens, lengthens nobody's wait. Nor do those of a member lengthen a wait for itself.
    fn at_work(&self, beside: &[SessionId], is_waited_for: impl Fn(&MemberId) -> bool, now: Instant) -> u32 {
        let others = self.open.iter().filter(|(id, entry)| {
            let is_at_work = entry.at_work_until.is_some_and(|until| until > now);
            is_at_work && !beside.contains(id) && !is_waited_for(&entry.info.coordinator)
        });
        let mut counts: HashMap<MemberId, usize> = HashMap::new();
        others.for_each(|(_, entry)| *counts.entry(entry.info.coordinator).or_default() += 1);
        let counted =
            |(member, count): (MemberId, usize)| if self.me == Some(member) { count } else { count.min(MAX_AT_WORK) };
        u32::try_from(counts.into_iter().map(counted).sum::<usize>()).unwrap_or(u32::MAX)
    }

    /// What others send for a signature that has ended must not be taken for a part of another one of the same name.
    fn end(&mut self, id: &SessionId) {
        let Some(entry) = self.open.remove(id) else { return };
        let is_signature = matches!(entry.info.kind, SessionKind::Transaction | SessionKind::Message);
        if is_signature && self.me != Some(entry.info.coordinator) {
            self.ended.add(*id, Instant::now());
        }
    }
}

/// The table of open sessions. Clones share it.
#[derive(Clone, Default)]
pub struct Sessions {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    table: Mutex<Table>,
    closed: Condvar,
    room: Room,
}

impl Sessions {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.shared.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Says among whom the places are shared out.
    pub fn share_among(&self, me: MemberId, others: usize) {
        let mut table = self.table();
        table.me = Some(me);
        table.others = others;
    }

    /// How many sessions a member may have started at a time.
    pub fn places(&self, member: &MemberId) -> usize {
        self.table().places(member)
    }

    /// Where bytes of members are counted.
    pub fn room(&self) -> &Room {
        &self.shared.room
    }

    /// Opens a session; frames that came early are waiting in its inbox.
    pub fn open(&self, info: SessionInfo) -> Result<Inbox, OpenError> {
        let mut inbox = Inbox { ids: Vec::with_capacity(1), mailbox: Arc::default(), sessions: self.clone() };
        inbox.open(info)?;
        Ok(inbox)
    }

    fn admit(&self, info: SessionInfo, mailbox: &Arc<Mailbox>) -> Result<(), OpenError> {
        let mut table = self.table();
        if table.stopping {
            return Err(OpenError::Stopping);
        }
        if table.open.contains_key(&info.id) || table.ended.has(&info.id) {
            return Err(OpenError::Twice);
        }
        let by_peer = table.open.values().filter(|entry| entry.info.coordinator == info.coordinator).count();
        if by_peer >= table.places(&info.coordinator) {
            return Err(OpenError::TooMany);
        }
        let id = info.id;
        for (from, envelope) in table.early.take(&id, Instant::now()) {
            // Fewer are kept early than a member has places for; what is lost is as if it had not come.
            mailbox.put(id, from, envelope);
        }
        let mailbox = Arc::clone(mailbox);
        table.open.insert(id, Entry { info, mailbox, uses_pairs: false, at_work_until: None });
        Ok(())
    }

    pub fn is_open(&self, id: &SessionId) -> bool {
        self.table().open.contains_key(id)
    }

    /// Who signs in a session; nobody if it is not open.
    pub fn signers(&self, id: &SessionId) -> Vec<MemberId> {
        self.table().open.get(id).map(|entry| entry.info.signers.clone()).unwrap_or_default()
    }

    /// Hands a frame to its session, or keeps it for a moment. False if its sender has more waiting here than it may:
    /// then the frame is dropped.
    pub fn deliver(&self, id: SessionId, from: MemberId, envelope: Vec<u8>) -> bool {
        let Some(envelope) = self.shared.room.admit(from, envelope, MEMBER_BYTES) else { return false };
        let mut table = self.table();
        if let Some(entry) = table.open.get(&id) {
            return entry.mailbox.put(id, from, envelope);
        }
        table.early.keep(id, from, envelope, Instant::now());
        true
    }

    /// Tells every session that a connection ended.
    pub fn peer_down(&self, member: MemberId) {
        let mut table = self.table();
        table.early.forget(&member);
        table.open.values().for_each(|entry| entry.mailbox.down(member));
    }

    /// Wakes the sessions of a wallet that use the state which this member shares with that one: it is banned.
    pub fn pair_banned(&self, wallet: WalletId, member: MemberId) {
        let table = self.table();
        let concerned = |entry: &&Entry| {
            entry.uses_pairs && entry.info.wallet == Some(wallet) && entry.info.signers.contains(&member)
        };
        table.open.values().filter(concerned).for_each(|entry| entry.mailbox.down(member));
    }

    /// Asks one session to end. False if there is none of that name.
    pub fn stop(&self, id: &SessionId) -> bool {
        self.table().open.get(id).map(|entry| entry.mailbox.stop()).is_some()
    }

    /// Ends all sessions of a wallet, or all there are and will be. Returns when they are gone, or after `patience`.
    pub fn stop_all(&self, wallet: Option<WalletId>, patience: Duration) {
        let deadline = Instant::now() + patience;
        let mut table = self.table();
        table.stopping |= wallet.is_none();
        let concerned = |entry: &Entry| wallet.is_none() || entry.info.wallet == wallet;
        table.open.values().filter(|entry| concerned(entry)).for_each(|entry| entry.mailbox.stop());
        while table.open.values().any(concerned) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                tracing::warn!("sessions are still open at the end of the wait for them");
                return;
            }
            table = self.shared.closed.wait_timeout(table, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    pub fn list(&self) -> Vec<SessionInfo> {
        let mut rows: Vec<SessionInfo> = self.table().open.values().map(|entry| entry.info.clone()).collect();
        rows.sort_by_key(|row| (row.started, row.id));
        rows
    }
}

/// Where one session waits, or several of one request. They are over when this is dropped.
pub struct Inbox {
    ids: Vec<SessionId>,
    mailbox: Arc<Mailbox>,
    sessions: Sessions,
}

impl Inbox {
    /// Opens another session that waits here too.
    pub fn open(&mut self, info: SessionInfo) -> Result<(), OpenError> {
        let id = info.id;
        self.sessions.admit(info, &self.mailbox)?;
        self.ids.push(id);
        Ok(())
    }

    /// Ends one of them.
    pub fn close(&mut self, id: &SessionId) {
        self.ids.retain(|known| known != id);
        self.sessions.table().end(id);
        self.sessions.shared.closed.notify_all();
    }

    /// What comes next, or `None` at the deadline.
    pub fn next(&self, deadline: Instant) -> Option<Inbound> {
        self.mailbox.next(deadline)
    }

    /// One of them has done a step of its protocol: for a moment it makes others slower.
    pub fn progressed(&self, id: &SessionId) {
        let mut table = self.sessions.table();
        let me = table.me;
        if let Some(entry) = table.open.get_mut(id) {
            let counts = if me == Some(entry.info.coordinator) { OWN_STEP } else { STEP };
            entry.at_work_until = Some(Instant::now() + counts);
        }
    }

    /// How many other sessions use this member's processors now, without those that somebody waited for coordinates.
    pub fn others_at_work(&self, is_waited_for: impl Fn(&MemberId) -> bool) -> u32 {
        self.sessions.table().at_work(&self.ids, is_waited_for, Instant::now())
    }

    /// It uses the DKLs23 state that this member shares with its signers, and hears when one of them is banned.
    pub fn use_pairs(&self) {
        let mut table = self.sessions.table();
        for id in &self.ids {
            if let Some(entry) = table.open.get_mut(id) {
                entry.uses_pairs = true;
            }
        }
    }

    /// Writes down how far the session is; the steps of ceremonies, which take their time, go to the log.
    pub fn note(&self, state: &'static str, waiting_for: impl IntoIterator<Item = MemberId>) {
        let waiting_for: Vec<MemberId> = waiting_for.into_iter().collect();
        for id in &self.ids {
            self.change(id, |info| {
                let news = info.state != state && info.kind.is_ceremony();
                info.state = state;
                info.waiting_for.clone_from(&waiting_for);
                if news {
                    let (kind, waiting_for) = (info.kind.as_str(), info.waiting_for.len());
                    tracing::info!(session = %id, kind, state, waiting_for, "ceremony");
                }
            });
        }
    }

    /// Changes what one of them shows of itself.
    pub fn change(&self, id: &SessionId, change: impl FnOnce(&mut SessionInfo)) {
        if let Some(entry) = self.sessions.table().open.get_mut(id) {
            change(&mut entry.info);
        }
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let mut table = self.sessions.table();
        self.ids.iter().for_each(|id| table.end(id));
        drop(table);
        self.sessions.shared.closed.notify_all();
    }
}

#[cfg(test)]
mod tests;
