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

use tss_wallet::audit::{Entry, Kind};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Epoch, Family, MemberId};

use crate::context::Core;
use crate::context::config::Layout;
use crate::env::Instant;
use crate::error::state::HoldingError;
use crate::schema::keys::{PEER_COUNTER_PREFIX, REPLACED_COUNTER_PREFIX};
use crate::schema::rows;
use crate::session::channel::Link;
use crate::session::gather::Reply;
use crate::session::table::SessionKind;
use crate::share::enforcer::counter::PEER_COUNTER;
use crate::share::epoch::Holding;
use crate::share::report;
use crate::timeouts::COUNTER_REPLY;
use crate::wire::counter::{Mark, Reached};
use crate::wire::refusal::Refusal;
use crate::wire::{Message, NO_WALLET};

fn mark_key(prefix: &[u8], member: &MemberId) -> Vec<u8> {
    [prefix, member.as_bytes().as_slice()].concat()
}

/// The durable value of this member's signing counter.
pub(crate) fn settled(holding: &Holding) -> Reached {
    let state = holding.guard().state();
    Reached { epoch: holding.epoch(), count: state.settled, run: state.fence.run_at(state.settled).unwrap_or(0) }
}

/// Sends this member's signing counter to the online members. Called before releasing a partial signature, and after a
/// ban or an operator decision.
pub fn announce(core: &Core, holding: &Holding) {
    tell(core, holding, holding.others().filter(|member| core.peers.is_online(member)));
}

fn tell(core: &Core, holding: &Holding, members: impl Iterator<Item = MemberId>) {
    let mark = Mark::make(settled(holding), &holding.wallet(), core.identity());
    let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
    for member in members {
        core.peers.tell(&topic, member, &Message::Mark(mark.clone()));
    }
}

/// Announces the current epoch to members that have no share of it. If frames were lost silently, nothing else informs
/// them.
pub fn remind(core: &Core, holding: &Holding) {
    let keys = holding.public();
    let absent = keys.absent.iter().filter_map(|party| keys.roster.member(*party).copied());
    let mut there = absent.filter(|member| core.peers.is_online(member)).peekable();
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
    let topic = core.peers.fresh_topic(NO_WALLET, Epoch(0));
    let Ok(inbox) = core.sessions.open(core.session_info(&topic, SessionKind::Probe, core.me())) else { return };
    let link = Link::new(&core.peers, topic, inbox, holding.others());
    let mut replies = link.gather(&Message::Probe);
    let deadline = Instant::now() + COUNTER_REPLY;
    while holding.guard().told() < needed
        && let Ok(Some(reply)) = replies.next(deadline, |_| true).await
    {
        if let Reply::Answer(from, message) = reply
            && let Message::Status(status) = *message
            && let Some(row) = status.wallets.iter().find(|row| row.wallet == holding.wallet())
        {
            compare(core, holding, from, row.yours.as_ref());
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
    holding.later().heard_of_epoch(mark.reached.epoch);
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
pub(crate) fn store(
    holding: &Holding,
    member: &MemberId,
    latest: &Mark,
    replaced: Option<&Mark>,
) -> Result<(), HoldingError> {
    let mut batch = Batch::new();
    batch.put(Family::Claims, mark_key(PEER_COUNTER_PREFIX, member), rows::encoded(holding.db(), latest)?);
    if let Some(replaced) = replaced {
        batch.put(Family::Claims, mark_key(REPLACED_COUNTER_PREFIX, member), rows::encoded(holding.db(), replaced)?);
    }
    Ok(holding.db().write(&batch, Sync::No)?)
}

/// Sends a member the last counter of its previous run. Called when that counter is superseded and on every connection,
/// since a frame can be lost. Counters from earlier epochs are skipped, because the current share makes them obsolete.
/// Only one previous run is retained: a rollback that no other member can report is missed if this frame is lost every
/// time until the signer has counted in a third run.
pub fn give_back(core: &Core, holding: &Holding, member: MemberId) {
    let read = |prefix| rows::or_warn(holding.db(), stored(holding, prefix, &member)).flatten();
    let (Some(replaced), Some(latest)) = (read(REPLACED_COUNTER_PREFIX), read(PEER_COUNTER_PREFIX)) else { return };
    if replaced.reached.epoch == latest.reached.epoch {
        core.peers.tell(&core.peers.fresh_topic(holding.wallet(), holding.epoch()), member, &Message::Mark(replaced));
    }
}

/// The latest signing counter stored for another member.
pub fn of(holding: &Holding, member: &MemberId) -> Result<Option<Mark>, HoldingError> {
    stored(holding, PEER_COUNTER_PREFIX, member)
}

pub(crate) fn stored(holding: &Holding, prefix: &[u8], member: &MemberId) -> Result<Option<Mark>, HoldingError> {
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
    report::note(holding, &entry);
}

#[cfg(test)]
mod tests {
    use crate::schema::counter::Fence;
    use crate::schema::counter::MAX_RUNS;
    use crate::wire::Blob;
    use tss_wallet::SigningIdentity;
    use tss_wallet::WalletId;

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
        let head = tss_wallet::audit::Head { entries: 7, hash: [0; 32] }.sign(&wallet, &identity);
        assert!(!Mark { signature: Blob(head.to_vec()), ..mark }.is_of(&wallet, &me));
    }
}
