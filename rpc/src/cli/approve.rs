//! `-approve`: shows each pending request and records the operator's answer.

mod describe;

use super::format::now;
use super::members::{Members, with_fingerprint};
use super::node::{Node, POLL, is_locked, items, text};
use super::terminal::{StatusLine, confirm_or_skip, say};
use super::{CliError, Outcome, passphrase};
use crate::json::Value;

const SETUP_CODE_PREFIX: &str = "keyless";

pub fn run(node: &Node<'_>, words: &[String]) -> Result<Outcome, CliError> {
    let node = node.for_wallet(node.options.wallet().as_deref());
    if node.wallet.is_some() {
        node.get("getwalletinfo")?;
    }
    let recorded = match words {
        [] => answer_all(&node)?,
        [word] if word.trim().to_lowercase().starts_with(SETUP_CODE_PREFIX) => admit(&node, word)?,
        [prefix] => answer(&node, &find(&node, prefix)?)? != Answer::Failed,
        _ => return Err(CliError::other("-approve takes at most one argument: a request's ID or a setup code")),
    };
    Ok(Outcome { text: String::new(), code: u8::from(!recorded) })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Approved,
    Rejected,
    Postponed,
    /// The node did not take the answer, for example because the request was withdrawn.
    Failed,
}

/// Shows one row of `listpendingapprovals`, asks, and passes the answer to the node.
pub fn answer(node: &Node<'_>, request: &Value) -> Result<Answer, CliError> {
    say("");
    describe::lines(request, &Members::load(node)?, now()).iter().for_each(|line| say(line));
    let (method, answer, report) = match confirm_or_skip("Approve?")? {
        Some(true) => ("approvesigning", Answer::Approved, "Approved."),
        Some(false) => ("rejectsigning", Answer::Rejected, "Rejected."),
        None => return Ok(Answer::Postponed),
    };
    if node.submit(method, Value::arr([text(request, "id")]))?.is_none() {
        return Ok(Answer::Failed);
    }
    say(report);
    Ok(answer)
}

/// Goes through the requests that are pending now. Returns whether the node took every answer.
fn answer_all(node: &Node<'_>) -> Result<bool, CliError> {
    let mut requests = node.approvals()?;
    requests.sort_by_key(|request| request.member("asked").as_i64());
    if requests.is_empty() {
        say("No request is waiting for approval.");
        for wallet in locked_wallets(node)? {
            let name = wallet.wallet.unwrap_or_default();
            say(&format!("The share of wallet \"{name}\" is locked, so it gets no requests. To unlock it:"));
            say(&format!("  {}", node.command("-setup")));
        }
    }
    let mut recorded = true;
    for request in &requests {
        // An earlier answer, here or on another member, may have settled it.
        if node.approvals()?.iter().any(|pending| text(pending, "id") == text(request, "id")) {
            recorded &= answer(node, request)? != Answer::Failed;
        }
    }
    Ok(recorded)
}

fn find(node: &Node<'_>, prefix: &str) -> Result<Value, CliError> {
    let mut found = node.approvals()?;
    found.retain(|request| text(request, "id").starts_with(&prefix.to_lowercase()));
    found.dedup_by(|a, b| text(a, "id") == text(b, "id"));
    let problem = match found.as_slice() {
        [request] => return Ok(request.clone()),
        [] => "No pending request has an ID that starts",
        _ => "Several pending requests have an ID that starts",
    };
    Err(CliError::other(format!(
        "{problem} with \"{prefix}\". To go through all of them: {}",
        node.command("-approve")
    )))
}

fn locked_wallets<'a>(node: &Node<'a>) -> Result<Vec<Node<'a>>, CliError> {
    let mut locked = Vec::new();
    for (wallet, _) in node.quorum_wallets()? {
        if (node.wallet.is_none() || node.wallet == wallet.wallet) && is_locked(&wallet.get("getwalletinfo")?) {
            locked.push(wallet);
        }
    }
    Ok(locked)
}

/// Lets the node with this setup code connect, waits for the request that makes it a member, and asks about that.
fn admit(node: &Node<'_>, code: &str) -> Result<bool, CliError> {
    let newcomer = node.call("decodesetupcode", Value::arr([code]))?;
    let peer_id = text(&newcomer, "peerid");
    let members = Members::load(node)?;
    for wallet in locked_wallets(node)? {
        passphrase::unlock(&wallet)?;
    }
    // A machine that replaces a lost one may have that member's name.
    node.call("addcosigner", vec![code.into(), Value::from(true)].into())?;
    say(&format!("The new machine is {}. It may now connect.", with_fingerprint(&newcomer)));
    say(&format!("This member is {}. Give its setup code to the new machine:", with_fingerprint(&members.own)));
    say("");
    say(&format!("  {}", text(&members.own, "setupcode")));
    say("");
    let request = wait_for_request(node, peer_id)?;
    let answer = answer(node, &request)?;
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
