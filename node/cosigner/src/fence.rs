//! Rollback detection: finds members that were restored to an old snapshot, using monotonic counters that they signed
//! themselves.
//!
//! A member counts every event that it must not forget: requests that it agrees to sign, payments that it releases a
//! partial signature for, bans, and its operator's policies and suspensions. Before releasing a partial signature it
//! signs the count and its epoch and sends this signing counter to every other member. Peers return a member's latest
//! counter when it connects. A counter above the member's own count, or from a later epoch, proves that the member has
//! lost state. It then stops signing, leasing and dealing in this epoch. Only a new epoch, with a fresh share and
//! pairwise state, ends that, so the share is repaired like a lost one. Peers cannot fake a rollback, because only the
//! member's own signature counts. A counter also identifies the process run that produced it. This exposes a member
//! that counted back up to the same value while the only witness was offline.
//!
//! If too few members remain that were not rolled back, rolled-back members also deal for the repair. A new epoch
//! invalidates nonces and pairwise state, and the other side of a ban reports the ban again. Lost records of spending
//! limits and idempotent payments stay lost; the approval request tells the operator so.
//!
//! If the operator force-restored a share after a total loss, a member from a later epoch may return some day. That
//! disables this member until its operator confirms that the others are permanently gone. A member that was rolled back
//! to an earlier epoch deals only with that confirmation, and never signs before it has a new share.
//!
//! After startup a member signs only once t−1 others have reported the counter that they store for it. They do so on
//! connecting, and a member that is asked to sign earlier queries them. Embedded co-signers are exempt, because they
//! share one disk.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tss_wallet::audit::{Entry, Kind};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Epoch, Family, MemberId, SigningIdentity, WalletId, verify_signature};

use crate::core::{Core, Layout};
use crate::env::{Instant, entropy};
use crate::guard::{Guard, GuardError, State, encode};
use crate::holding::{Holding, HoldingError};
use crate::link::{Heard, Link};
use crate::refusal::Refusal;
use crate::sessions::SessionKind;
use crate::wire::{Blob, Message, NO_WALLET};
use crate::{judge, rows};

pub(super) const OWN_KEY: &[u8] = b"fence/3/own";
const MARK_PREFIX: &[u8] = b"fence/3/of/";
/// Key prefix for the last counter of a member's previous run.
const REPLACED_PREFIX: &[u8] = b"fence/3/replaced/";
const PEER_COUNTER: &str = "another member's signing counter";
const SIGNATURE_BYTES: usize = 64;
const TAG: &[u8] = b"keyless/mark/v3";
/// Maximum remembered runs. A counter from an older run is judged by its count alone.
const MAX_RUNS: usize = 32;
/// How long peers have to report this member's counter. Shorter than a coordinator's timeout for a reply.
const ANSWER: Duration = Duration::from_millis(1_000);

/// The value of a signing counter, ordered by epoch and then by count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reached {
    pub epoch: Epoch,
    pub count: u64,
    /// The random id of the process run that reached this count, or 0 before the first.
    pub run: u64,
}

/// A signing counter, signed by the member it describes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub reached: Reached,
    pub signature: Blob,
}

impl Mark {
    pub(super) fn make(reached: Reached, wallet: &WalletId, identity: &SigningIdentity) -> Self {
        Self { reached, signature: Blob(identity.sign(&statement(&reached, wallet)).to_vec()) }
    }

    /// Whether `member` signed this counter for `wallet`.
    pub fn is_of(&self, wallet: &WalletId, member: &MemberId) -> bool {
        let Ok(signature) = <[u8; SIGNATURE_BYTES]>::try_from(self.signature.0.as_slice()) else { return false };
        verify_signature(member, &statement(&self.reached, wallet), &signature).is_ok()
    }
}

/// The bytes that are signed. The tag separates them from everything else that members sign.
fn statement(reached: &Reached, wallet: &WalletId) -> Vec<u8> {
    let Reached { epoch, count, run } = reached;
    [TAG, wallet.as_bytes(), &epoch.0.to_be_bytes(), &count.to_be_bytes(), &run.to_be_bytes()].concat()
}

/// This member's own signing counter, and any evidence from peers that it was rolled back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fence {
    pub(super) count: u64,
    /// The first count and the id of each recent run that advanced the counter, oldest first.
    pub(super) runs: Vec<(u64, u64)>,
    /// The id of the current run, chosen at random when the share is opened.
    #[serde(skip)]
    pub(super) run: u64,
    /// The highest counter that peers store and this member has forgotten, or an epoch later than that of a
    /// force-restored share.
    pub(super) behind: Option<Reached>,
    /// The epoch of a share that was force-restored or continues by operator approval. Cleared by a new share.
    pub(super) forced: Option<Epoch>,
    /// The last of the later epochs whose counters that operator approval overrides.
    pub(super) outlives: Option<Epoch>,
}

impl Fence {
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The state after counting one more event.
    pub fn next(&self) -> Self {
        let mut next = Self { count: self.count.saturating_add(1), ..self.clone() };
        if self.run_at(self.count) != Some(self.run) {
            next.runs.push((next.count, self.run));
            next.runs.drain(..next.runs.len().saturating_sub(MAX_RUNS));
        }
        next
    }

    /// The run that reached `count`, if it is remembered.
    fn run_at(&self, count: u64) -> Option<u64> {
        self.runs.iter().rfind(|(first, _)| *first <= count).map(|(_, run)| *run)
    }

    /// Whether a counter covers events that this member, with a share of `epoch`, has no record of.
    fn has_forgotten(&self, known: Reached, epoch: Epoch) -> bool {
        let is_another_run = self.run_at(known.count).is_some_and(|run| run != known.run);
        (known.epoch, known.count) > (epoch, self.count) || (known.epoch == epoch && is_another_run)
    }

    /// Whether this member, with a share of `epoch`, is disabled by a detected rollback.
    fn is_shut(&self, epoch: Epoch) -> bool {
        self.behind.is_some_and(|known| known.epoch >= epoch)
    }

    /// Processes this member's counter as reported by a peer. Returns true if it newly reveals a rollback.
    fn hear(&mut self, known: Reached, epoch: Epoch) -> bool {
        if self.forced == Some(epoch) && known.epoch > epoch && Some(known.epoch) <= self.outlives {
            return false;
        }
        let was_shut = self.is_shut(epoch);
        if self.has_forgotten(known, epoch) {
            self.behind = self.behind.max(Some(known));
        }
        self.is_shut(epoch) && !was_shut
    }

    /// Clears the state that a new epoch has made obsolete. Returns true if a rollback was cleared.
    fn open(&mut self, epoch: Epoch) -> bool {
        if self.forced.take_if(|forced| *forced < epoch).is_some() {
            self.outlives = None;
        }
        self.behind.take_if(|known| known.epoch < epoch).is_some()
    }

    /// Records that a member from a later epoch exists. This disables a force-restored share, regardless of what this
    /// member signed in that epoch.
    fn see_later(&mut self, epoch: Epoch, later: Epoch) {
        if self.is_restored(epoch) {
            self.behind = self.behind.max(Some(Reached { epoch: later, count: 0, run: 0 }));
        }
    }

    /// Whether the share of `epoch` was force-restored and is not yet approved to continue. After that approval, and
    /// for any other share, being disabled means a rollback.
    fn is_restored(&self, epoch: Epoch) -> bool {
        self.forced == Some(epoch) && self.outlives.is_none()
    }

    /// Lets the share of `epoch` continue despite later epochs up to `outlives`. A force-restored share that those
    /// epochs disabled is enabled again. A rolled-back share stays disabled and can only be used for dealing.
    fn go_on(&mut self, epoch: Epoch, outlives: Epoch) {
        if self.is_restored(epoch) {
            self.behind = self.behind.filter(|known| known.epoch <= epoch || known.epoch > outlives);
        }
        (self.forced, self.outlives) = (Some(epoch), Some(outlives));
    }
}

fn mark_key(prefix: &[u8], member: &MemberId) -> Vec<u8> {
    [prefix, member.as_bytes().as_slice()].concat()
}

impl Guard {
    pub(super) fn open_fence(db: &tss_wallet::WalletDb) -> Result<Fence, HoldingError> {
        // Other members rely on this one to notice their rollbacks.
        for prefix in [MARK_PREFIX, REPLACED_PREFIX] {
            rows::all::<Mark>(db, PEER_COUNTER, prefix)?;
        }
        let stored = db.get(Family::Claims, OWN_KEY)?.map(|stored| postcard::from_bytes(&stored)).transpose();
        let stored = stored.map_err(|_| HoldingError::Guard(db.path().to_owned(), GuardError::Fence))?;
        Ok(Fence { run: entropy::number(), ..stored.unwrap_or_default() })
    }

    /// Records in a restored share's database that the restore was forced.
    pub fn note_force(db: &tss_wallet::WalletDb, epoch: Epoch) -> Result<(), HoldingError> {
        let fence = Fence { forced: Some(epoch), outlives: None, ..Self::open_fence(db)? };
        let mut batch = Batch::new();
        let stored = encode(&fence).map_err(|error| HoldingError::Guard(db.path().to_owned(), error))?;
        batch.put(Family::Claims, OWN_KEY, stored);
        Ok(db.write(&batch, Sync::Yes)?)
    }

    /// Whether the share of `epoch` was force-restored.
    pub fn is_forced(&self, epoch: Epoch) -> bool {
        self.state().fence.forced == Some(epoch)
    }

    /// Whether the share of `epoch` was force-restored and the operator has not yet approved continuing with it.
    pub(super) fn is_restored(&self, epoch: Epoch) -> bool {
        self.state().fence.is_restored(epoch)
    }

    /// The last of the later epochs despite which the operator approved continuing with the share of `epoch`.
    pub(super) fn outlives(&self, epoch: Epoch) -> Option<Epoch> {
        let state = self.state();
        state.fence.outlives.filter(|_| state.fence.forced == Some(epoch))
    }

    /// Disables a force-restored share until the operator approves continuing despite the epoch `later`.
    pub(super) fn see_later(&self, epoch: Epoch, later: Epoch) -> Result<(), HoldingError> {
        self.change_fence(|fence| fence.see_later(epoch, later))
    }

    /// Records the operator's approval to continue despite later epochs. Peers must then report this member's counter
    /// again, because a counter from a later epoch may have masked one from its own.
    pub(super) fn go_on(&self, epoch: Epoch, outlives: Epoch) -> Result<(), HoldingError> {
        self.change_fence(|fence| fence.go_on(epoch, outlives))?;
        self.state().told.clear();
        Ok(())
    }

    /// Clears the forced state because the later quorum is active after all. The share is then an ordinary stale share.
    pub(super) fn forget_force(&self) -> Result<(), HoldingError> {
        self.change_fence(|fence| (fence.forced, fence.outlives) = (None, None))
    }

    /// The later epoch in which this member has signed, according to the counters that peers store. `None` if the share
    /// was restored and approved to continue despite that epoch.
    pub(super) fn signed_later(&self, epoch: Epoch) -> Option<Epoch> {
        self.state().fence.behind.map(|known| known.epoch).filter(|later| *later > epoch)
    }

    /// Whether a force-restored share awaits operator approval. Until then it is not repaired, because a new share
    /// would bypass the approval.
    pub(super) fn waits_for_word(&self, epoch: Epoch) -> bool {
        self.is_forced(epoch) && self.signed_later(epoch) > self.outlives(epoch)
    }

    /// Whether this member was rolled back and therefore must not use its share of `epoch`.
    pub fn is_fenced(&self, epoch: Epoch) -> bool {
        self.state().fence.is_shut(epoch)
    }

    /// Durably writes state that this member must not forget and increments the signing counter, so that a rollback to
    /// an earlier snapshot is detectable.
    pub(super) fn write_counted(&self, batch: Batch) -> Result<(), HoldingError> {
        self.write_counted_in(&mut self.state(), batch)
    }

    pub(super) fn write_counted_in(&self, state: &mut State, mut batch: Batch) -> Result<(), HoldingError> {
        let fence = state.fence.next();
        let stored = encode(&fence).map_err(|error| HoldingError::Guard(self.db.path().to_owned(), error))?;
        batch.put(Family::Claims, OWN_KEY, stored);
        self.db.write(&batch, Sync::Yes)?;
        state.settled = fence.count();
        state.fence = fence;
        Ok(())
    }

    /// Runs `act` while the counter and the audit log cannot change. A backup taken in `act` thus contains every
    /// commitment that its count covers. Anything missing from it has a higher count, which peers know about.
    pub fn hold_still<T>(&self, act: impl FnOnce() -> T) -> T {
        let _state = self.state();
        act()
    }

    /// How many peers have reported this member's counter since startup, not counting reports from later epochs.
    fn told(&self) -> usize {
        self.state().told.values().filter(|is_of_epoch| **is_of_epoch).count()
    }

    fn change_fence<T>(&self, change: impl FnOnce(&mut Fence) -> T) -> Result<T, HoldingError> {
        let mut state = self.state();
        let mut fence = state.fence.clone();
        let result = change(&mut fence);
        if fence != state.fence {
            let mut batch = Batch::new();
            let stored = encode(&fence).map_err(|error| HoldingError::Guard(self.db.path().to_owned(), error))?;
            batch.put(Family::Claims, OWN_KEY, stored);
            self.db.write(&batch, Sync::Yes)?;
            state.fence = fence;
        }
        Ok(result)
    }
}

/// The durable value of this member's signing counter.
fn settled(holding: &Holding) -> Reached {
    let state = holding.guard().state();
    Reached { epoch: holding.epoch(), count: state.settled, run: state.fence.run_at(state.settled).unwrap_or(0) }
}

/// Sends this member's signing counter to the online members. Called before releasing a partial signature, and after a
/// ban or an operator decision.
pub fn announce(core: &Core, holding: &Holding) {
    tell(core, holding, holding.others().filter(|member| core.is_online(member)));
}

fn tell(core: &Core, holding: &Holding, members: impl Iterator<Item = MemberId>) {
    let mark = Mark::make(settled(holding), &holding.wallet(), core.identity());
    let topic = core.fresh_topic(holding.wallet(), holding.epoch());
    for member in members {
        core.tell(&topic, member, &Message::Mark(mark.clone()));
    }
}

/// Announces the current epoch to members that have no share of it. If frames were lost silently, nothing else informs
/// them.
pub fn remind(core: &Core, holding: &Holding) {
    let keys = holding.public();
    let absent = keys.absent.iter().filter_map(|party| keys.roster.member(*party).copied());
    let mut there = absent.filter(|member| core.is_online(member)).peekable();
    if there.peek().is_some() && !holding.is_fenced() {
        tell(core, holding, there);
    }
}

/// Refuses until t−1 peers have reported this member's counter since startup. Queries the peers if too few have.
pub async fn confirmed(core: &Core, holding: &Holding) -> Result<(), Refusal> {
    let (guard, needed) = (holding.guard(), usize::from(holding.threshold()).saturating_sub(1));
    if matches!(core.layout, Layout::Embedded { .. }) || guard.told() >= needed {
        return Ok(());
    }
    ask(core, holding, needed).await;
    if guard.told() >= needed {
        return Ok(());
    }
    let have_answered = guard.state().told.len() >= needed;
    let goes_on = guard.outlives(holding.epoch()).is_some();
    Err(if goes_on && have_answered { Refusal::NotComparable } else { Refusal::NotCompared })
}

/// Whether a share continues by operator approval while the reachable peers know this member only from a later epoch.
/// No peer can then confirm what it signed in its own epoch, so it needs a new share.
pub async fn is_unknown(core: &Core, holding: &Holding) -> bool {
    holding.guard().outlives(holding.epoch()).is_some() && confirmed(core, holding).await == Err(Refusal::NotComparable)
}

async fn ask(core: &Core, holding: &Holding, needed: usize) {
    let topic = core.fresh_topic(NO_WALLET, Epoch(0));
    let Ok(inbox) = core.sessions.open(core.session_info(&topic, SessionKind::Probe, core.me())) else { return };
    let link = Link::new(core, topic, inbox, holding.others());
    let mut waiting = link.others().clone();
    for unreachable in link.send_all(0, &Message::Probe) {
        waiting.remove(&unreachable);
    }
    let deadline = Instant::now() + ANSWER;
    while !waiting.is_empty() && holding.guard().told() < needed {
        match link.next(deadline).await {
            Heard::Message(from, message) => {
                waiting.remove(&from);
                let Message::Status(status) = message else { continue };
                let row = status.wallets.iter().find(|row| row.wallet == holding.wallet());
                row.iter().for_each(|row| compare(core, holding, from, row.yours.as_ref()));
            }
            Heard::Down(member) => {
                waiting.remove(&member);
            }
            Heard::Stop | Heard::Deadline => return,
        }
    }
}

/// Handles a signing counter from another member. The counter is stored if the sender signed it and it is the highest
/// so far; it also reveals the sender's epoch. A counter superseded by one from another run is retained too, and
/// returned to its signer, which may have forgotten it.
pub fn heard(core: &Core, holding: &Holding, from: MemberId, mark: &Mark) {
    if !mark.is_of(&holding.wallet(), &from) {
        // This need not be the highest counter that the sender stores for this member, so it does not count as a
        // confirmation.
        if mark.is_of(&holding.wallet(), &core.me()) {
            shuts(core, holding, from, mark.reached);
        }
        return;
    }
    holding.heard_of_epoch(mark.reached.epoch);
    // An unreadable counter may be higher than this one, so it is not overwritten.
    let Some(known) = rows::or_warn(holding.db(), of(holding, &from)) else { return };
    if known.as_ref().is_some_and(|known| known.reached >= mark.reached) {
        return;
    }
    let replaced = known.filter(|known| known.reached.run != mark.reached.run);
    if replaced.is_some() {
        // The stored counter of the previous run is about to be overwritten, and its signer may not have received it
        // since connecting.
        give_back(core, holding, from);
    }
    if let Err(error) = store(holding, &from, mark, replaced.as_ref()) {
        tracing::warn!(wallet = holding.name(), %error, "a member's mark could not be stored");
    }
    if replaced.is_some() {
        give_back(core, holding, from);
    }
}

/// Stores a member's latest counter and, if that starts a new run, the last counter of its previous run.
pub(super) fn store(
    holding: &Holding,
    member: &MemberId,
    latest: &Mark,
    replaced: Option<&Mark>,
) -> Result<(), HoldingError> {
    let mut batch = Batch::new();
    batch.put(Family::Claims, mark_key(MARK_PREFIX, member), holding.encoded(latest)?);
    if let Some(replaced) = replaced {
        batch.put(Family::Claims, mark_key(REPLACED_PREFIX, member), holding.encoded(replaced)?);
    }
    Ok(holding.db().write(&batch, Sync::No)?)
}

/// Sends a member the last counter of its previous run. Called when that counter is superseded and on every connection,
/// since a frame can be lost. Counters from earlier epochs are skipped, because the current share makes them obsolete.
/// Only one previous run is retained: a rollback that no other member can report is missed if this frame is lost every
/// time until the signer has counted in a third run.
pub fn give_back(core: &Core, holding: &Holding, member: MemberId) {
    let read = |prefix| rows::or_warn(holding.db(), stored(holding, prefix, &member)).flatten();
    let (Some(replaced), Some(latest)) = (read(REPLACED_PREFIX), read(MARK_PREFIX)) else { return };
    if replaced.reached.epoch == latest.reached.epoch {
        core.tell(&core.fresh_topic(holding.wallet(), holding.epoch()), member, &Message::Mark(replaced));
    }
}

/// The latest signing counter stored for another member.
pub fn of(holding: &Holding, member: &MemberId) -> Result<Option<Mark>, HoldingError> {
    stored(holding, MARK_PREFIX, member)
}

fn stored(holding: &Holding, prefix: &[u8], member: &MemberId) -> Result<Option<Mark>, HoldingError> {
    rows::get(holding.db(), PEER_COUNTER, &mark_key(prefix, member))
}

/// Handles a peer's report of the counter that it stores for this member, if any. Sends the peer the current counter if
/// that is higher.
pub fn compare(core: &Core, holding: &Holding, from: MemberId, mine: Option<&Mark>) {
    let known = mine.filter(|mark| mark.is_of(&holding.wallet(), &core.me()));
    let known = known.map_or(Reached { epoch: Epoch(0), count: 0, run: 0 }, |mark| mark.reached);
    if !shuts(core, holding, from, known) {
        // A peer that stores a counter from a later epoch has retained none from this epoch.
        holding.guard().state().told.insert(from, known.epoch <= holding.epoch());
        if settled(holding) > known {
            tell(core, holding, std::iter::once(from));
        }
    }
}

/// Checks one of this member's own counters against its local state. Returns true if that newly reveals a rollback or
/// the result could not be stored.
fn shuts(core: &Core, holding: &Holding, from: MemberId, known: Reached) -> bool {
    let (wallet, Reached { epoch, count, .. }) = (holding.name(), known);
    match holding.guard().change_fence(|fence| fence.hear(known, holding.epoch())) {
        Ok(false) => return false,
        Ok(true) => {
            tracing::error!(wallet, %epoch, count, "this member was rolled back: it has signed what it does not remember");
            let detail =
                format!("it had signed {count} requests up to epoch {epoch}, and does not remember all of them");
            note(core, holding, Some(from), "shut", detail);
        }
        Err(error) => tracing::error!(wallet, %error, "the fence could not be stored"),
    }
    true
}

/// Enables a rolled-back member again once it has received a new share.
pub fn settle(core: &Core, holding: &Holding) {
    match holding.guard().change_fence(|fence| fence.open(holding.epoch())) {
        Ok(false) => {}
        Ok(true) => {
            tracing::warn!(
                wallet = holding.name(),
                "this member signs again by the policy, limits and suspensions of its old disk: set again what was changed since"
            );
            note(core, holding, None, "open", format!("epoch {} has a share and pairs of its own", holding.epoch()))
        }
        Err(error) => tracing::error!(wallet = holding.name(), %error, "the fence could not be stored"),
    }
}

fn note(core: &Core, holding: &Holding, member: Option<MemberId>, outcome: &str, detail: String) {
    let entry = Entry {
        time: core.chain().now(),
        kind: Kind::Fence,
        request: None,
        session: None,
        member,
        txid: None,
        outcome: outcome.to_owned(),
        detail,
    };
    judge::note(holding, &entry);
}

#[cfg(test)]
mod tests {
    use tss_wallet::audit::Head;

    use super::*;

    fn reached(epoch: u32, count: u64) -> Reached {
        Reached { epoch: Epoch(epoch), count, run: 0 }
    }

    #[test]
    fn a_member_behind_its_own_mark_is_shut_until_an_epoch_above_it() {
        let mut fence = Fence { count: 5, ..Fence::default() };
        let now = Epoch(1);
        assert!(!fence.hear(reached(1, 5), now) && !fence.is_shut(now));
        assert!(!fence.hear(reached(0, 9), now) && !fence.is_shut(now), "what was signed with an older share");
        assert!(fence.hear(reached(1, 6), now) && fence.is_shut(now));
        assert!(!fence.hear(reached(1, 7), now), "once");
        assert!(!fence.hear(reached(1, 5), now) && fence.is_shut(now), "no other mark opens it");
        assert!(!fence.open(now));
        fence = fence.next();
        assert_eq!((fence.count(), fence.is_shut(now)), (6, true));
        // A share that was dealt before the rollback and is found again does not count as new.
        assert!(!fence.hear(reached(2, 8), now) && fence.is_shut(Epoch(2)) && !fence.open(Epoch(2)));
        assert!(!fence.is_shut(Epoch(3)) && fence.open(Epoch(3)) && !fence.open(Epoch(3)));
        assert!(!fence.hear(reached(2, 8), Epoch(3)), "an old mark shuts nobody again");
    }

    #[test]
    fn a_member_that_has_counted_as_far_again_is_shut_by_a_mark_of_the_run_that_it_forgot() {
        let now = Epoch(1);
        let copy = Fence { run: 7, ..Fence::default() }.next();
        let set_back = Fence { run: 9, ..copy }.next().next().next();
        let shuts = |epoch, count, run| set_back.clone().hear(Reached { epoch: Epoch(epoch), count, run }, now);
        assert!(!shuts(1, 0, 0) && !shuts(1, 1, 7) && !shuts(1, 2, 9) && !shuts(1, 4, 9));
        assert!(shuts(1, 2, 7), "the run went on after the copy was made");
        assert!(shuts(1, 2, 8), "another one came between");
        assert!(!shuts(0, 2, 8), "a new share has mended that");
    }

    #[test]
    fn marks_of_very_old_runs_shut_nobody() {
        let mut fence = (1..=100).fold(Fence::default(), |fence, run| Fence { run, ..fence }.next());
        assert_eq!(fence.runs.len(), MAX_RUNS);
        assert!((1..=100).all(|run| !fence.hear(Reached { epoch: Epoch(1), count: run, run }, Epoch(1))));
    }

    #[test]
    fn a_share_restored_by_force_goes_on_beside_later_epochs_by_its_operators_word_alone() {
        let forced = Fence { count: 5, forced: Some(Epoch(1)), ..Fence::default() };
        assert!(forced.clone().hear(reached(2, 9), Epoch(1)), "nobody has said so");
        let mut beyond = Fence { behind: Some(reached(502, 9)), ..forced.clone() };
        beyond.go_on(Epoch(1), Epoch(501));
        assert!(beyond.is_shut(Epoch(1)), "the word is about epochs up to 501");
        let mut fence = Fence { behind: Some(reached(2, 9)), ..forced };
        fence.go_on(Epoch(1), Epoch(501));
        assert!(!fence.is_shut(Epoch(1)) && !fence.hear(reached(501, 9), Epoch(1)) && !fence.is_shut(Epoch(1)));
        assert!(fence.clone().hear(reached(1, 6), Epoch(1)), "what it forgot of its own epoch shuts it");
        assert_eq!(fence.next().outlives, Some(Epoch(501)));
        // The share was reshared since, then the disk was rolled back to before that. The operator's approval does not
        // cover this.
        let mut set_back = fence.clone();
        assert!(set_back.hear(reached(502, 1), Epoch(1)));
        set_back.go_on(Epoch(1), Epoch(502));
        assert!(set_back.is_shut(Epoch(1)), "what it signed in that epoch is forgotten");
        assert!(!fence.open(Epoch(502)) && fence.forced.is_none() && fence.outlives.is_none());
        assert!(fence.hear(reached(502, 6), Epoch(502)));
    }

    #[test]
    fn a_member_rolled_back_to_an_earlier_epoch_stays_shut_whatever_its_operator_says() {
        let mut fence = Fence { count: 5, ..Fence::default() };
        assert!(fence.hear(reached(2, 9), Epoch(1)));
        for (heard, outlives) in [(2, 501), (502, 502), (503, 503)] {
            fence.hear(reached(heard, 9), Epoch(1));
            fence.go_on(Epoch(1), Epoch(outlives));
            assert!(fence.is_shut(Epoch(1)) && fence.outlives == Some(Epoch(outlives)));
        }
        assert!(fence.open(Epoch(504)) && !fence.is_shut(Epoch(504)) && fence.outlives.is_none());
    }

    #[test]
    fn only_its_own_signature_makes_a_mark() {
        let identity = SigningIdentity::from_seed(&[1; 32]);
        let wallet = WalletId([2; 32]);
        let mark = Mark::make(reached(3, 7), &wallet, &identity);
        let me = identity.member_id();
        assert!(mark.is_of(&wallet, &me));
        assert!(!Mark { reached: reached(3, 8), ..mark.clone() }.is_of(&wallet, &me));
        assert!(!Mark { reached: reached(4, 7), ..mark.clone() }.is_of(&wallet, &me));
        assert!(!Mark { reached: Reached { run: 1, ..mark.reached }, ..mark.clone() }.is_of(&wallet, &me));
        assert!(!mark.is_of(&WalletId([9; 32]), &me));
        assert!(!mark.is_of(&wallet, &MemberId([1; 32])));
        assert!(!Mark { signature: Blob(vec![0; 63]), ..mark.clone() }.is_of(&wallet, &me));
        // A signed audit log head, which an operator may publish, is not a valid counter signature.
        let head = Head { entries: 7, hash: [0; 32] }.sign(&wallet, &identity);
        assert!(!Mark { signature: Blob(head.to_vec()), ..mark }.is_of(&wallet, &me));
    }
}
