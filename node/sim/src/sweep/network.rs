//! The path of a frame: the sender's engine, the checks and any lie ([`Tap`]), its link, and the hub, which may lose or repeat it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use bitcoin::hashes::{Hash, sha256};
use keyless_cosigner::env::Observer;
use keyless_cosigner::wire::Message;
use keyless_p2p::cosigners::memory::Fate;
use keyless_p2p::cosigners::{
    Carrier, FrameGroup, LinkStatus, Multiaddr, PeerId, PeerStatus, SendError, public_key_of,
};
use keyless_signer::wire::refusal::{Refusal, peer_name};
use parking_lot::Mutex;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tss_wallet::wallet::storage::Rows;
use tss_wallet::{Family, MemberId, SigningIdentity};

use crate::links::Shaped;
use crate::process::Process;
use crate::sweep::byzantine::Liar;
use crate::sweep::frames::Packet;
use crate::sweep::invariants::{Checked, Invariants};
use crate::sweep::plan::{CrashPoint, Plan};
use crate::sweep::stored::Shares;
use crate::sweep::trace::{Event, Trace};

/// The state of a run that outlives crashes.
pub struct Monitor {
    pub trace: Arc<Mutex<Trace>>,
    pub invariants: Invariants,
    pub liars: BTreeMap<usize, Liar>,
    /// Each crashes the sender of one frame.
    pub crash_points: Vec<CrashPoint>,
    pub rng: ChaCha8Rng,
    roster: Vec<MemberId>,
    loss: f64,
    duplication: f64,
    /// Each member's share rows when they were last checked.
    share_rows: Vec<Option<Rows>>,
}

impl Monitor {
    /// The network has no faults until [`Self::begin_faults`].
    pub fn new(plan: &Plan, roster: Vec<MemberId>, trace: Arc<Mutex<Trace>>) -> Self {
        Self {
            trace,
            invariants: Invariants::new(plan),
            liars: BTreeMap::new(),
            crash_points: Vec::new(),
            rng: plan.rng.clone(),
            roster,
            loss: 0.0,
            duplication: 0.0,
            share_rows: vec![None; plan.nodes],
        }
    }

    pub fn begin_faults(&mut self, plan: &Plan) {
        (self.loss, self.duplication) = (plan.loss, plan.duplication);
        for member in &plan.byzantine {
            self.liars.insert(*member, Liar::new(self.roster[*member], ChaCha8Rng::from_seed(self.rng.r#gen())));
        }
    }

    pub fn end_faults(&mut self) {
        (self.loss, self.duplication) = (0.0, 0.0);
        self.liars.clear();
        self.crash_points.clear();
    }

    pub fn note(&self, line: impl std::fmt::Display) {
        self.trace.lock().note(line);
    }

    pub fn count(&self, event: Event) {
        self.trace.lock().count(event);
    }

    /// Records a broken invariant. The run ends at its next step.
    pub fn check<T: Default>(&mut self, check: impl FnOnce(&mut Invariants) -> Checked<T>) -> T {
        check(&mut self.invariants).unwrap_or_else(|failure| {
            self.trace.lock().fail(failure);
            T::default()
        })
    }

    /// Checks the shares that a member holds now.
    pub fn check_shares(&mut self, member: usize, shares: Shares) {
        let active = shares.active.as_ref().map(|keys| (keys.epoch, keys.quorum.clone()));
        for event in self.check(|invariants| invariants.shares_stored(member, shares)) {
            self.count(event);
            self.note(format_args!("{member} has {active:?}: {event:?}"));
        }
    }

    /// The names by which the wallet API knows these members.
    pub fn names(&self, members: &BTreeSet<usize>) -> Vec<String> {
        members.iter().map(|member| peer_name(&self.roster[*member])).collect()
    }

    fn index_of(&self, member: &MemberId) -> usize {
        self.roster.iter().position(|other| other == member).unwrap()
    }

    fn index_of_peer(&self, peer: &PeerId) -> usize {
        self.index_of(&MemberId(public_key_of(peer).unwrap()))
    }

    /// The hub's rule.
    pub fn fate(&mut self, from: &PeerId, to: &PeerId, frame: &[u8]) -> Fate {
        let (fate, event) = if self.rng.gen_bool(self.loss) {
            (Fate::Drop, Event::LostFrame)
        } else if self.rng.gen_bool(self.duplication) {
            (Fate::Duplicate, Event::DuplicatedFrame)
        } else {
            return Fate::Deliver;
        };
        self.count(event);
        self.note(format_args!("{} -> {} {} {event:?}", self.index_of_peer(from), self.index_of_peer(to), hash(frame)));
        fate
    }

    /// Whether the sender crashes right after this frame.
    fn takes_crash_point(&mut self, message: &Message, releases: bool) -> bool {
        let reached = self.crash_points.iter_mut().position(|point| match point {
            CrashPoint::PartialSignature => releases,
            CrashPoint::LeaseGrant => matches!(message, Message::Granted { .. }),
            CrashPoint::Frame(left) => left.checked_sub(1).map(|less| *left = less).is_none(),
        });
        match reached.map(|position| self.crash_points.remove(position)) {
            Some(CrashPoint::PartialSignature) => self.count(Event::CrashAtPartialSignature),
            Some(CrashPoint::LeaseGrant) => self.count(Event::CrashAtLeaseGrant),
            Some(CrashPoint::Frame(_)) | None => {}
        }
        reached.is_some()
    }
}

fn hash(frame: &[u8]) -> String {
    sha256::Hash::hash(frame).to_string()[..16].to_owned()
}

/// The carrier and observer of one member's process.
pub struct Tap {
    pub member: usize,
    pub identity: SigningIdentity,
    pub seal_key: PathBuf,
    pub process: Arc<Process>,
    pub link: Shaped,
    pub monitor: Arc<Mutex<Monitor>>,
    /// A process that is still starting is not crashed.
    pub has_started: Mutex<bool>,
}

impl Tap {
    /// Checks the member's shares and bans, if they have changed.
    pub fn check_disk(&self) {
        let Some(db) = self.process.database().filter(|_| !self.process.is_dead()) else { return };
        let (rows, mut monitor) = (Some(db.rows(Family::Share).unwrap()), self.monitor.lock());
        if monitor.share_rows[self.member] == rows {
            return;
        }
        monitor.share_rows[self.member] = rows;
        let shares = Shares::read(db, &self.seal_key, self.member, &monitor.roster);
        monitor.check_shares(self.member, shares);
    }

    /// Returns the frames to send in the place of this one, and whether the process crashes after them.
    fn inspect(&self, peer: &PeerId, frame: Vec<u8>) -> (Vec<Vec<u8>>, bool) {
        let mut monitor = self.monitor.lock();
        let (from, to) = (self.member, monitor.index_of_peer(peer));
        let receiver = monitor.roster[to];
        let packet = Packet::open(monitor.roster[from], receiver, &frame);
        monitor.note(format_args!("{from} -> {to} {} {}", hash(&frame), packet.kind()));
        let releases = monitor.check(|invariants| invariants.message_written(from, &packet));
        let is_honest = monitor.invariants.is_honest(from);
        match &packet.message {
            Message::Refuse(Refusal::Policy(_)) if is_honest => monitor.count(Event::PolicyRefusal),
            Message::Sign(request) if !is_honest && monitor.invariants.is_outside_policy(to, request) => {
                monitor.count(Event::RequestOutsidePolicy);
            }
            _ => {}
        }
        let crashes = *self.has_started.lock() && monitor.takes_crash_point(&packet.message, releases);
        let Some(lie) = monitor.liars.get_mut(&from).and_then(|liar| liar.lie(to, &packet)) else {
            monitor.invariants.request_sent(to, &packet);
            return (vec![frame], crashes);
        };
        monitor.count(lie.event);
        let frames = lie.packets.iter().map(|packet| {
            let frame = packet.seal(&self.identity, receiver);
            monitor.note(format_args!("{from} -> {to} {} {} instead: {:?}", hash(&frame), packet.kind(), lie.event));
            monitor.invariants.request_sent(to, packet);
            frame
        });
        (frames.collect(), crashes)
    }
}

impl Tap {
    fn forward(
        &self,
        peer: &PeerId,
        frame: Vec<u8>,
        send: impl Fn(Vec<u8>) -> Result<(), SendError>,
    ) -> Result<(), SendError> {
        if self.process.is_dead() {
            return Err(SendError::NotConnected);
        }
        self.check_disk();
        let (frames, crashes) = self.inspect(peer, frame);
        let sent = frames.into_iter().try_for_each(send);
        if crashes {
            self.process.crash();
        }
        sent
    }
}

impl Carrier for Tap {
    fn me(&self) -> PeerId {
        self.link.me()
    }

    fn send(&self, peer: &PeerId, frame: Vec<u8>) -> Result<(), SendError> {
        self.forward(peer, frame, |frame| self.link.send(peer, frame))
    }

    fn send_in_group(&self, peer: &PeerId, frame: Vec<u8>, group: FrameGroup) -> Result<(), SendError> {
        self.forward(peer, frame, |frame| self.link.send_in_group(peer, frame, group))
    }

    fn discard(&self, group: FrameGroup) {
        self.link.discard(group);
    }

    fn link(&self, peer: &PeerId) -> Option<LinkStatus> {
        self.link.link(peer)
    }

    fn peers(&self) -> Vec<PeerStatus> {
        self.link.peers()
    }

    fn is_online(&self, peer: &PeerId) -> bool {
        self.link.is_online(peer)
    }

    fn set_height(&self, height: u32) {
        self.link.set_height(height);
    }

    fn listen_addresses(&self) -> Vec<Multiaddr> {
        self.link.listen_addresses()
    }
}

impl Observer for Tap {
    fn accused(&self, member: &MemberId, kind: &str) {
        let mut monitor = self.monitor.lock();
        let accused = monitor.index_of(member);
        monitor.note(format_args!("{} accuses {accused}: {kind}", self.member));
        monitor.check(|invariants| invariants.blamed(self.member, accused, kind));
        if monitor.invariants.is_honest(self.member) {
            monitor.count(Event::Accusation);
        }
    }
}
