//! Replacing a member with a new machine: `replacemember` on each member that stays, then `recovershare` on the new one.
//!
//! Each takes a fingerprint that its operator has heard from the other side, so a forged code or line is refused.

use std::time::Duration;

use keyless_api::shares::{Admission, Recovered};
use tokio::time::{Instant, sleep};

use super::backend::{Result, Wallets};
use super::lifecycle::repaired;
use super::select;
use crate::args::{self, Args};
use crate::backend::Ctx;
use crate::declaration::prelude::*;
use crate::error::RpcError;
use crate::json::Value;
use crate::recovery_line::Recovery;

/// How long the members of the lines get to connect. A repair leaves out those that do not, or says that it needs them.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const CONNECT_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) const METHODS: &[Declaration] = &[
    own("replacemember", Administrator, Quick, answer!(replacemember))
        .about(&[
            "Suspends a member, and approves that a new machine takes its place.",
            "Call this on every member that stays. It adds the new machine as a co-signer, suspends the member that \
             leaves, and approves the replacement in advance. Give each resulting line to the new machine's operator, \
             for recovershare. The call may be repeated.",
            "The approval lasts a day, or until the shares change. To take it back, use rejectsigning with its ID, \
             and resumecosigner.",
        ])
        .params(params![
            req("member", Kind::Str, "The peer ID or name of the member that leaves.").text(),
            req("code", Kind::Str, "The new machine's setup code. Its name may be that of the member that leaves.")
                .text(),
            req(
                "fingerprint",
                Kind::Str,
                "The new machine's fingerprint, as its operator reads it out in person or by voice."
            )
            .text(),
        ])
        .examples(&[r#"["carol","<code>","<fingerprint>"]"#]),
    own("recovershare", Administrator, Waits, answer!(recovershare))
        .about(&[
            "Takes the place of a member that the others have replaced with this node.",
            "Call this on the new machine, after setupcosigner. It adds the members of the lines as co-signers, waits \
             for them to connect, and then acts as repairshare.",
        ])
        .params(params![
            req("lines", Kind::Arr, "The line from replacemember of each member that stays.")
                .oneline("[\"line\",...]")
                .contents(STRINGS),
            req("fingerprint", Kind::Str, "The wallet's fingerprint, as one of their operators reads it out.").text(),
        ])
        .examples(&[r#"[["<line1>","<line2>"],"<fingerprint>"]"#]),
];

/// Letter case, spaces and hyphens do not matter.
fn is_same_fingerprint(one: &str, other: &str) -> bool {
    let digits = |text: &str| text.to_lowercase().replace(|c: char| c.is_whitespace() || c == '-', "");
    digits(one) == digits(other)
}

async fn replacemember(ctx: Ctx, args: Args) -> Result<Admission> {
    let (wallets, wallet) = (ctx.wallets()?, select::wallet(&ctx)?);
    let (lost, code) = (select::member(&ctx, args.str(0)?)?, args.str(1)?);
    let newcomer = wallets.decode_setup_code(code)?;
    // The error does not show the code's fingerprint, which would invite copying it.
    if !is_same_fingerprint(args.str(2)?, &newcomer.label.fingerprint) {
        return Err(RpcError::invalid_parameter(
            "The fingerprint is not that of this setup code. Have the new machine's operator read out all 16 digits again. \
             If it still differs, the code is not theirs. Nothing was changed",
        ));
    }
    let quorum = wallet.quorum().await?.filter(|quorum| !quorum.devquorum);
    let quorum = quorum.ok_or_else(|| RpcError::wallet("Error: this wallet has no quorum of nodes"))?;
    select::ensure_unlocked(wallet.as_ref())?;
    let request = wallet.open_replacement(&lost, &newcomer.peerid).await?;
    let (peerid, mut warnings) = wallets.replace_cosigner(code).await?;
    let successor = newcomer.label.name.as_deref().unwrap_or("a new machine");
    wallet.suspend(&lost, Some(&format!("to be replaced by {successor}"))).await?;
    if !request.is_approved {
        warnings.extend(wallet.answer_approval(&request.id, None).await?);
    }
    warnings.extend(request.warning);
    let recovery = Recovery { wallet: wallet.name().to_owned(), fingerprint: quorum.fingerprint, lost };
    let line = recovery.line(&wallets.setup_state().code);
    Ok(Admission {
        id: request.id,
        peerid,
        replaces: recovery.lost,
        line,
        wallet_fingerprint: recovery.fingerprint,
        warnings,
    })
}

/// The setup codes of the lines, and the place that all of them offer.
fn read_lines<'a>(wallets: &dyn Wallets, lines: &'a [Value]) -> Result<(Vec<&'a str>, Recovery)> {
    let (mut codes, mut offered) = (Vec::new(), None::<Recovery>);
    for (number, line) in (1..).zip(lines) {
        let invalid = |why: &str| RpcError::invalid_parameter(format!("Invalid line {number}: {why}"));
        let (code, recovery) = Recovery::split(args::str_of(line)?.trim());
        let recovery = recovery
            .ok_or_else(|| invalid("it ends early. Use the whole line, which has four parts with / between them"))?;
        wallets.decode_setup_code(code).map_err(|error| invalid(&error.message))?;
        if *offered.get_or_insert_with(|| recovery.clone()) != recovery {
            return Err(invalid(
                "it names another wallet, fingerprint or member than line 1. Check with the operators whom they replace",
            ));
        }
        codes.push(code);
    }
    let none = || RpcError::invalid_parameter("Invalid lines: give the line of each member that stays");
    Ok((codes, offered.ok_or_else(none)?))
}

async fn recovershare(ctx: Ctx, args: Args) -> Result<Recovered> {
    let wallets = ctx.wallets()?;
    let (codes, Recovery { wallet, fingerprint, lost }) = read_lines(&**wallets, args.arr(0)?)?;
    if !is_same_fingerprint(args.str(1)?, &fingerprint) {
        return Err(RpcError::invalid_parameter(
            "The fingerprint is not that of the wallet in these lines. Have an operator read out all 16 digits again. If \
             it still differs, the lines are not theirs. Nothing was changed",
        ));
    }
    let mut helpers = Vec::new();
    for code in codes {
        helpers.push(wallets.add_cosigner(code).await?.0);
    }
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    while Instant::now() < deadline
        && wallets.cosigners().await?.iter().any(|peer| !peer.online && helpers.contains(&peer.peerid))
    {
        sleep(CONNECT_POLL_INTERVAL).await;
    }
    let done = wallets.repair_share_of(&wallet, Some(&lost), &fingerprint).await?;
    Ok(Recovered { wallet, repair: repaired(done) })
}
