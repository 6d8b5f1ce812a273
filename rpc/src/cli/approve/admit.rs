//! `-approve <setup code>`: admits a new machine as the replacement of a lost member, or as a further member.

use keyless_api::approvals::Request;
use keyless_api::members::SetupCode;

use super::{Answer, answer, locked_wallets};
use crate::cli::members::{Members, with_fingerprint};
use crate::cli::node::{Node, POLL, decode};
use crate::cli::terminal::{StatusLine, choose, say};
use crate::cli::{CliError, passphrase};
use crate::json::Value;
use crate::recovery_line::Recovery;

/// Lets the machine connect, waits for the request that makes it a member, and asks about that. Returns whether the
/// node took the answer.
pub fn run(node: &Node<'_>, code: &str) -> Result<bool, CliError> {
    let newcomer: SetupCode = decode("decodesetupcode", &node.call("decodesetupcode", Value::arr([code]))?)?;
    let peer_id = newcomer.peerid.as_str();
    let members = Members::load(node)?;
    let recovery = recovery(node, &members, &newcomer)?;
    for wallet in locked_wallets(node)? {
        passphrase::unlock(&wallet)?;
    }
    // A machine that replaces a lost one may have that member's name.
    node.call("addcosigner", vec![code.into(), Value::from(true)].into())?;
    let machine = with_fingerprint(newcomer.name.as_deref(), peer_id, &newcomer.fingerprint);
    say(&format!("The new machine is {machine}. It may now connect."));
    say("Send this line to its operator, to paste into -setup:");
    let own_code = &members.own.setupcode;
    let line = recovery.as_ref().map_or_else(|| own_code.to_owned(), |recovery| recovery.line(own_code));
    for line in ["", &format!("  {line}"), "", &format!("You are {}.", members.full(&members.own.peerid))] {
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
fn recovery(node: &Node<'_>, members: &Members, newcomer: &SetupCode) -> Result<Option<Recovery>, CliError> {
    let name = newcomer.name.as_deref().map(str::to_lowercase);
    let (mut offline, mut namesakes) = (Vec::new(), Vec::new());
    for (wallet, quorum) in node.quorum_wallets()? {
        if node.wallet.is_some() && node.wallet != wallet.wallet {
            continue;
        }
        if quorum.members.iter().any(|member| member.peerid == newcomer.peerid) {
            continue;
        }
        // A stolen machine may still be online, but then it is suspended.
        for member in quorum.members.iter().filter(|member| !member.online || member.suspended) {
            let recovery = Recovery {
                wallet: quorum.wallet.clone(),
                fingerprint: quorum.fingerprint.clone(),
                lost: member.peerid.clone(),
            };
            let entry = (format!("{} in wallet \"{}\"", members.short(&recovery.lost), recovery.wallet), recovery);
            let is_namesake = name.is_some() && member.name.as_deref().map(str::to_lowercase) == name;
            if is_namesake { &mut namesakes } else { &mut offline }.push(entry);
        }
    }
    let mut places = if namesakes.is_empty() { offline } else { namesakes };
    if places.len() < 2 {
        return Ok(places.pop().map(|(_, recovery)| recovery));
    }
    Ok(Some(choose("Whose place does the new machine take?", &places)?.clone()))
}

fn wait_for_request(node: &Node<'_>, peer_id: &str) -> Result<Request, CliError> {
    let concerns =
        |request: &Request| request.coordinator == peer_id || request.joins.iter().flatten().any(|id| id == peer_id);
    let mut status = StatusLine::default();
    status.show("Waiting for the request that adds the new machine. Ctrl-C stops waiting.");
    loop {
        if let Some(request) = node.approvals()?.into_iter().find(concerns) {
            return Ok(request);
        }
        std::thread::sleep(POLL);
    }
}
