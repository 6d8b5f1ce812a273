//! The signing policy as JSON, and the methods that show, set and try it. Methods of ours.
//!
//! Source: `tss_wallet::policy`. What a policy leaves out is at its strictest, except that `cross_scheme` is allowed:
//! policies that were written without that field must keep signing.

use std::collections::BTreeSet;

use bitcoin::Network;
use bitcoin::psbt::Psbt;
use tss_wallet::MemberId;
use tss_wallet::policy::{
    Action, ApprovalRules, Conditions, CrossScheme, Destination, DestinationError, FullPolicy, Hours, Limit,
    MAX_DESTINATIONS, MAX_RULES, Policy, PolicyError, Recipient, Restrictions, Rule, limit_ratio,
};

use crate::amount;
use crate::args::{self, Args};
use crate::backend::Ctx;
use crate::error::RpcError;
use crate::json::{self, DocumentError, Value};
use crate::local;
use crate::table::{Arg, Kind, Method, RpcResult};

use super::backend::{Payment, PolicyStatus, Result, WalletHandle};
use super::manage::with_warnings;
use super::params::{address_of, check_options, optional, require_members};
use super::{psbt, select, signing};

const SCHEDULED: &str = "This change loosens the policy, so it waits for loosening_delay. Only what \"policy\" shows is in \
    force until then. To withdraw the rest, run cancelpolicychange";

pub(super) const METHODS: &[Method] = &[
    Method::ours(
        "getsigningpolicy",
        &[],
        "Shows the policy that decides what this member signs for the wallet.",
        local!(getsigningpolicy),
    ),
    Method::ours(
        "setsigningpolicy",
        &[Arg::req("policy", Kind::Obj).unchecked().either().oneline("policy")],
        "Sets the policy that decides what this member signs for the wallet.",
        local!(setsigningpolicy),
    ),
    Method::ours(
        "testsigningpolicy",
        &[Arg::req("psbt", Kind::Str), Arg::opt("coordinator", Kind::Str).text()],
        "Shows what this member's policy would decide about a PSBT, and why.",
        local!(testsigningpolicy),
    ),
];

async fn getsigningpolicy(ctx: Ctx, _args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    info_value(wallet.as_ref())
}

async fn setsigningpolicy(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let policy = given_policy(&ctx, wallet.as_ref(), &args).await?;
    wallet.change_policy(policy).await?;
    let info = info_value(wallet.as_ref())?;
    let warnings = Vec::from_iter(info.find("scheduled").map(|_| SCHEDULED.to_owned()));
    Ok(with_warnings(info, &warnings))
}

/// The valid policy in the first argument.
pub(super) async fn given_policy(ctx: &Ctx, wallet: &dyn WalletHandle, args: &Args) -> Result<FullPolicy> {
    let network = ctx.wallets()?.network();
    let parsed = args.get(0).as_str().map(parse_policy_document).transpose()?;
    let document = parsed.as_ref().unwrap_or(args.get(0));
    if let Some(path) = json::duplicate_key(document) {
        return Err(RpcError::invalid_parameter(format!("Invalid policy: duplicate key {path}")));
    }
    let draft = read(document, network, &|member| wallet.member_of(&select::member(ctx, member)?))?;
    let derived = tokio::task::spawn_blocking(move || draft.derive()).await;
    derived.map_err(|_| RpcError::internal("the call was interrupted"))?
}

async fn testsigningpolicy(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets()?.network();
    let text = args.str(0)?;
    let psbt: Psbt = match psbt::decode(text) {
        Ok((psbt, _)) => psbt,
        Err(error) => return Err(signing::refusal(&ctx, text, &error).await),
    };
    let coordinator = args.opt_str(1)?.map(|member| wallet.member_of(&select::member(&ctx, member)?)).transpose()?;
    let (answer, approvers) = wallet.test_policy_with_approvals(psbt, coordinator).await?;
    let approvers =
        (!approvers.is_empty()).then(|| Value::arr(approvers.iter().map(|member| wallet.peerid_of(member))));
    let out = Value::obj().with("decision", answer.decision).with_opt("rule", answer.rule);
    let out = out.with_opt("reason", answer.reason).with_opt("approvals", approvers).with_opt("txid", answer.txid);
    let out = out.with("payments", payments_value(&answer.payments, network)).with("change", answer.change);
    Ok(out.with_opt("fee", answer.fee))
}

/// To whom how much.
pub(super) fn payments_value(payments: &[Payment], network: Network) -> Value {
    Value::arr(payments.iter().map(|payment| {
        let out = Value::obj().with_opt("address", address_of(&payment.script, network));
        out.with("scriptPubKey", payment.script.to_hex_string()).with("amount", payment.amount)
    }))
}

/// The result of `getsigningpolicy`.
pub(super) fn info_value(wallet: &dyn WalletHandle) -> RpcResult {
    let (delay, status) = (wallet.policy_delay()?, wallet.policy_status()?);
    let (info, peerid_of) = (&status.info, |member: &MemberId| wallet.peerid_of(member));
    let in_force =
        info.policy.clone().map(|policy| FullPolicy::new(policy, status.restrictions.clone(), delay.seconds));
    let scheduled = delay.scheduled.zip(in_force.as_ref()).map(|((effective, next), in_force)| {
        wallet.loosenings(in_force, &next).map(|loosens| {
            let out = Value::obj().with("effective", effective).with("loosens", Value::arr(loosens));
            out.with("policy", write(&next, &peerid_of))
        })
    });
    let worth = (0..info.members).map_while(|compromised| {
        let factor = rounded_up(limit_ratio(info.members, info.threshold, compromised)?);
        Some(Value::obj().with("compromised", compromised).with("factor", factor))
    });
    Ok(Value::obj()
        .with("version", info.version)
        .with("policy", or_null(in_force.map(|in_force| write(&in_force, &peerid_of))))
        .with("limits_worth", Value::arr(worth))
        .with_opt("limits_used", limits_used(&status))
        .with_opt("scheduled", scheduled.transpose()?))
}

/// A fraction with at most three decimals. It is an upper bound, so it is never rounded down.
fn rounded_up((numerator, denominator): (u32, u32)) -> Value {
    Value::Num((f64::from((numerator * 1_000).div_ceil(denominator)) / 1_000.0).to_string())
}

/// Every limit with its use: those at the top level, then those of the rules. `None` if there is no limit.
fn limits_used(status: &PolicyStatus) -> Option<Value> {
    let policy = status.info.policy.as_ref()?;
    let of_rules = policy.rules.iter().filter_map(|rule| Some((Some(&rule.name), rule.conditions.limit.as_ref()?)));
    let rows = policy.limits.iter().map(|limit| (None, limit)).chain(of_rules).filter_map(|(rule, limit)| {
        let used = *status.used.get(&limit.window_seconds)?;
        let remaining = limit.amount.checked_sub(used).unwrap_or_default();
        Some(limit_value(limit).with_opt("rule", rule).with("used", used).with("remaining", remaining))
    });
    Some(rows.collect::<Vec<_>>()).filter(|rows| !rows.is_empty()).map(Value::arr)
}

// ---------------------------------------------------------------------------------------------------------------------
// Reading

const SECONDS: &str = "seconds";
/// A delay binds its own correction, so this is the longest that a mistyped policy can keep a member from signing.
const MAX_LOOSENING_DELAY_SECONDS: u64 = 30 * 24 * 60 * 60;

/// Parses the text of a policy document as `setsigningpolicy` does, without checking its fields.
///
/// Errors: −3 for a syntax error and −8 for a duplicate key, each with its line and column.
pub fn parse_policy_document(text: &str) -> Result<Value> {
    json::parse_document(text).map_err(|error| {
        let message = format!("Invalid policy: {error}");
        match error {
            DocumentError::Syntax { .. } => RpcError::type_error(message),
            DocumentError::DuplicateKey { .. } => RpcError::invalid_parameter(message),
        }
    })
}

/// A member of this name: `None` if it is left out, `Some(None)` if it is null.
fn given<'a>(object: &'a Value, name: &str) -> Option<Option<&'a Value>> {
    object.find(name).map(|value| if value.is_null() { None } else { Some(value) })
}

fn or_default<T>(
    object: &Value,
    name: &str,
    default: Option<T>,
    read: impl FnOnce(&Value) -> Result<T>,
) -> Result<Option<T>> {
    match given(object, name) {
        None => Ok(default),
        Some(None) => Ok(None),
        Some(Some(value)) => read(value).map(Some),
    }
}

fn flag(object: &Value, name: &str, default: bool) -> Result<bool> {
    Ok(optional(object, name, args::bool_of)?.unwrap_or(default))
}

/// A policy that is within every limit. The scripts of its recipients, which take time, are not derived yet.
struct Draft {
    full: FullPolicy,
    /// For each rule.
    recipients: Vec<Option<Vec<Recipient>>>,
}

impl Draft {
    fn derive(self) -> Result<FullPolicy> {
        let Self { mut full, recipients } = self;
        for (number, (rule, recipients)) in full.policy.rules.iter_mut().zip(recipients).enumerate() {
            let derived = recipients.map(|list| list.iter().map(Destination::derive).collect()).transpose();
            rule.conditions.recipients = derived.map_err(|error| at("rules", number, bad_recipient(error)))?;
        }
        Ok(full)
    }
}

fn invalid(error: PolicyError) -> RpcError {
    RpcError::invalid_parameter(format!("Invalid policy: {error}"))
}

fn bad_recipient(error: DestinationError) -> RpcError {
    RpcError::invalid_address_or_key(error.to_string())
}

/// Checks the lengths of the lists whose items are slow to read.
fn check_lengths(policy: &Value) -> Result<()> {
    let rules = policy.member("rules").as_arr().unwrap_or_default();
    if rules.len() > MAX_RULES {
        return Err(invalid(PolicyError::Rules(MAX_RULES)));
    }
    let is_long = |rule: &&Value| rule.member("recipients").as_arr().is_some_and(|list| list.len() > MAX_DESTINATIONS);
    match rules.iter().find(is_long) {
        Some(rule) => {
            Err(invalid(PolicyError::Destinations(rule.member("name").val_str().to_owned(), MAX_DESTINATIONS)))
        }
        None => Ok(()),
    }
}

fn read(value: &Value, network: Network, member_of: &dyn Fn(&str) -> Result<MemberId>) -> Result<Draft> {
    args::obj_of(value)?;
    let known = [
        ("any_sighash", Some("bool")),
        ("cross_scheme", Some("bool")),
        ("distinct_approver", Some("bool")),
        ("limits", Some("array")),
        ("loosening_delay", Some("number")),
        ("max_fee", None),
        ("max_feerate", None),
        ("max_tip_age", Some("number")),
        ("messages", Some("bool")),
        ("resign", Some("bool")),
        ("rules", Some("array")),
        ("test_acceptance", Some("bool")),
        ("unknown_prevouts", Some("bool")),
    ];
    check_options(value, &known)?;
    check_lengths(value)?;
    let strict = Policy::strict();
    let policy = Policy {
        max_fee: or_default(value, "max_fee", strict.max_fee, amount::from_value)?,
        max_fee_rate_sat_kvb: or_default(
            value,
            "max_feerate",
            strict.max_fee_rate_sat_kvb,
            amount::fee_rate_sat_per_kvb,
        )?,
        limits: each(value, "limits", limit)?,
        any_sighash: flag(value, "any_sighash", strict.any_sighash)?,
        unknown_prevouts: flag(value, "unknown_prevouts", strict.unknown_prevouts)?,
        test_acceptance: flag(value, "test_acceptance", strict.test_acceptance)?,
        resign: flag(value, "resign", strict.resign)?,
        messages: flag(value, "messages", strict.messages)?,
        max_tip_age_seconds: or_default(value, "max_tip_age", strict.max_tip_age_seconds, args::int_of)?,
        rules: each(value, "rules", |item| rule(item, member_of))?,
    };
    policy.validate().map_err(invalid)?;
    let approvers = each(value, "rules", |rule| approvers(rule, member_of))?;
    let named = policy.rules.iter().zip(approvers).filter_map(|(rule, members)| Some((rule.name.clone(), members?)));
    let approvals =
        ApprovalRules { approvers: named.collect(), distinct_approver: flag(value, "distinct_approver", false)? };
    let cross_scheme = if flag(value, "cross_scheme", true)? { CrossScheme::Allowed } else { CrossScheme::Refused };
    let full = FullPolicy::new(policy, Restrictions { approvals, cross_scheme }, loosening_delay(value)?);
    let recipient = |text: &Value| Recipient::parse(args::str_of(text)?, network).map_err(bad_recipient);
    let list = |list: &Value| args::arr_of(list)?.iter().map(recipient).collect();
    Ok(Draft { full, recipients: each(value, "rules", |rule| optional(rule, "recipients", list))? })
}

fn loosening_delay(policy: &Value) -> Result<u64> {
    let seconds: i64 = optional(policy, "loosening_delay", args::int_of)?.unwrap_or(0);
    u64::try_from(seconds).ok().filter(|seconds| *seconds <= MAX_LOOSENING_DELAY_SECONDS).ok_or_else(|| {
        RpcError::invalid_parameter(format!(
            "Invalid policy: loosening_delay is between 0 and {MAX_LOOSENING_DELAY_SECONDS} seconds (30 days)"
        ))
    })
}

/// Reads a list; what is wrong with an item is told with its place.
fn each<T>(value: &Value, name: &str, read: impl Fn(&Value) -> Result<T>) -> Result<Vec<T>> {
    let placed = |(number, item): (usize, &Value)| read(item).map_err(|error| at(name, number, error));
    value.member(name).as_arr().unwrap_or_default().iter().enumerate().map(placed).collect()
}

fn at(list: &str, number: usize, error: RpcError) -> RpcError {
    RpcError { message: format!("{list}[{number}]: {}", error.message), ..error }
}

fn limit(value: &Value) -> Result<Limit> {
    args::obj_of(value)?;
    check_options(value, &[("amount", None), (SECONDS, Some("number"))])?;
    require_members(value, &[(SECONDS, "number")])?;
    let amount = amount::from_value(value.member("amount"))?;
    Ok(Limit { amount, window_seconds: args::int_of(value.member(SECONDS))? })
}

fn members(list: &Value, member_of: &dyn Fn(&str) -> Result<MemberId>) -> Result<BTreeSet<MemberId>> {
    args::arr_of(list)?.iter().map(|text| member_of(args::str_of(text)?)).collect()
}

/// The members whose approvals a rule requires.
fn approvers(rule: &Value, member_of: &dyn Fn(&str) -> Result<MemberId>) -> Result<Option<BTreeSet<MemberId>>> {
    let members = optional(rule, "approvals", |list| members(list, member_of))?;
    let problem = match &members {
        // A list that a script failed to fill in must not make a rule that needs nobody.
        Some(members) if members.is_empty() => "the list is empty. Name the members, or leave it out",
        Some(_) if rule.member("action").as_str() == Some("refuse") => "no approval overrides a rule that refuses",
        _ => return Ok(members),
    };
    Err(RpcError::invalid_parameter(format!("Invalid approvals: {problem}")))
}

/// Reads a rule without its recipients and approvals.
fn rule(value: &Value, member_of: &dyn Fn(&str) -> Result<MemberId>) -> Result<Rule> {
    args::obj_of(value)?;
    let known = [
        ("action", Some("string")),
        ("approvals", Some("array")),
        ("coordinators", Some("array")),
        ("hours", Some("string")),
        ("limit", Some("object")),
        ("max_amount", None),
        ("name", Some("string")),
        ("recipients", Some("array")),
    ];
    check_options(value, &known)?;
    require_members(value, &[("name", "string"), ("action", "string")])?;
    // A value that a script failed to fill in must not make a rule that fits everything.
    if let Some((name, _)) = known.iter().find(|(name, _)| matches!(given(value, name), Some(None))) {
        return Err(RpcError::invalid_parameter(format!("Invalid {name}: null. Leave out what is no condition")));
    }
    let action = match args::str_of(value.member("action"))? {
        "sign" => Action::Sign,
        "ask" => Action::Ask,
        "refuse" => Action::Refuse,
        other => {
            let text = format!("Invalid action \"{other}\", must be one of: \"sign\", \"ask\", \"refuse\"");
            return Err(RpcError::invalid_parameter(text));
        }
    };
    let conditions = Conditions {
        max_amount: optional(value, "max_amount", amount::from_value)?,
        recipients: None,
        coordinators: optional(value, "coordinators", |list| members(list, member_of))?,
        hours: optional(value, "hours", hours)?,
        limit: optional(value, "limit", limit)?,
    };
    Ok(Rule { name: args::str_of(value.member("name"))?.to_owned(), conditions, action })
}

/// `08:00-18:30`.
fn hours(value: &Value) -> Result<Hours> {
    let text = args::str_of(value)?;
    let minute = |text: &str| -> Option<u16> {
        let (hour, minute) = text.split_once(':')?;
        let digits = |part: &str| part.len() == 2 && part.bytes().all(|byte| byte.is_ascii_digit());
        let minutes: u16 = minute.parse().ok().filter(|minutes| *minutes < 60 && digits(minute))?;
        let hours: u16 = hour.parse().ok().filter(|_| digits(hour))?;
        Some(hours * 60 + minutes)
    };
    let parsed = text.split_once('-').and_then(|(from, to)| Some((minute(from)?, minute(to)?)));
    let (from_minute, to_minute) =
        parsed.ok_or_else(|| RpcError::invalid_parameter(format!("Invalid hours \"{text}\", must be HH:MM-HH:MM")))?;
    Ok(Hours { from_minute, to_minute })
}

// ---------------------------------------------------------------------------------------------------------------------
// Writing

fn or_null(value: Option<impl Into<Value>>) -> Value {
    value.map_or(Value::Null, Into::into)
}

/// `12.345` from sat/kvB.
fn sat_vb(rate: u64) -> Value {
    Value::Num(format!("{}.{:03}", rate / 1_000, rate % 1_000))
}

fn limit_value(limit: &Limit) -> Value {
    Value::obj().with("amount", limit.amount).with(SECONDS, limit.window_seconds)
}

/// A policy as `getsigningpolicy` shows it, in one line.
pub fn policy_text(policy: &Policy, peerid_of: &dyn Fn(&MemberId) -> String) -> String {
    restricted_policy_text(policy, &Restrictions::default(), peerid_of)
}

/// [`policy_text`] with restrictions.
pub fn restricted_policy_text(
    policy: &Policy,
    restrictions: &Restrictions,
    peerid_of: &dyn Fn(&MemberId) -> String,
) -> String {
    full_policy_text(&FullPolicy::new(policy.clone(), restrictions.clone(), 0), peerid_of)
}

/// [`policy_text`] with restrictions and the loosening delay.
pub fn full_policy_text(policy: &FullPolicy, peerid_of: &dyn Fn(&MemberId) -> String) -> String {
    write(policy, peerid_of).compact()
}

/// Restrictions appear only when they are in use, so that a member of an earlier release accepts any other policy.
fn write(full: &FullPolicy, peerid_of: &dyn Fn(&MemberId) -> String) -> Value {
    let (policy, Restrictions { approvals, cross_scheme }) = (&full.policy, &full.restrictions);
    let rule = |rule: &Rule| {
        let approvers = approvals.approvers.get(&rule.name).map(|list| Value::arr(list.iter().map(peerid_of)));
        rule_value(rule, peerid_of).with_opt("approvals", approvers)
    };
    Value::obj()
        .with("max_fee", or_null(policy.max_fee))
        .with("max_feerate", policy.max_fee_rate_sat_kvb.map_or(Value::Null, sat_vb))
        .with("limits", Value::arr(policy.limits.iter().map(limit_value)))
        .with("any_sighash", policy.any_sighash)
        .with("unknown_prevouts", policy.unknown_prevouts)
        .with("test_acceptance", policy.test_acceptance)
        .with("resign", policy.resign)
        .with("messages", policy.messages)
        .with("max_tip_age", or_null(policy.max_tip_age_seconds))
        .with_opt("cross_scheme", (*cross_scheme == CrossScheme::Refused).then_some(false))
        .with_opt("distinct_approver", approvals.distinct_approver.then_some(true))
        .with_opt("loosening_delay", Some(full.loosening_delay_seconds).filter(|seconds| *seconds > 0))
        .with("rules", Value::arr(policy.rules.iter().map(rule)))
}

fn rule_value(rule: &Rule, peerid_of: &dyn Fn(&MemberId) -> String) -> Value {
    let Conditions { max_amount, recipients, coordinators, hours, limit } = &rule.conditions;
    let action = match rule.action {
        Action::Sign => "sign",
        Action::Ask => "ask",
        Action::Refuse => "refuse",
    };
    let clock = |minute: u16| format!("{:02}:{:02}", minute / 60, minute % 60);
    Value::obj()
        .with("name", &rule.name)
        .with("action", action)
        .with_opt("max_amount", *max_amount)
        .with_opt("recipients", recipients.as_ref().map(|list| Value::arr(list.iter().map(|to| &to.text))))
        .with_opt("coordinators", coordinators.as_ref().map(|list| Value::arr(list.iter().map(peerid_of))))
        .with_opt("hours", hours.map(|hours| format!("{}-{}", clock(hours.from_minute), clock(hours.to_minute))))
        .with_opt("limit", limit.as_ref().map(limit_value))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn draft(rules: Vec<Value>) -> Result<Draft> {
        read(&Value::obj().with("rules", rules), Network::Regtest, &|_| Ok(MemberId([0; 32])))
    }

    fn rule(name: &str, recipients: usize) -> Value {
        Value::obj().with("name", name).with("action", "sign").with("recipients", Value::arr(vec!["bad"; recipients]))
    }

    #[test]
    fn approvals_are_read_and_written_back_and_must_mean_something() {
        let with = |action: &str, approvals: Value| {
            draft(vec![Value::obj().with("name", "large").with("action", action).with("approvals", approvals)])
        };
        let FullPolicy { policy, restrictions, .. } = with("sign", Value::arr(["bob"])).unwrap().derive().unwrap();
        let text = restricted_policy_text(&policy, &restrictions, &|_| "bob".to_owned());
        assert!(text.ends_with(r#"86400,"rules":[{"name":"large","action":"sign","approvals":["bob"]}]}"#), "{text}");
        for (action, approvals) in
            [("sign", Value::Arr(Vec::new())), ("sign", Value::Null), ("refuse", Value::arr(["bob"]))]
        {
            assert!(with(action, approvals).err().unwrap().message.starts_with("rules[0]: Invalid approvals: "));
        }
    }

    #[test]
    fn cross_scheme_is_allowed_unless_it_is_false_and_is_shown_only_then() {
        let parse = |text: &str| read(&Value::parse(text).unwrap(), Network::Regtest, &|_| Ok(MemberId([0; 32])));
        for (text, expected, shown) in [
            ("{}", CrossScheme::Allowed, None),
            (r#"{"cross_scheme":true}"#, CrossScheme::Allowed, None),
            (r#"{"cross_scheme":false}"#, CrossScheme::Refused, Some(false)),
        ] {
            let full = parse(text).unwrap().derive().unwrap();
            assert_eq!(full.restrictions.cross_scheme, expected, "{text}");
            assert_eq!(write(&full, &ToString::to_string).member("cross_scheme").as_bool(), shown);
        }
        assert_eq!(parse(r#"{"cross_scheme":"false"}"#).err().unwrap().code, crate::code::RPC_TYPE_ERROR);
    }

    #[test]
    fn the_loosening_delay_is_bounded_and_is_shown_only_if_set() {
        let shown = |seconds: &str| {
            let document = Value::obj().with("loosening_delay", Value::parse(seconds).unwrap());
            let draft = read(&document, Network::Regtest, &|_| Ok(MemberId([0; 32]))).ok()?;
            Some(write(&draft.full, &ToString::to_string).member("loosening_delay").as_i64())
        };
        assert_eq!(["0", "null", "2592000"].map(shown), [Some(None), Some(None), Some(Some(2_592_000))]);
        assert_eq!(["-1", "2592001", "1.5", "true"].map(shown), [None; 4]);
    }

    #[test]
    fn the_worth_of_a_limit_is_never_rounded_down() {
        assert_eq!([(3, 2), (4, 3), (10, 1)].map(|ratio| rounded_up(ratio).compact()), ["1.5", "1.334", "10"]);
    }

    #[test]
    fn every_limit_is_checked_before_a_recipient_is_read() {
        let many = (0..=MAX_RULES).map(|number| rule(&number.to_string(), 1)).collect();
        for (rules, error) in [
            (vec![rule("a", 1), rule("b", 1_001)], PolicyError::Destinations("b".to_owned(), MAX_DESTINATIONS)),
            (many, PolicyError::Rules(MAX_RULES)),
            (vec![rule("a", 1), rule("a", 1)], PolicyError::NameTwice("a".to_owned())),
            (vec![rule("a", 1), rule("", 1)], PolicyError::Name(64)),
        ] {
            assert_eq!(draft(rules).err().unwrap().message, invalid(error).message);
        }
        assert_eq!(draft(vec![rule("a", 1_000)]).err().unwrap().code, crate::code::RPC_INVALID_ADDRESS_OR_KEY);
    }
}
