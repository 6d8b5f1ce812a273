//! Takes the drawn steps on the real members, and tells the model what the operators meant by them.
//!
//! A step returns `None` if there is nothing to take it on.

mod controls;
mod mishaps;
mod payments;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keyless_sim::links::{self, Link};
use keyless_sim::seeds::Trace;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tss_wallet::wallet::keychain::AddressType;

use crate::draw::{Draw, INTERRUPTIONS, Step};
use crate::model::consent::Route;
use crate::model::knowledge::HEARING;
use crate::model::{DAY_S, MEMBERS, Member, Payment, require};
use crate::referee::{Event, Referee};
use crate::world::{INSTANT, LATENCY, World};

const STEPS_PER_RUN: usize = 24;
/// The rounds of approvals, one `HEARING` each, in which all calls must end once nothing is in their way.
const FINAL_ROUNDS: usize = 40;

struct Run {
    world: World,
    referee: Referee,
    draw: Draw,
    /// The PSBT with which each payment was first asked for, if it had one.
    psbts: BTreeMap<Payment, Value>,
}

impl Run {
    fn any_member(&mut self) -> Member {
        let all = self.world.running().into_iter().map(|member| (usize::from(self.world.is_present(member)), member));
        self.draw.latest(all).unwrap()
    }

    /// An operator's call. `None` if the member refuses it.
    async fn command(&self, member: Member, method: &'static str, params: Value) -> Option<Value> {
        let line = format!("operator {member}: {method} {:.70}", params.to_string());
        let reply = self.world.call(member, method, params).await;
        self.referee.note(format_args!("{line} {}", reply.as_ref().err().map_or("", |error| &error.message)));
        reply.ok()
    }

    async fn watch(&mut self, time: Duration) {
        self.referee.watch(&self.world, time).await;
    }
}

async fn take(run: &mut Run, step: Step) -> Option<()> {
    match step {
        Step::Pay => {
            controls::restore_routine(run).await;
            let route = run.draw.route();
            payments::pay(run, route).await
        }
        Step::PayFromChange => payments::pay_from_change(run).await,
        Step::Retry => payments::retry(run).await,
        Step::SendAgain => payments::send_again(run).await,
        Step::Bump => payments::replace(run, "bumpfee"),
        Step::Cancel => payments::replace(run, "cancelpayment"),
        Step::DraftBump => payments::draft_bump(run).await,
        Step::Abandon => payments::abandon(run).await,
        Step::SendByHand => payments::send_by_hand(run),
        Step::Approve | Step::Reject => controls::answer_question(run, step == Step::Approve).await,
        Step::ChangeAnswer => controls::change_answer(run).await,
        Step::Abort => controls::abort(run).await,
        Step::Suspend => controls::suspend(run).await,
        Step::Resume => controls::resume(run).await,
        Step::Freeze => controls::freeze(run).await,
        Step::Unfreeze => controls::unfreeze(run).await,
        Step::SetPolicy => {
            let (member, policy) = (run.any_member(), run.draw.policy());
            controls::set_policy(run, member, policy).await
        }
        Step::Loosen => controls::loosen(run).await,
        Step::OpenOffice => mishaps::set_office_open(run, true),
        Step::JumpClock => {
            run.draw.any([1_000, DAY_S + 1_000, 2 * DAY_S]).map(|seconds| mishaps::jump_clock(run, seconds))
        }
        Step::ExpireMempools => mishaps::expire_mempools(run),
        Step::Mine => mishaps::mine_something(run),
        Step::MineEmpty => {
            mishaps::mine(run, Vec::new());
            Some(())
        }
        Step::Reorganize => mishaps::reorganize(run),
        Step::Restart => mishaps::restart(run).await,
        Step::Leave => mishaps::leave(run).await,
        Step::Return => mishaps::come_back(run).await,
    }
}

/// Takes a step between a member's decision to sign and the last partial signature.
async fn interrupt(run: &mut Run) -> Option<()> {
    run.referee.await_signing(&run.world).await.then_some(())?;
    let rounds = if run.world.coin_type == AddressType::Bech32m { 0 } else { run.draw.any(0..3)? };
    run.watch(INSTANT + rounds * LATENCY).await;
    let step = run.draw.any(INTERRUPTIONS)?;
    take(run, step).await?;
    run.referee.count(Event::Interruption);
    Some(())
}

/// Removes every obstacle, so that only a withdrawal keeps a payment from being made. A wallet that signs nothing fails here.
async fn finish(run: &mut Run) {
    mishaps::come_back(run).await;
    mishaps::expire_withdrawn(run);
    while controls::resume(run).await.is_some() {}
    run.watch(2 * HEARING).await;
    controls::loosen(run).await;
    settle(run).await;
    let payment = run.referee.model.consent.calls.len();
    payments::pay(run, Route::Direct).await;
    settle(run).await;
    let mut versions = run.referee.model.money.versions.values();
    let is_paid = versions.any(|version| version.order.payment == payment && version.is_sent);
    run.referee.check(require(is_paid, "the last payment is not made, although nothing is in its way"));

    // Every wallet gets an occasion to broadcast what it still holds.
    run.world.chains.iter().for_each(|chain| chain.expire_all());
    mishaps::mine(run, Vec::new());
    run.watch(INSTANT).await;
    mishaps::jump_clock(run, 2 * DAY_S);
    run.watch(3 * HEARING).await;
    mishaps::mine_something(run);
    run.watch(3 * HEARING).await;
}

async fn settle(run: &mut Run) {
    for _ in 0..FINAL_ROUNDS {
        for member in 0..MEMBERS {
            run.world.call(member, "unfreezewallet", json!([])).await.unwrap();
            run.referee.model.consent.unfreeze(member);
        }
        run.watch(HEARING).await;
        if run.referee.is_idle() || run.referee.has_failed() {
            return;
        }
        for (_, (member, id)) in controls::questions(run) {
            controls::answer(run, member, &id, true).await;
        }
    }
    run.referee.check(Err("a payment still waits, although every question is answered".to_owned()));
}

pub async fn run(seed: u64, trace: Arc<Mutex<Trace<Event>>>) {
    let mut draw = Draw::new(seed);
    links::set_all(Link { latency: LATENCY, bytes_per_second: None });
    let world = World::start(if draw.chance(0.3) { AddressType::Bech32 } else { AddressType::Bech32m }).await;
    let mut run = Run { world, referee: Referee::new(trace), draw, psbts: BTreeMap::new() };
    run.watch(HEARING).await;
    controls::set_usual_policies(&mut run).await;
    let (mut last, mut step, mut taken) = (Step::Pay, Step::Pay, 0);
    while taken < STEPS_PER_RUN && !run.referee.has_failed() {
        if take(&mut run, step).await.is_some() {
            run.referee.count(Event::Took(step));
            if matches!(step, Step::Approve | Step::Pay) && run.draw.chance(if step == Step::Pay { 0.15 } else { 0.5 })
            {
                interrupt(&mut run).await;
            }
            let pause = run.draw.pause(step);
            run.watch(pause).await;
            (last, taken) = (step, taken + 1);
        }
        step = run.draw.step(last);
    }
    if !run.referee.has_failed() {
        finish(&mut run).await;
    }
    run.world.stop().await;
}
