//! What happens to the operators: time, blocks, mempool expiry, restarts and absences.

use std::time::Duration;

use bitcoin::Txid;
use keyless_cosigner::env::Chain;
use keyless_wallet::ChainView;
use tokio::time::sleep;

use super::Run;
use crate::model::consent::OFFICE_HOURS;
use crate::model::{DAY_S, MEMBERS, Member};
use crate::world::INSTANT;

pub fn jump_clock(run: &Run, seconds: u64) {
    run.referee.note(format_args!("the clock jumps by {seconds} s"));
    run.world.chains[0].jump_clock(Duration::from_secs(seconds));
}

pub fn set_office_open(run: &Run, is_open: bool) -> Option<()> {
    let now = run.referee.model.consent.clock % DAY_S;
    let then = if is_open { OFFICE_HOURS.start } else { OFFICE_HOURS.end };
    (OFFICE_HOURS.contains(&now) != is_open).then(|| jump_clock(run, (then + DAY_S - now) % DAY_S))
}

/// Empties most mempools.
pub fn expire_mempools(run: &mut Run) -> Option<()> {
    run.world.chains.iter().find(|chain| chain.mempool_len() > 0)?;
    let members: Vec<_> = (0..MEMBERS).filter(|_| run.draw.chance(0.85)).collect();
    run.referee.note(format_args!("the mempools of {members:?} expire"));
    members.iter().for_each(|member| run.world.chains[*member].expire_all());
    Some(())
}

/// A member refuses to spend the coins of a withdrawn transaction while its own mempool holds that.
pub fn expire_withdrawn(run: &Run) {
    for (txid, _) in
        run.referee.model.money.versions.iter().filter(|(_, version)| version.withdrawals().next().is_some())
    {
        run.world
            .chains
            .iter()
            .filter(|chain| chain.mempool_transaction(txid).is_some())
            .for_each(|chain| chain.expire(*txid));
    }
}

pub fn mine(run: &mut Run, txids: Vec<Txid>) {
    run.referee.note(format_args!("a block has {txids:.8?}"));
    let witness = run.any_member();
    let (witness, model) = (run.referee.act(witness), &mut run.referee.model);
    let mut block = Vec::new();
    for txid in &txids {
        model.money.reappeared(*txid, Some(witness), &model.knowledge);
        block.push(model.money.versions[txid].tx.as_ref().clone());
    }
    model.money.blocks.push(txids);
    model.money.last_block_at = witness.at;
    run.world.chains[0].mine_only(&block);
}

/// Mines a member's mempool, or any version that a miner may have kept.
pub fn mine_something(run: &mut Run) -> Option<()> {
    let txids: Vec<_> = if run.draw.chance(0.7) {
        let member = run.any_member();
        run.world.chains[member].mempool().iter().map(|entry| entry.transaction.compute_txid()).collect()
    } else {
        let money = &run.referee.model.money;
        let is_next = |txid: Txid| money.lineage(txid).iter().all(|link| money.is_confirmed(*link) != (*link == txid));
        let kept = money
            .versions
            .iter()
            .filter(|(txid, version)| version.is_sent && is_next(**txid) && !money.is_dead(**txid));
        vec![*run.draw.any(kept)?.0]
    };
    (!txids.is_empty()).then(|| mine(run, txids))
}

/// Replaces the last block that has transactions, and all after it, with empty ones.
pub fn reorganize(run: &mut Run) -> Option<()> {
    let blocks = &mut run.referee.model.money.blocks;
    let depth = blocks.iter().rev().position(|block| !block.is_empty())? + 1;
    blocks.truncate(blocks.len() - depth);
    let returns_to_mempool = run.draw.chance(0.4);
    run.referee.note(format_args!("{depth} blocks are disconnected; back to the mempools: {returns_to_mempool}"));
    (0..depth).for_each(|_| run.world.chains[0].disconnect_tip(returns_to_mempool));
    (0..=depth).for_each(|_| mine(run, Vec::new()));
    Some(())
}

async fn cut_off(run: &mut Run, member: Member) {
    run.referee.note(format_args!("member {member} is cut off"));
    run.world.set_cut_off(member, true);
    sleep(INSTANT).await;
    run.referee.read(&run.world).await;
}

/// Stops a member that is cut off, and whose audit log has been read.
async fn halt(run: &mut Run, member: Member) {
    let crashes = run.draw.chance(0.5);
    run.referee.note(format_args!("member {member} {}", if crashes { "crashes" } else { "stops" }));
    run.referee.hang_up(member);
    run.world.halt(member, crashes).await;
    if crashes {
        run.referee.model.knowledge.crashed(member);
    }
    if run.draw.chance(0.5) {
        run.referee.note(format_args!("member {member} loses its mempool"));
        run.world.chains[member].expire_all();
    }
    run.referee.read(&run.world).await;
}

async fn reconnect(run: &mut Run, member: Member) {
    run.referee.note(format_args!("member {member} is back"));
    run.referee.expect(&run.world, member);
    run.world.set_cut_off(member, false);
    run.world.boot(member).await;
}

/// A member that was cut off stays so.
pub async fn restart(run: &mut Run) -> Option<()> {
    let member = run.draw.any(run.world.running())?;
    let was_present = run.world.is_present(member);
    cut_off(run, member).await;
    halt(run, member).await;
    if was_present {
        reconnect(run, member).await
    } else {
        run.world.boot(member).await
    }
    Some(())
}

/// At most one member is away.
pub async fn leave(run: &mut Run) -> Option<()> {
    let member = (0..MEMBERS).all(|member| run.world.is_present(member)).then(|| run.any_member())?;
    cut_off(run, member).await;
    if run.draw.chance(0.6) {
        halt(run, member).await;
    }
    Some(())
}

pub async fn come_back(run: &mut Run) -> Option<()> {
    let member = (0..MEMBERS).find(|member| !run.world.is_present(*member))?;
    reconnect(run, member).await;
    Some(())
}
