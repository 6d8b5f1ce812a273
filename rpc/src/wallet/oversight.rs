//! What an operator oversees: requests that wait for an answer, the audit log, accusations. Methods of ours.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bitcoin::consensus::encode::serialize_hex;
use bitcoin::hex::DisplayHex;
use bitcoin::{Amount, Network, Psbt};

use crate::args::Args;
use crate::backend::Ctx;
use crate::error::{Reason, RpcError, code};
use crate::json::Value;
use crate::local;
use crate::table::{Arg, Kind, Method, RpcResult};

use super::backend::{
    ApprovalRequest, Blame, EarlierAnswer, MemberChange, Obstacle, PaymentOutcome, PaymentRecord, PaymentVersion,
    PendingApproval, RequestAnswer, WalletHandle,
};
use super::manage::with_warnings;
use super::params::address_of;
use super::policy::payments_value;
use super::unusual::{self, OutsideLedger};
use super::{audit, prefix, replacements, select};

const NO_SUCH_REQUEST: &str = "no such request is waiting for an approval";
const DEFAULT_ENTRIES: u64 = 100;
/// Most entries of one answer. The help names both.
const MAX_ENTRIES: u64 = 10_000;
/// Which entries of a list are wanted.
const PAGE: &[Arg] = &[Arg::opt("count", Kind::Num), Arg::opt("skip", Kind::Num)];

pub(super) const METHODS: &[Method] = &[
    Method::ours(
        "listpendingapprovals",
        &[Arg::opt("review", Kind::Bool), Arg::opt("peek", Kind::Bool)],
        "Lists the requests that wait for this member's operator.",
        local!(listpendingapprovals),
    ),
    Method::ours(
        "approvesigning",
        &[Arg::req("id", Kind::Str).text()],
        "Approves a request that waits for this member's operator.",
        local!(approvesigning),
    ),
    Method::ours(
        "rejectsigning",
        &[Arg::req("id", Kind::Str).text(), Arg::opt("reason", Kind::Str).text()],
        "Rejects a request that waits for this member's operator.",
        local!(rejectsigning),
    ),
    Method::ours(
        "listpaymentrequests",
        PAGE,
        "Lists all members' payments that waited for an operator or were refused, and how they ended.",
        local!(listpaymentrequests),
    ),
    Method::ours(
        "listchangerequests",
        PAGE,
        "Lists all members' changes of shares and imports that waited for an operator, and how they ended.",
        local!(listchangerequests),
    ),
    Method::ours("getauditlog", PAGE, "Returns entries of this member's audit log.", local!(getauditlog)),
    Method::ours(
        "verifyauditlog",
        &[],
        "Checks every hash in this member's audit log and signs the log's head.",
        local!(verifyauditlog),
    ),
    Method::ours(
        "listblame",
        PAGE,
        "Lists the protocol violations of which this member accuses other members.",
        local!(listblame),
    ),
];

fn or_null(value: Option<impl Into<Value>>) -> Value {
    value.map_or(Value::Null, Into::into)
}

/// The wallets that a request covers: the one in its path, or else all. The error is why the path selects no single one.
fn covered(ctx: &Ctx) -> Result<Vec<Arc<dyn WalletHandle>>, RpcError> {
    match select::wallet(ctx) {
        Err(error) if error.code == code::RPC_WALLET_NOT_SPECIFIED => {
            let wallets = ctx.wallets()?;
            let loaded = wallets.list().into_iter().filter_map(|name| wallets.get(&name));
            // A wallet without a share has no requests.
            Ok(loaded.filter(|wallet| wallet.signing_policy().is_ok()).collect())
        }
        selected => Ok(vec![selected?]),
    }
}

/// The requests to join a wallet if the path names none, then the requests of the covered wallets.
fn pending(ctx: &Ctx) -> Result<Vec<ApprovalRequest>, RpcError> {
    let mut rows = if ctx.wallet.is_none() { ctx.wallets()?.join_requests() } else { Vec::new() };
    let of_wallets = covered(ctx).and_then(|wallets| {
        wallets.iter().try_fold(Vec::new(), |mut rows, wallet| {
            let named = |row| ApprovalRequest { wallet: Some(wallet.name().to_owned()), ..row };
            rows.extend(wallet.approval_requests()?.into_iter().map(named));
            Ok(rows)
        })
    });
    match of_wallets {
        Ok(more) => rows.extend(more),
        // A node that is to take its first share has no wallet with requests yet.
        Err(_) if !rows.is_empty() => {}
        Err(error) => return Err(error),
    }
    Ok(rows)
}

async fn listpendingapprovals(ctx: Ctx, args: Args) -> RpcResult {
    let (network, reviews) = (ctx.wallets()?.network(), args.opt_bool(0)?.unwrap_or(false));
    let (requests, mut outside) = (pending(&ctx)?, BTreeMap::new());
    // First, so that a rejection that arrives meanwhile is shown without counting as seen, and not the reverse.
    if !args.opt_bool(1)?.unwrap_or(false) {
        for row in &requests {
            let wallet = row.wallet.as_deref().and_then(|name| ctx.wallets().ok()?.get(name));
            wallet.into_iter().for_each(|wallet| wallet.note_shown(&row.approval.id));
        }
    }
    if reviews {
        let names: BTreeSet<String> = requests.iter().filter_map(|row| row.wallet.clone()).collect();
        for name in names {
            let Some(wallet) = ctx.wallets()?.get(&name) else { continue };
            outside.insert(name, OutsideLedger::read(wallet.as_ref()).await);
        }
    }
    let rows =
        requests.into_iter().map(|row| match row.wallet.as_deref().and_then(|name| ctx.wallets().ok()?.get(name)) {
            Some(wallet) => with_records(wallet.as_ref(), row, outside.get(wallet.name()), network),
            None => Ok(pending_value(row, network)),
        });
    let rows = rows.collect::<Result<_, _>>()?;
    super::shared::with_labels(&ctx, Value::Arr(rows)).await
}

/// A request, and what the wallet's own records add to it. With `outside`, that includes a review.
fn with_records(
    wallet: &dyn WalletHandle,
    row: ApprovalRequest,
    outside: Option<&OutsideLedger>,
    network: Network,
) -> RpcResult {
    let known = wallet.approval_context(&row.approval.id);
    let replaces = replacements::of_request(wallet, &row, known.may_pay_twice, network);
    let reviewed = outside.and_then(|_| replacements::requested(&row));
    let (mut payments, fee) = (row.approval.payments.clone(), row.approval.fee);
    let answers = (!known.answers.is_empty()).then(|| Value::arr(known.answers.into_iter().map(answer_value)));
    let out = with_earlier_answers(pending_value(row, network).with_opt("replaces", replaces), known.earlier_answers);
    let out = out.with_opt("comment", known.comment).with_opt("answers", answers);
    let out = out.with_opt("obstacle", known.obstacle.map(obstacle_value));
    let Some((tx, outside)) = reviewed.zip(outside) else { return Ok(out) };
    let total = payments.iter().map(|paid| paid.amount).chain(fee).try_fold(Amount::ZERO, Amount::checked_add);
    payments.retain(|paid| wallet.successor_owning(&paid.script).is_none());
    let unusual =
        select::query(wallet, |ledger| unusual::describe(ledger, outside, &tx, &payments, &BTreeMap::new(), network))?;
    Ok(out.with_opt("user", known.user).with_opt("total", total).with("unusual", unusual))
}

/// The IDs of the recent payment requests that have ended, with their wallets.
async fn ended(ctx: &Ctx) -> BTreeSet<(String, Option<String>)> {
    let mut ids = BTreeSet::new();
    for wallet in covered(ctx).unwrap_or_default() {
        let courses = wallet.request_courses(false, DEFAULT_ENTRIES, 0).await.unwrap_or_default();
        let ended = courses.into_iter().filter(|course| course.ended.is_some());
        ids.extend(ended.map(|course| (course.id, Some(wallet.name().to_owned()))));
    }
    ids
}

/// Applies the operator's answer to a request to join a wallet, or to a request of a covered wallet.
async fn answer(ctx: &Ctx, given: &str, rejection: Option<&str>) -> RpcResult {
    let listed = pending(ctx).unwrap_or_default().into_iter().map(|row| (row.approval.id, row.wallet));
    let (id, name) = match prefix::resolve(given, listed)? {
        Some(found) => found,
        // An open request that was answered before is in neither list, and needs its full ID.
        None => prefix::resolve(given, ended(ctx).await)?.unwrap_or_else(|| (given.to_owned(), None)),
    };
    let answered = |warnings: &[String]| {
        Ok(with_warnings(Value::obj().with("id", id.as_str()).with("approved", rejection.is_none()), warnings))
    };
    if ctx.wallets()?.answer_join(&id, rejection)? {
        return answered(&[]);
    }
    let mut unknown = RpcError::invalid_address_or_key(NO_SUCH_REQUEST).because(Reason::UnknownRequest);
    for wallet in covered(ctx)?.iter().filter(|wallet| name.as_ref().is_none_or(|name| name == wallet.name())) {
        match wallet.answer_approval(&id, rejection).await {
            // A wallet that knows how the request has ended has the better message.
            Err(error) if error.code == unknown.code => {
                if error.reason() != Some(Reason::UnknownRequest) {
                    unknown = error;
                }
            }
            Ok(warnings) if !warnings.is_empty() && rejection.is_none() => {
                let is_open = wallet.approval_requests()?.iter().any(|row| row.approval.id == id);
                return answered(&warnings).map(|out: Value| out.with_opt("asked_again", is_open.then_some(true)));
            }
            result => return answered(&result?),
        }
    }
    Err(unknown)
}

fn pending_value(request: ApprovalRequest, network: Network) -> Value {
    let ApprovalRequest { approval: row, wallet, kind, change } = request;
    let out = Value::obj().with_opt("wallet", wallet).with("id", row.id).with("kind", kind.as_str());
    let out = out.with("member", row.member).with("coordinator", row.coordinator);
    let signer = row.signer.and_then(|script| address_of(&script, network));
    let out = out.with_opt("txid", row.txid).with_opt("message", row.text).with_opt("address", signer);
    let out = with_transaction(with_members(out, change), &row.transaction);
    out.with("payments", payments_value(&row.payments, network))
        .with("change", row.change)
        .with("fee", or_null(row.fee))
        .with("agreed", Value::arr(row.agreed))
        .with("rule", row.rule)
        .with("asked", row.asked)
        .with("expires", row.expires)
}

fn with_members(out: Value, change: Option<MemberChange>) -> Value {
    let Some(change) = change else { return out };
    out.with("joins", Value::arr(change.joins))
        .with("leaves", Value::arr(change.leaves))
        .with("members", Value::arr(change.members))
        .with("threshold", change.threshold)
        .with_opt("old_threshold", change.old_threshold)
}

/// The transaction that waits, and the sighash types that are neither DEFAULT nor ALL: those make it a PSBT.
fn with_transaction(out: Value, transaction: &[u8]) -> Value {
    if transaction.is_empty() {
        return out;
    }
    let Ok(psbt) = Psbt::deserialize(transaction) else { return out.with("hex", transaction.to_lower_hex_string()) };
    let odd = psbt.inputs.iter().enumerate().filter_map(|(input, described)| {
        let kind = described.sighash_type?.to_string().replace("SIGHASH_", "");
        Some(Value::obj().with("input", input).with("type", kind))
    });
    out.with("hex", serialize_hex(&psbt.unsigned_tx)).with("sighash", Value::arr(odd))
}

/// A request as it is announced outside RPC: the wallet's name, and the row of `listpendingapprovals`.
pub fn announced(wallet: &str, row: PendingApproval, network: Network) -> String {
    announced_request(ApprovalRequest { wallet: Some(wallet.to_owned()), ..row.into() }, network)
}

/// The same for a request with its subject.
pub fn announced_request(request: ApprovalRequest, network: Network) -> String {
    pending_value(request, network).compact()
}

async fn approvesigning(ctx: Ctx, args: Args) -> RpcResult {
    answer(&ctx, args.str(0)?, None).await
}

async fn rejectsigning(ctx: Ctx, args: Args) -> RpcResult {
    answer(&ctx, args.str(0)?, Some(args.opt_str(1)?.unwrap_or_default())).await
}

fn count_of(args: &Args, index: usize, name: &str, default: u64) -> Result<u64, RpcError> {
    match args.opt_int::<i64>(index)? {
        None => Ok(default),
        Some(number) => u64::try_from(number).map_err(|_| RpcError::invalid_parameter(format!("Negative {name}"))),
    }
}

/// The "count" and "skip" of [`PAGE`].
fn page(args: &Args) -> Result<(u64, u64), RpcError> {
    let count = count_of(args, 0, "count", DEFAULT_ENTRIES)?;
    if count > MAX_ENTRIES {
        return Err(RpcError::invalid_parameter(format!("Invalid count, must be at most {MAX_ENTRIES}")));
    }
    Ok((count, count_of(args, 1, "skip", 0)?))
}

async fn listpaymentrequests(ctx: Ctx, args: Args) -> RpcResult {
    courses(&ctx, &args, false).await
}

async fn listchangerequests(ctx: Ctx, args: Args) -> RpcResult {
    courses(&ctx, &args, true).await
}

async fn courses(ctx: &Ctx, args: &Args, of_changes: bool) -> RpcResult {
    let ((count, skip), network) = (page(args)?, ctx.wallets()?.network());
    let mut wallets = covered(ctx)?;
    // The order of loading differs between members.
    wallets.sort_by(|one, other| one.name().cmp(other.name()));
    let mut rows = Vec::new();
    for wallet in &wallets {
        let latest = count.saturating_add(skip);
        let courses = if of_changes {
            wallet.request_courses(true, latest, 0).await?.into_iter().map(PaymentRecord::from).collect()
        } else {
            wallet.payment_records(latest, 0).await?
        };
        rows.extend(courses.into_iter().map(|course| (wallet.name(), course)));
    }
    rows.sort_by_key(|(_, record)| record.course.asked);
    let number = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let shown = rows.into_iter().rev().skip(number(skip)).take(number(count)).rev();
    Ok(Value::arr(shown.map(|(wallet, course)| course_value(wallet, course, network))))
}

fn answer_value(answer: RequestAnswer) -> Value {
    let out = Value::obj().with("member", answer.member).with("approved", answer.rejection.is_none());
    out.with_opt("user", answer.user).with_opt("reason", answer.rejection).with("time", answer.time)
}

pub(super) fn obstacle_value(obstacle: Obstacle) -> Value {
    let out = Value::obj().with("type", obstacle.kind.as_str()).with("members", Value::arr(obstacle.members));
    out.with("message", obstacle.message)
}

fn with_earlier_answers(out: Value, earlier: Vec<EarlierAnswer>) -> Value {
    let row = |earlier: EarlierAnswer| answer_value(earlier.answer).with("request", earlier.request);
    out.with_opt("earlier_answers", (!earlier.is_empty()).then(|| Value::arr(earlier.into_iter().map(row))))
}

fn course_value(wallet: &str, record: PaymentRecord, network: Network) -> Value {
    let PaymentRecord { course, comment, earlier_answers, outcome, versions, obstacle } = record;
    let version = |version: PaymentVersion| {
        let out = Value::obj().with("txid", version.txid).with("effect", replacements::effect_name(version.effect));
        out.with("status", version.status.as_str())
    };
    let out = Value::obj().with("wallet", wallet).with("id", course.id).with("coordinator", course.coordinator);
    let out = match course.txid {
        Some(txid) => out
            .with_opt("user", course.user)
            .with_opt("comment", comment)
            .with("txid", txid)
            .with("payments", payments_value(&course.payments, network))
            .with("fee", or_null(course.fee))
            .with("answers", Value::arr(course.answers.into_iter().map(answer_value))),
        None => {
            let (threshold, members) = course.quorum.unzip();
            out.with("kind", course.kind.as_str())
                .with_opt("threshold", threshold)
                .with_opt("members", members.map(Value::arr))
        }
    };
    with_earlier_answers(out, earlier_answers)
        .with("state", course.state.as_str())
        .with_opt("outcome", outcome.map(PaymentOutcome::as_str))
        .with_opt("versions", outcome.map(|_| Value::arr(versions.into_iter().map(version))))
        .with_opt("reason", course.reason)
        .with("waiting_for", Value::arr(course.waiting_for))
        .with_opt("obstacle", obstacle.map(obstacle_value))
        .with("asked", course.asked)
        .with("expires", course.expires)
        .with_opt("ended", course.ended)
}

async fn getauditlog(ctx: Ctx, args: Args) -> RpcResult {
    let (count, skip) = page(&args)?;
    let entries = select::wallet(&ctx)?.audit_log(count, skip).await?;
    Ok(Value::arr(entries.into_iter().map(audit::value)))
}

async fn verifyauditlog(ctx: Ctx, _args: Args) -> RpcResult {
    let check = select::wallet(&ctx)?.verify_audit_log().await?;
    let out = Value::obj().with("valid", check.error.is_none()).with("entries", check.entries);
    Ok(out.with("head", check.head).with("signature", check.signature).with_opt("error", check.error))
}

async fn listblame(ctx: Ctx, args: Args) -> RpcResult {
    let (count, skip) = page(&args)?;
    let shown = |blame: Blame| {
        Value::obj()
            .with("peerid", blame.peerid)
            .with("kind", blame.kind)
            .with("session", blame.session)
            .with("time", blame.time)
            .with("reason", blame.reason)
            .with("evidence", Value::arr(blame.evidence))
            .with("banned", blame.banned)
    };
    Ok(Value::arr(select::wallet(&ctx)?.blames(count, skip)?.into_iter().map(shown)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bitcoin::psbt::PsbtSighashType;
    use bitcoin::{Transaction, TxIn, absolute, transaction};

    use super::*;

    #[test]
    fn the_help_of_a_list_names_its_limits() {
        let limits = format!("default={DEFAULT_ENTRIES}) How many entries to return, at most {MAX_ENTRIES}.");
        for name in ["getauditlog", "listblame"] {
            let method = METHODS.iter().find(|method| method.name == name).unwrap();
            assert!(method.help().contains(&limits), "{name}");
        }
    }

    #[test]
    fn sighash_types_that_let_others_change_a_transaction_are_named() {
        let (version, lock_time) = (transaction::Version::TWO, absolute::LockTime::ZERO);
        let tx = Transaction { version, lock_time, input: vec![TxIn::default(); 3], output: Vec::new() };
        let hex = serialize_hex(&tx);
        let mut psbt = Psbt::from_unsigned_tx(tx).unwrap();
        psbt.inputs[1].sighash_type = Some(PsbtSighashType::from_u32(0x82));
        psbt.inputs[2].sighash_type = Some(PsbtSighashType::from_u32(3));
        let shown = with_transaction(Value::obj(), &psbt.serialize()).compact();
        let types = "[{\"input\":1,\"type\":\"NONE|ANYONECANPAY\"},{\"input\":2,\"type\":\"SINGLE\"}]";
        assert_eq!(shown, format!("{{\"hex\":\"{hex}\",\"sighash\":{types}}}"));
        assert_eq!(with_transaction(Value::obj(), &[1, 2]).compact(), "{\"hex\":\"0102\"}");
        assert_eq!(with_transaction(Value::obj(), &[]).compact(), "{}");
    }
}
