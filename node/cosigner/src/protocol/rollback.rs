//! Rollback detection: finds members that were restored to an old snapshot, using monotonic counters that they signed
//! themselves.
//!
//! A member counts every event that it must not forget: requests that it agrees to sign, payments that it releases a
//! partial signature for, bans, and its operator's answers, policies and suspensions. Before releasing a partial signature it
//! signs the count and its epoch and sends this signing counter to every other member. Peers return a member's latest
//! counter when it connects. A counter above the member's own count, or from a later epoch, proves that the member has
//! lost state. It then stops signing, leasing and dealing in this epoch. Only a new epoch, with a fresh share and
//! pairwise state, ends that, so the share is repaired like a lost one. Peers cannot fake a rollback, because only the
//! member's own signature counts. A counter also identifies the process run that produced it. This exposes a member
//! that counted back up to the same value while the only witness was offline.
//!
//! The policy enforcer drops its approvals at a detected rollback, and asks about every request until the operator confirms
//! the policy.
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

use crate::context::config::Layout;
use crate::context::parts::Transport;
use crate::env::Chain;
use crate::error::state::StateError;
use crate::schema::approval::Concern;
use crate::schema::keys::{PEER_COUNTER_PREFIX, REPLACED_COUNTER_PREFIX};
use crate::schema::rows;
use crate::session::channel::Session;
use crate::session::gather::{Gather, Reply};
use crate::session::messenger::Messenger;
use crate::session::table::SessionKind;
use crate::share::enforcer::counter::PEER_COUNTER;
use crate::share::epoch::EpochState;
use crate::share::report;
use crate::share::warnings::reports;
use crate::timeouts::COUNTER_REPLY;
use crate::wire::counter::{CounterValue, SignedCounter};
use crate::wire::refusal::Refusal;
use crate::wire::warnings::PolicyReplaced;
use crate::wire::{Message, NO_WALLET};

fn mark_key(prefix: &[u8], member: &MemberId) -> Vec<u8> {
    [prefix, member.as_bytes().as_slice()].concat()
}

/// The durable value of this member's signing counter.
pub(crate) fn settled(share_state: &EpochState) -> CounterValue {
    let state = share_state.enforcer().state();
    CounterValue {
        epoch: share_state.epoch(),
        count: state.settled,
        run: state.counter.run_at(state.settled).unwrap_or(0),
    }
}

/// Sends this member's signing counter to the online members. Called before releasing a partial signature, and after a
/// ban or an operator decision.
pub fn announce(peers: &Messenger, share_state: &EpochState) {
    send_counter(peers, share_state, share_state.others().filter(|member| peers.is_online(member)));
}

fn send_counter(peers: &Messenger, share_state: &EpochState, members: impl Iterator<Item = MemberId>) {
    let mark = SignedCounter::make(settled(share_state), &share_state.wallet(), peers.identity());
    let header = peers.fresh_header(share_state.wallet(), share_state.epoch());
    for member in members {
        peers.notify(&header, member, &Message::Counter(mark.clone()));
    }
}

/// Announces the current epoch to members that have no share of it. If frames were lost silently, nothing else informs
/// them.
pub fn remind(peers: &Messenger, share_state: &EpochState) {
    let keys = share_state.public();
    let absent = keys.absent.iter().filter_map(|party| keys.roster.member(*party).copied());
    let mut there = absent.filter(|member| peers.is_online(member)).peekable();
    if there.peek().is_some() && !share_state.is_rolled_back() {
        send_counter(peers, share_state, there);
    }
}

/// Refuses until t−1 peers have reported this member's counter since startup. Queries the peers if too few have.
pub async fn check_compared(cx: Transport<'_>, share_state: &EpochState) -> Result<(), Refusal> {
    let (guard, needed) = (share_state.enforcer(), usize::from(share_state.threshold()).saturating_sub(1));
    if matches!(cx.settings.layout, Layout::Embedded { .. }) || guard.comparisons() >= needed {
        return Ok(());
    }
    ask(cx, share_state, needed).await;
    if guard.comparisons() >= needed {
        return Ok(());
    }
    Err(if share_state.is_incomparable() { Refusal::NotComparable } else { Refusal::NotCompared })
}

/// Whether a share continues by operator approval while the reachable peers know this member only from a later epoch.
/// No peer can then confirm what it signed in its own epoch, so it needs a new share.
pub async fn is_unknown(cx: Transport<'_>, share_state: &EpochState) -> bool {
    share_state.enforcer().outlives(share_state.epoch()).is_some()
        && check_compared(cx, share_state).await == Err(Refusal::NotComparable)
}

async fn ask(cx: Transport<'_>, share_state: &EpochState, needed: usize) {
    let header = cx.peers.fresh_header(NO_WALLET, Epoch(0));
    let Ok(inbox) = cx.sessions.open(cx.session_info(&header, SessionKind::Probe, cx.me())) else { return };
    let channel = Session::new(cx.peers, header, inbox, share_state.others());
    let mut replies = Gather::send(&channel, &Message::Probe);
    let deadline = channel.deadline(COUNTER_REPLY.within(cx.settings.signing_timeout));
    while share_state.enforcer().comparisons() < needed
        && let Ok(Some(reply)) = replies.next(deadline, |_| true).await
    {
        if let Reply::Answer(from, message) = reply
            && let Message::Status(status) = *message
            && let Some(row) = status.wallets.iter().find(|row| row.wallet == share_state.wallet())
        {
            compare(cx, share_state, from, row.yours.as_ref());
        }
    }
}

/// Handles a signing counter from another member. The counter is stored if the sender signed it and it is the highest
/// so far; it also reveals the sender's epoch. A counter superseded by one from another run is retained too, and
/// returned to its signer, which may have forgotten it.
pub fn on_counter(cx: Transport<'_>, share_state: &EpochState, from: MemberId, mark: &SignedCounter) {
    if !mark.is_of(&share_state.wallet(), &from) {
        // This need not be the highest counter that the sender stores for this member, so it does not count as a
        // confirmation.
        if mark.is_of(&share_state.wallet(), &cx.me()) {
            detect_rollback(cx.chain, share_state, from, mark.reached);
        }
        return;
    }
    share_state.later().note_claimed(mark.reached.epoch);
    // An unreadable counter may be higher than this one, so it is not overwritten.
    let Some(known) = rows::or_warn(share_state.db(), peer_counter(share_state, &from)) else { return };
    if known.as_ref().is_some_and(|known| known.reached >= mark.reached) {
        return;
    }
    let replaced = known.filter(|known| known.reached.run != mark.reached.run);
    if replaced.is_some() {
        // The stored counter of the previous run is about to be overwritten, and its signer may not have received it
        // since connecting.
        return_replaced(cx.peers, share_state, from);
    }
    if let Err(error) = store(share_state, &from, mark, replaced.as_ref()) {
        tracing::warn!(wallet = share_state.name(), %error, "a member's signing counter could not be stored");
    }
    if replaced.is_some() {
        return_replaced(cx.peers, share_state, from);
    }
}

/// Stores a member's latest counter and, if that starts a new run, the last counter of its previous run.
pub(crate) fn store(
    share_state: &EpochState,
    member: &MemberId,
    latest: &SignedCounter,
    replaced: Option<&SignedCounter>,
) -> Result<(), StateError> {
    let mut batch = Batch::new();
    batch.put(Family::Claims, mark_key(PEER_COUNTER_PREFIX, member), rows::encoded(share_state.db(), latest)?);
    if let Some(replaced) = replaced {
        batch.put(
            Family::Claims,
            mark_key(REPLACED_COUNTER_PREFIX, member),
            rows::encoded(share_state.db(), replaced)?,
        );
    }
    Ok(share_state.db().write(&batch, Sync::No)?)
}

/// Sends a member the last counter of its previous run. Called when that counter is superseded and on every connection,
/// since a frame can be lost. Counters from earlier epochs are skipped, because the current share makes them obsolete.
/// Only one previous run is retained: a rollback that no other member can report is missed if this frame is lost every
/// time until the signer has counted in a third run.
pub fn return_replaced(peers: &Messenger, share_state: &EpochState, member: MemberId) {
    let read = |prefix| rows::or_warn(share_state.db(), stored(share_state, prefix, &member)).flatten();
    let (Some(replaced), Some(latest)) = (read(REPLACED_COUNTER_PREFIX), read(PEER_COUNTER_PREFIX)) else { return };
    if replaced.reached.epoch == latest.reached.epoch {
        peers.notify(
            &peers.fresh_header(share_state.wallet(), share_state.epoch()),
            member,
            &Message::Counter(replaced),
        );
    }
}

/// The latest signing counter stored for another member.
pub fn peer_counter(share_state: &EpochState, member: &MemberId) -> Result<Option<SignedCounter>, StateError> {
    stored(share_state, PEER_COUNTER_PREFIX, member)
}

pub(crate) fn stored(
    share_state: &EpochState,
    prefix: &[u8],
    member: &MemberId,
) -> Result<Option<SignedCounter>, StateError> {
    rows::get(share_state.db(), PEER_COUNTER, &mark_key(prefix, member))
}

/// Handles a peer's report of the counter that it stores for this member, if any. Sends the peer the current counter if
/// that is higher.
pub fn compare(cx: Transport<'_>, share_state: &EpochState, from: MemberId, mine: Option<&SignedCounter>) {
    if !share_state.is_member(&from) {
        return;
    }
    let known = mine.filter(|mark| mark.is_of(&share_state.wallet(), &cx.me()));
    let known = known.map_or(CounterValue { epoch: Epoch(0), count: 0, run: 0 }, |mark| mark.reached);
    if !detect_rollback(cx.chain, share_state, from, known) {
        // A peer that stores a counter from a later epoch has retained none from this epoch.
        share_state.enforcer().state().counter_replies.insert(from, known.epoch <= share_state.epoch());
        if settled(share_state) > known {
            send_counter(cx.peers, share_state, std::iter::once(from));
        }
    }
}

/// Checks one of this member's own counters against its local state. Returns true if that newly reveals a rollback or
/// the result could not be stored.
fn detect_rollback(chain: &dyn Chain, share_state: &EpochState, from: MemberId, known: CounterValue) -> bool {
    compare_with_own(chain, share_state, Some(from), known).unwrap_or_else(|error| {
        tracing::error!(wallet = share_state.name(), %error, "the rollback protection state could not be stored");
        true
    })
}

/// Stops the share if it lacks what a counter covers, which `from` or this process has kept. Returns true if that is news.
pub(crate) fn compare_with_own(
    chain: &dyn Chain,
    share_state: &EpochState,
    from: Option<MemberId>,
    known: CounterValue,
) -> Result<bool, StateError> {
    let (wallet, CounterValue { epoch, count, .. }) = (share_state.name(), known);
    let is_news = share_state.enforcer().change_counter(|counter| counter.compare(known, share_state.epoch()))?;
    if is_news {
        tracing::error!(
            wallet,
            %epoch,
            count,
            "this member was rolled back: its disk lacks requests that it has signed; it does not sign until its share \
             is repaired"
        );
        let detail = format!("it had signed {count} requests up to epoch {epoch}, and does not remember all of them");
        note(chain, share_state, from, "shut", detail);
    }
    Ok(is_news)
}

/// The reason to ask the operator about every request, while the policy may be outdated. A member that has never been given a policy
/// has lost none, so a regtest script can put its snapshot back and pay.
pub fn policy_concern(me: MemberId, share_state: &EpochState) -> Option<Concern> {
    let enforcer = share_state.enforcer();
    let had_policy =
        || enforcer.policy_version() > 0 || reports::<PolicyReplaced>(share_state.facts()).contains_key(&me);
    (enforcer.is_policy_unconfirmed() && had_policy()).then_some(Concern::PolicyUnconfirmed)
}

/// Enables a rolled-back member again once it has received a new share.
pub fn clear_after_repair(chain: &dyn Chain, share_state: &EpochState) {
    match share_state.enforcer().change_counter(|counter| counter.open(share_state.epoch())) {
        Ok(false) => {}
        Ok(true) => {
            tracing::warn!(
                wallet = share_state.name(),
                "this member signs again after a rollback, with the policy, limits and suspensions of its old disk; \
                 redo any later changes to them"
            );
            note(
                chain,
                share_state,
                None,
                "open",
                format!("epoch {} has a share and pairs of its own", share_state.epoch()),
            )
        }
        Err(error) => tracing::error!(
            wallet = share_state.name(),
            %error,
            "the rollback protection state could not be stored"
        ),
    }
}

fn note(chain: &dyn Chain, share_state: &EpochState, member: Option<MemberId>, outcome: &str, detail: String) {
    let entry = Entry {
        time: chain.now(),
        kind: Kind::Fence,
        request: None,
        session: None,
        member,
        txid: None,
        outcome: outcome.to_owned(),
        detail,
    };
    report::audit(share_state, &entry);
}

#[cfg(test)]
mod tests {
    use crate::schema::counter::MAX_RUNS;
    use crate::schema::counter::OwnCounter;
    use crate::wire::Blob;
    use tss_wallet::SigningIdentity;
    use tss_wallet::WalletId;

    use super::*;

    fn reached(epoch: u32, count: u64) -> CounterValue {
        CounterValue { epoch: Epoch(epoch), count, run: 0 }
    }

    #[test]
    fn a_member_behind_its_own_mark_is_shut_until_an_epoch_above_it() {
        let mut counter = OwnCounter { count: 5, ..OwnCounter::default() };
        let now = Epoch(1);
        assert!(!counter.compare(reached(1, 5), now) && !counter.is_rolled_back(now));
        assert!(
            !counter.compare(reached(0, 9), now) && !counter.is_rolled_back(now),
            "what was signed with an older share"
        );
        assert!(counter.compare(reached(1, 6), now) && counter.is_rolled_back(now));
        assert!(!counter.compare(reached(1, 7), now), "once");
        assert!(!counter.compare(reached(1, 5), now) && counter.is_rolled_back(now), "no other mark opens it");
        assert!(!counter.open(now));
        counter = counter.next();
        assert_eq!((counter.count(), counter.is_rolled_back(now)), (6, true));
        // A share that was dealt before the rollback and is found again does not count as new.
        assert!(!counter.compare(reached(2, 8), now) && counter.is_rolled_back(Epoch(2)) && !counter.open(Epoch(2)));
        assert!(!counter.is_rolled_back(Epoch(3)) && counter.open(Epoch(3)) && !counter.open(Epoch(3)));
        assert!(!counter.compare(reached(2, 8), Epoch(3)), "an old mark shuts nobody again");
    }

    #[test]
    fn a_member_that_has_counted_as_far_again_is_shut_by_a_mark_of_the_run_that_it_forgot() {
        let now = Epoch(1);
        let copy = OwnCounter { run: 7, ..OwnCounter::default() }.next();
        let set_back = OwnCounter { run: 9, ..copy }.next().next().next();
        let shuts = |epoch, count, run| set_back.clone().compare(CounterValue { epoch: Epoch(epoch), count, run }, now);
        assert!(!shuts(1, 0, 0) && !shuts(1, 1, 7) && !shuts(1, 2, 9) && !shuts(1, 4, 9));
        assert!(shuts(1, 2, 7), "the run went on after the copy was made");
        assert!(shuts(1, 2, 8), "another one came between");
        assert!(!shuts(0, 2, 8), "a new share has mended that");
    }

    #[test]
    fn marks_of_very_old_runs_shut_nobody() {
        let mut counter = (1..=100).fold(OwnCounter::default(), |counter, run| OwnCounter { run, ..counter }.next());
        assert_eq!(counter.runs.len(), MAX_RUNS);
        assert!((1..=100).all(|run| !counter.compare(CounterValue { epoch: Epoch(1), count: run, run }, Epoch(1))));
    }

    #[test]
    fn a_share_restored_by_force_goes_on_beside_later_epochs_by_its_operators_word_alone() {
        let forced = OwnCounter { count: 5, forced: Some(Epoch(1)), ..OwnCounter::default() };
        assert!(forced.clone().compare(reached(2, 9), Epoch(1)), "nobody has said so");
        let mut beyond = OwnCounter { behind: Some(reached(502, 9)), ..forced.clone() };
        beyond.resume(Epoch(1), Epoch(501));
        assert!(beyond.is_rolled_back(Epoch(1)), "the word is about epochs up to 501");
        let mut counter = OwnCounter { behind: Some(reached(2, 9)), ..forced };
        counter.resume(Epoch(1), Epoch(501));
        assert!(
            !counter.is_rolled_back(Epoch(1))
                && !counter.compare(reached(501, 9), Epoch(1))
                && !counter.is_rolled_back(Epoch(1))
        );
        assert!(counter.clone().compare(reached(1, 6), Epoch(1)), "what it forgot of its own epoch shuts it");
        assert_eq!(counter.next().outlives, Some(Epoch(501)));
        // The share was reshared since, then the disk was rolled back to before that. The operator's approval does not
        // cover this.
        let mut set_back = counter.clone();
        assert!(set_back.compare(reached(502, 1), Epoch(1)));
        set_back.resume(Epoch(1), Epoch(502));
        assert!(set_back.is_rolled_back(Epoch(1)), "what it signed in that epoch is forgotten");
        assert!(!counter.open(Epoch(502)) && counter.forced.is_none() && counter.outlives.is_none());
        assert!(counter.compare(reached(502, 6), Epoch(502)));
    }

    #[test]
    fn a_member_rolled_back_to_an_earlier_epoch_stays_shut_whatever_its_operator_says() {
        let mut counter = OwnCounter { count: 5, ..OwnCounter::default() };
        assert!(counter.compare(reached(2, 9), Epoch(1)));
        for (reported, outlives) in [(2, 501), (502, 502), (503, 503)] {
            counter.compare(reached(reported, 9), Epoch(1));
            counter.resume(Epoch(1), Epoch(outlives));
            assert!(counter.is_rolled_back(Epoch(1)) && counter.outlives == Some(Epoch(outlives)));
        }
        assert!(counter.open(Epoch(504)) && !counter.is_rolled_back(Epoch(504)) && counter.outlives.is_none());
    }

    #[test]
    fn only_its_own_signature_makes_a_mark() {
        let identity = SigningIdentity::from_seed(&[1; 32]);
        let wallet = WalletId([2; 32]);
        let mark = SignedCounter::make(reached(3, 7), &wallet, &identity);
        let me = identity.member_id();
        assert!(mark.is_of(&wallet, &me));
        assert!(!SignedCounter { reached: reached(3, 8), ..mark.clone() }.is_of(&wallet, &me));
        assert!(!SignedCounter { reached: reached(4, 7), ..mark.clone() }.is_of(&wallet, &me));
        assert!(
            !SignedCounter { reached: CounterValue { run: 1, ..mark.reached }, ..mark.clone() }.is_of(&wallet, &me)
        );
        assert!(!mark.is_of(&WalletId([9; 32]), &me));
        assert!(!mark.is_of(&wallet, &MemberId([1; 32])));
        assert!(!SignedCounter { signature: Blob(vec![0; 63]), ..mark.clone() }.is_of(&wallet, &me));
        // A signed audit log head, which an operator may publish, is not a valid counter signature.
        let head = tss_wallet::audit::Head { entries: 7, hash: [0; 32] }.sign(&wallet, &identity);
        assert!(!SignedCounter { signature: Blob(head.to_vec()), ..mark }.is_of(&wallet, &me));
    }
}
