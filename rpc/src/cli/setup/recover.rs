//! Getting a new share from the other members, after a lost disk or a missed change of shares.

use super::member_wallets;
use crate::cli::members::Members;
use crate::cli::node::{Node, POLL, is_set, items, say_warnings, text};
use crate::cli::terminal::{StatusLine, ask, choose, confirm, heading, say};
use crate::cli::{CliError, approve, progress};
use crate::json::Value;

/// Finds the wallet on the other members and has them deal this node a share. Returns the wallet's name.
pub fn repair(node: &Node<'_>) -> Result<String, CliError> {
    heading("Recover the share");
    loop {
        let wallet = choose_wallet(node)?;
        let (name, fingerprint) = (text(&wallet, "wallet"), text(&wallet, "fingerprint"));
        say(&format!("Wallet \"{name}\" has the fingerprint {fingerprint}. The other operators see it in -quorum."));
        if !confirm("Do they see the same wallet fingerprint?")? {
            return Err(CliError::other("No share was requested. Check the setup codes with the other operators."));
        }
        let params = vec![name.into(), lost_member(node, &wallet)?, fingerprint.into()];
        if request_share(node, name, params.into())? {
            return wait_for_wallet(node, name);
        }
        ask("Press Enter to try again")?;
    }
}

/// Follows a repair that an earlier run requested, if there is one.
pub fn resume(node: &Node<'_>) -> Result<Option<String>, CliError> {
    let Some(change) = node.sessions()?.into_iter().find(is_waiting_change) else { return Ok(None) };
    let name = text(&change, "wallet");
    if node.options.wallet().is_some_and(|wanted| wanted != name) {
        return Ok(None);
    }
    heading("Recover the share");
    if follow(node, &change)? { wait_for_wallet(node, name).map(Some) } else { Ok(None) }
}

/// Replaces the stale share of a loaded wallet.
pub fn catch_up(wallet: &Node<'_>) -> Result<(), CliError> {
    heading("Catch up with the other members");
    say("This member's share is out of date, so the others must deal it a new one.");
    let name = wallet.wallet.clone().unwrap_or_default();
    while is_set(&wallet.get("getquoruminfo")?, "behind")
        && !request_share(&wallet.for_wallet(None), &name, Value::arr([&name]))?
    {
        ask("Press Enter to try again")?;
    }
    Ok(())
}

fn is_waiting_change(session: &Value) -> bool {
    text(session, "kind") == "change" && text(session, "state") == "under way"
}

/// Waits until enough co-signers to deal a share report a wallet, and lets the operator choose among several.
fn choose_wallet(node: &Node<'_>) -> Result<Value, CliError> {
    let mut status = StatusLine::default();
    loop {
        let mut wallets = items(&node.get("listremotewallets")?).to_vec();
        wallets.retain(|wallet| node.options.wallet().is_none_or(|wanted| wanted == text(wallet, "wallet")));
        let members = Members::load(node)?;
        // A member that is not connected would be left out, and would need a repair of its own.
        let absent = members.others.iter().find(|peer| !is_set(peer, "online"));
        let reported = |wallet: &Value| i64::try_from(items(wallet.member("reported_by")).len()).ok();
        let is_complete = |wallet: &Value| reported(wallet) >= wallet.member("threshold").as_i64();
        if !wallets.iter().any(is_complete) {
            status.show(&match (absent, wallets.first()) {
                (Some(peer), _) => format!("Waiting for {} to connect.", members.short(text(peer, "peerid"))),
                (None, Some(wallet)) => {
                    let needed = text(wallet, "threshold");
                    return Err(CliError::other(format!(
                        "A repair needs at least {needed} other members. Run this command again and add their setup codes."
                    )));
                }
                (None, None) => "Waiting for the other members to report a wallet that this node lacks.".to_owned(),
            });
            std::thread::sleep(POLL);
            continue;
        }
        status.clear();
        wallets.retain(is_complete);
        let entries: Vec<(&str, &Value)> = wallets.iter().map(|wallet| (text(wallet, "wallet"), wallet)).collect();
        return Ok(match entries.as_slice() {
            [(_, only)] => (*only).clone(),
            _ => (*choose("Which wallet?", &entries)?).clone(),
        });
    }
}

/// The peer ID of the member that this node replaces, or null if it still has that member's identity.
fn lost_member(node: &Node<'_>, wallet: &Value) -> Result<Value, CliError> {
    let roster = items(wallet.member("members"));
    if roster.iter().any(|member| is_set(member, "self")) {
        return Ok(Value::Null);
    }
    let members = Members::load(node)?;
    let absent = roster.iter().filter(|member| !is_set(member, "online")).map(|member| text(member, "peerid"));
    let entries: Vec<(String, &str)> = absent.map(|id| (members.full(id), id)).collect();
    match entries.as_slice() {
        [] => Err(CliError::other(
            "Every member of this wallet is connected, so none is lost. To add a member, choose 2.",
        )),
        [(_, only)] => Ok((*only).into()),
        _ => {
            say("These members are not connected. The others see their peer IDs in getquoruminfo.");
            Ok((*choose("Which one does this machine replace?", &entries)?).into())
        }
    }
}

/// Calls `repairshare` and waits for the approvals that it needs. Returns whether the share has arrived.
fn request_share(node: &Node<'_>, name: &str, params: Value) -> Result<bool, CliError> {
    let refusal = match progress::beside(node, "repairshare", || node.attempt("repairshare", params))? {
        Ok(result) => {
            say_warnings(&result);
            return Ok(true);
        }
        Err(refusal) => refusal,
    };
    let sessions = node.sessions()?;
    match sessions.iter().find(|session| is_waiting_change(session) && text(session, "wallet") == name) {
        Some(change) => follow(node, change),
        None => {
            say(&format!("Error: {}", refusal.message()));
            Ok(false)
        }
    }
}

/// Waits for the end of a change that needs approvals. Returns whether it succeeded.
fn follow(node: &Node<'_>, change: &Value) -> Result<bool, CliError> {
    say("The other operators must approve, with -approve. The repair then goes on, even if you stop this command.");
    let mut status = StatusLine::default();
    let mut asked: Vec<String> = Vec::new();
    loop {
        let sessions = node.sessions()?;
        let session = sessions.iter().find(|session| text(session, "id") == text(change, "id"));
        let session = session.ok_or_else(|| CliError::other("The node restarted. Run this command again."))?;
        if !is_waiting_change(session) {
            status.clear();
            say_warnings(session);
            let error = session.member("error").as_str();
            error.into_iter().for_each(|error| say(&format!("The repair failed: {error}")));
            return Ok(error.is_none());
        }
        // A member that was rolled back must approve its own repair.
        for request in node.approvals()? {
            if matches!(text(&request, "kind"), "repair" | "takeshare")
                && !asked.iter().any(|id| id == text(&request, "id"))
            {
                status.clear();
                approve::answer(node, &request)?;
                asked.push(text(&request, "id").to_owned());
            }
        }
        status.show(&progress::newest_session(node)?.unwrap_or_default());
        std::thread::sleep(POLL);
    }
}

fn wait_for_wallet(node: &Node<'_>, name: &str) -> Result<String, CliError> {
    say("This member has a new share. The other members' backups are now outdated.");
    let mut status = StatusLine::default();
    while !member_wallets(node)?.iter().any(|loaded| loaded == name) {
        status.show("Scanning the chain for the wallet's transactions. debug.log has the details.");
        std::thread::sleep(POLL);
    }
    Ok(name.to_owned())
}
