//! Who is behind, and which command the operator should run next.

use super::view::View;
use crate::cli::format::{count, shell_word};
use crate::cli::node::{is_set, items, text};
use crate::cli::passphrase::UNTIL_RESTART_SECS;
use crate::json::Value;

/// Says whether this member or the others lag, in blocks and in epochs.
pub fn who_is_behind(view: &View<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    let online = || view.others().filter(|member| is_set(member, "online"));
    let blocks = |member: &Value| member.member("blocks").as_i64();
    match online().max_by_key(|member| blocks(member)).filter(|best| blocks(best) > Some(view.height)) {
        Some(best) => {
            let lag = count(blocks(best).unwrap_or(0) - view.height, "block");
            lines.push(format!("This member is behind: {} has {lag} more", view.name(best)));
        }
        None => lines.extend(online().filter_map(|member| {
            let lag = blocks(member).map(|blocks| view.height - blocks).filter(|lag| *lag > 0)?;
            Some(format!("{} is {} behind this member", view.name(member), count(lag, "block")))
        })),
    }
    if is_set(view.quorum, "behind") {
        lines.push("This member is behind: its share is out of date, and the others must deal it a new one".to_owned());
    } else {
        let stale = view.others().filter(|member| has_stale_share(view, member));
        lines.extend(stale.map(|member| format!("{} is behind: it has no share of this epoch", view.name(member))));
    }
    lines
}

fn has_stale_share(view: &View<'_>, member: &Value) -> bool {
    let epoch = member.member("epoch").as_i64();
    member.member("share").as_bool() == Some(false) || (epoch.is_some() && epoch < view.quorum.member("epoch").as_i64())
}

/// The next steps, most urgent first. `command` completes a command line for this node and wallet.
pub fn next_steps(view: &View<'_>, command: &dyn Fn(&str) -> String) -> Vec<String> {
    let mut steps = Vec::new();
    let mut step = |purpose: &str, words: &str| steps.push(format!("  {purpose}: {}", command(words)));
    let is_behind = is_set(view.quorum, "behind");
    if view.locked {
        step("Unlock this share", &format!("-stdinwalletpassphrase walletpassphrase {UNTIL_RESTART_SECS}"));
    }
    if view.approvals > 0 {
        step(&format!("Answer {}", count(view.approvals, "request")), "-approve");
    }
    if is_behind {
        step("Get a new share", &format!("repairshare {}", shell_word(text(view.quorum, "wallet"))));
    }
    if view.sync.is_some() {
        step("Follow the sync", "-progress");
    }
    if !is_behind && view.checklist.is_some_and(|checklist| !checklist.is_done()) {
        step("Finish the checklist", "-setup");
    }
    let is_former_member = |peer: &&Value| {
        !is_set(peer, "online")
            && items(peer.member("wallets")).is_empty()
            && view.quorum.member("epoch").as_i64() > Some(0)
    };
    for peer in view.members.others.iter().filter(is_former_member) {
        let id = text(peer, "peerid");
        step(&format!("Forget {}, which is in no wallet", view.members.short(id)), &format!("removecosigner {id}"));
    }
    for member in view.others().filter(|_| !is_behind) {
        let name = view.name(member);
        if !is_set(member, "online") {
            steps.push(format!("  Start {name}. If its disk is lost, run -setup on a new machine"));
        } else if has_stale_share(view, member) {
            steps.push(format!("  Have {name} run -setup, and approve its repair here: {}", command("-approve")));
        }
    }
    steps
}
