//! Answers, aborts, suspensions, freezes and policies.

use serde_json::json;
use tokio::time::sleep;

use super::{Run, mishaps};
use crate::model::consent::Policy;
use crate::model::listings::{text, txid_of};
use crate::model::{MEMBERS, Member};
use crate::world::INSTANT;

/// The requests that wait for each operator, ranked by their calls.
pub fn questions(run: &Run) -> Vec<(usize, (Member, String))> {
    let requests = &run.referee.model.consent.requests;
    let all =
        run.referee.shown.iter().flat_map(|shown| shown.questions.iter().map(|row| (shown.member, text(row, "id"))));
    all.map(|(member, id)| (requests[id].call, (member, id.to_owned()))).collect()
}

pub async fn answer(run: &mut Run, member: Member, id: &str, approves: bool) -> Option<()> {
    let method = if approves { "approvesigning" } else { "rejectsigning" };
    // The warning has shown the operator a rejection.
    while run.command(member, method, json!([id])).await?["asked_again"] == true {}
    let act = run.referee.act(member);
    run.referee.model.consent.answer(id, approves, act);
    Some(())
}

pub async fn answer_question(run: &mut Run, approves: bool) -> Option<()> {
    let (member, id) = run.draw.latest(questions(run))?;
    answer(run, member, &id, approves).await
}

/// Sometimes too late, when the request has ended.
pub async fn change_answer(run: &mut Run) -> Option<()> {
    let is_late = run.draw.chance(0.15);
    let requests = run.referee.model.consent.requests.iter().filter(|(_, request)| is_late || request.is_waiting());
    let answers =
        requests.flat_map(|(id, request)| request.answers.values().map(|old| (request.call, (id.clone(), *old))));
    let (id, old) = run.draw.latest(answers).filter(|(_, old)| run.world.is_up(old.given.on))?;
    if answer(run, old.given.on, &id, !old.approves).await.is_none() && !old.approves {
        // A late approval fails, but can still take the rejection back.
        run.referee.model.consent.requests.get_mut(&id)?.answers.remove(&old.given.on);
    }
    Some(())
}

pub async fn abort(run: &mut Run) -> Option<()> {
    let (consent, mut sessions) = (&run.referee.model.consent, Vec::new());
    for shown in &run.referee.shown {
        for row in &shown.sessions {
            let is_own = |call: &usize| consent.calls[*call].order.origin == shown.member;
            let by_id = consent.calls.iter().position(|call| call.session.as_deref() == row["id"].as_str());
            let waiting =
                consent.requests.values().filter(|request| request.is_waiting() && Some(request.txid) == txid_of(row));
            let call = waiting.map(|request| request.call).find(is_own).or(by_id);
            if let Some(call) = call.filter(|_| row["state"] == "under way") {
                let rank = consent.calls[call].first_logged.map_or(0, |_| call + 1);
                sessions.push((rank, (shown.member, row["id"].clone(), call)));
            }
        }
    }
    let (member, session, call) = run.draw.latest(sessions)?;
    run.command(member, "abortsigningsession", json!([session])).await?;
    let act = run.referee.act(member);
    run.referee.model.consent.calls[call].aborted.get_or_insert(act);
    Some(())
}

/// An operator suspends the origin of an open request, mostly after having answered it.
pub async fn suspend(run: &mut Run) -> Option<()> {
    let (consent, mut pairs) = (&run.referee.model.consent, Vec::new());
    for request in consent.requests.values().filter(|request| request.is_waiting()) {
        let origin = consent.calls[request.call].order.origin;
        for member in run.world.running().into_iter().filter(|member| *member != origin) {
            if consent.operators[member].suspended.is_empty()
                && (request.answers.contains_key(&member) || run.draw.chance(0.1))
            {
                pairs.push((request.call, (member, origin)));
            }
        }
    }
    let (member, suspect) = run.draw.latest(pairs)?;
    run.referee.note(format_args!("operator {member} suspects member {suspect}"));
    run.command(member, "suspendcosigner", json!([run.world.peer_id(suspect).to_string()])).await.unwrap();
    let act = run.referee.act(member);
    run.referee.model.consent.suspend(suspect, act);
    Some(())
}

pub async fn resume(run: &mut Run) -> Option<()> {
    let operators = &mut run.referee.model.consent.operators;
    let member =
        run.draw.any(run.world.running().into_iter().filter(|member| !operators[*member].suspended.is_empty()))?;
    let suspect = operators[member].suspended.pop_first()?;
    run.command(member, "resumecosigner", json!([run.world.peer_id(suspect).to_string()])).await.unwrap();
    Some(())
}

/// The call waits for the other members, but its own member stops at once.
pub async fn freeze(run: &mut Run) -> Option<()> {
    let member = run.any_member();
    run.referee.note(format_args!("operator {member}: freezewallet"));
    drop(run.world.begin(member, "guard", "freezewallet", json!(["suspected theft"])));
    sleep(INSTANT).await;
    let act = run.referee.act(member);
    run.referee.model.consent.freeze(act);
    Some(())
}

/// Most operators lift the freeze.
pub async fn unfreeze(run: &mut Run) -> Option<()> {
    run.referee.model.consent.operators.iter().find(|operator| operator.is_frozen)?;
    for member in run.world.running() {
        if run.draw.chance(0.8) {
            run.command(member, "unfreezewallet", json!([])).await.unwrap();
            run.referee.model.consent.unfreeze(member);
        }
    }
    Some(())
}

pub async fn set_policy(run: &mut Run, member: Member, policy: Policy) -> Option<()> {
    if !run.world.is_up(member) || run.referee.model.consent.operators[member].policy == policy {
        return None;
    }
    run.referee.note(format_args!("operator {member}: policy {policy:?}"));
    run.world.set_policy(member, policy).await;
    run.referee.model.consent.operators[member].policy = policy;
    Some(())
}

pub async fn loosen(run: &mut Run) -> Option<()> {
    let mut changed = None;
    for member in 0..MEMBERS {
        changed = changed.or(set_policy(run, member, Policy::Sign).await);
    }
    changed
}

pub async fn set_usual_policies(run: &mut Run) {
    for member in 0..MEMBERS {
        let policy = run.draw.usual_policy();
        set_policy(run, member, policy).await;
    }
}

/// Often undoes earlier steps before a new payment, so that one freeze or loosening does not decide the rest of a run.
pub async fn restore_routine(run: &mut Run) {
    if run.draw.chance(0.7) {
        set_usual_policies(run).await;
        unfreeze(run).await;
        resume(run).await;
        mishaps::set_office_open(run, false);
        run.watch(INSTANT).await;
    }
}
