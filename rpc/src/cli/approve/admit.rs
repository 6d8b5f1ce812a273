//! `-approve <setup code>`: admits a new machine as the replacement of a lost member, or as a further member.

use super::{Answer, answer, locked_wallets};
use crate::cli::members::{Members, with_fingerprint};
use crate::cli::node::{Node, POLL, is_set, items, text};
use crate::cli::terminal::{StatusLine, choose, say};
use crate::cli::{CliError, passphrase};
use crate::json::Value;
use crate::recovery_line::Recovery;

/// Lets the machine connect, waits for the request that makes it a member, and asks about that. Returns whether the
/// node took the answer.
pub fn run(node: &Node<'_>, code: &str) -> Result<bool, CliError> {
    let newcomer = node.call("decodesetupcode", Value::arr([code]))?;
    let peer_id = text(&newcomer, "peerid");
    let members = Members::load(node)?;
    let recovery = recovery(node, &members, &newcomer)?;
    for wallet in locked_wallets(node)? {
        passphrase::unlock(&wallet)?;
    }
    // A machine that replaces a lost one may have that member's name.
    node.call("addcosigner", vec![code.into(), Value::from(true)].into())?;
    say(&format!("The new machine is {}. It may now connect.", with_fingerprint(&newcomer)));
    say("Send this line to its operator, to paste into -setup:");
    let own_code = text(&members.own, "setupcode");
    let line = recovery.as_ref().map_or_else(|| own_code.to_owned(), |recovery| recovery.line(own_code));
    for line in ["", &format!("  {line}"), "", &format!("You are {}.", with_fingerprint(&members.own))] {
        say(line);
    }
    if let Some(recovery) = &recovery {
        say(&format!("Wallet \"{}\" has the fingerprint {}.", recovery.wallet, recovery.fingerprint));
    }
    say("Compare the fingerprints in person or by voice.");

    let answer = answer(node, &wait_for_request(node, peer_id)?)?;
    match answer {
        Answer::Rejected if members.other(peer_id).is_none() => {
            node.submit("removecosigner", Value::arr([peer_id]))?;
        }
        Answer::Approved => {
            say("The change goes on by itself once the other operators have approved. It outdates all backups.");
            say(&format!("Afterwards, make a new backup with: {}", node.command("-setup")));
        }
        _ => {}
    }
    Ok(answer != Answer::Failed)
}

/// The place that the newcomer can take: that of an offline member, preferably one of the same name.
fn recovery(node: &Node<'_>, members: &Members, newcomer: &Value) -> Result<Option<Recovery>, CliError> {
    let name_of = |member: &Value| member.member("name").as_str().map(str::to_lowercase);
    let (mut offline, mut namesakes) = (Vec::new(), Vec::new());
    for (wallet, quorum) in node.quorum_wallets()? {
        if node.wallet.is_some() && node.wallet != wallet.wallet {
            continue;
        }
        let roster = items(quorum.member("members"));
        if roster.iter().any(|member| text(member, "peerid") == text(newcomer, "peerid")) {
            continue;
        }
        // A stolen machine may still be online, but then it is suspended.
        for member in roster.iter().filter(|member| !is_set(member, "online") || is_set(member, "suspended")) {
            let recovery = Recovery {
                wallet: text(&quorum, "wallet").to_owned(),
                fingerprint: text(&quorum, "fingerprint").to_owned(),
                lost: text(member, "peerid").to_owned(),
            };
            let entry = (format!("{} in wallet \"{}\"", members.short(&recovery.lost), recovery.wallet), recovery);
            let is_namesake = name_of(member).is_some() && name_of(member) == name_of(newcomer);
            if is_namesake { &mut namesakes } else { &mut offline }.push(entry);
        }
    }
    let mut places = if namesakes.is_empty() { offline } else { namesakes };
    if places.len() < 2 {
        return Ok(places.pop().map(|(_, recovery)| recovery));
    }
    Ok(Some(choose("Whose place does the new machine take?", &places)?.clone()))
}

fn wait_for_request(node: &Node<'_>, peer_id: &str) -> Result<Value, CliError> {
    let concerns = |request: &Value| {
        text(request, "coordinator") == peer_id
            || items(request.member("joins")).iter().any(|id| id.val_str() == peer_id)
    };
    let mut status = StatusLine::default();
    status.show("Waiting for the request that adds the new machine. Ctrl-C stops waiting.");
    loop {
        if let Some(request) = node.approvals()?.into_iter().find(concerns) {
            return Ok(request);
        }
        std::thread::sleep(POLL);
    }
}
