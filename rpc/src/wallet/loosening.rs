//! `comparesigningpolicy`: what a new policy allows that the one in force does not.
//!
//! The comparison errs toward reporting. A rule is passed over only if one old rule provably allowed all that it does.

use std::collections::BTreeSet;

use tss_wallet::MemberId;
use tss_wallet::policy::{Action, ApprovalRules, Conditions, CrossScheme, Hours, Limit, Policy, Restrictions, Rule};
use tss_wallet::wallet::spend::fees::{FeeRate, money};

use crate::args::Args;
use crate::backend::Ctx;
use crate::json::Value;
use crate::local;
use crate::table::{Arg, Kind, Method, RpcResult};

use super::{policy, select};

pub(super) const METHODS: &[Method] = &[Method::ours(
    "comparesigningpolicy",
    &[Arg::req("policy", Kind::Obj).unchecked().either().oneline("policy")],
    "Shows what a policy would allow that this member's current policy does not.",
    local!(comparesigningpolicy),
)];

async fn comparesigningpolicy(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let new = policy::given_policy(&ctx, wallet.as_ref(), &args).await?;
    let current = wallet.policy_status()?;
    let old = (current.info.policy.unwrap_or_else(Policy::strict), current.restrictions);
    let loosens = loosened_with(&old, &new, &|member| wallet.peerid_of(member));
    Ok(Value::obj().with("version", current.info.version).with("loosens", Value::arr(loosens)))
}

/// One sentence for each safeguard that `new` weakens.
fn loosened_with(
    (old, Restrictions { approvals: old_approvals, cross_scheme: old_schemes }): &(Policy, Restrictions),
    (new, Restrictions { approvals: new_approvals, cross_scheme: new_schemes }): &(Policy, Restrictions),
    peerid_of: &dyn Fn(&MemberId) -> String,
) -> Vec<String> {
    let mut found: Vec<String> = [
        raised("The fee cap", old.max_fee, new.max_fee, |fee| format!("{} BTC", money(fee))),
        raised("The fee rate cap", old.max_fee_rate_sat_kvb, new.max_fee_rate_sat_kvb, |rate| {
            FeeRate(rate).to_string()
        }),
        raised("The limit on the age of the newest block", old.max_tip_age_seconds, new.max_tip_age_seconds, duration),
    ]
    .into_iter()
    .flatten()
    .collect();
    for limit in old.limits.iter().filter(|limit| !new.limits.iter().any(|new| implies(new, limit))) {
        found.push(match new.limits.iter().find(|new| new.window_seconds == limit.window_seconds) {
            Some(new) => format!("The total limit rises from {} to {}.", limit_text(limit), limit_text(new)),
            None => format!("The total limit of {} is removed.", limit_text(limit)),
        });
    }
    let switches = [
        (old.any_sighash, new.any_sighash, "Signatures that let others change a transaction become allowed."),
        (old.unknown_prevouts, new.unknown_prevouts, "Coins that this node does not know become allowed."),
        (!old.test_acceptance, !new.test_acceptance, "Transactions that the mempool would reject become allowed."),
        (old.resign, new.resign, "A signed coin can be signed for other recipients without asking."),
        (old.messages, new.messages, "Signing messages becomes allowed."),
        (
            *old_schemes == CrossScheme::Allowed,
            *new_schemes == CrossScheme::Allowed,
            "The taproot key can sign by ECDSA, and the ECDSA key in taproot scripts (cross_scheme).",
        ),
        (!old_approvals.distinct_approver, !new_approvals.distinct_approver, "Users can approve their own requests."),
    ];
    found.extend(switches.into_iter().filter(|(was, is, _)| *is && !was).map(|(.., text)| text.to_owned()));
    let (old, new) = (FullRule::all(old, old_approvals), FullRule::all(new, new_approvals));
    found.extend(new.iter().enumerate().filter_map(|(at, rule)| widened(&old, &new[..at], rule, peerid_of)));
    found
}

fn raised<T: Ord + Copy>(name: &str, old: Option<T>, new: Option<T>, show: impl Fn(T) -> String) -> Option<String> {
    match (old?, new) {
        (old, None) => Some(format!("{name} of {} is removed.", show(old))),
        (old, Some(new)) => (new > old).then(|| format!("{name} rises from {} to {}.", show(old), show(new))),
    }
}

/// A rule with the members whose approvals it requires.
struct FullRule<'a> {
    rule: &'a Rule,
    approvers: BTreeSet<MemberId>,
}

impl<'a> FullRule<'a> {
    fn all(policy: &'a Policy, approvals: &ApprovalRules) -> Vec<Self> {
        let full =
            |rule: &'a Rule| Self { rule, approvers: approvals.approvers.get(&rule.name).cloned().unwrap_or_default() };
        policy.rules.iter().map(full).collect()
    }

    /// Whether a request that matches this rule needs all that it would need under `other`.
    fn is_as_strict_as(&self, other: &Self) -> bool {
        match (self.rule.action, other.rule.action) {
            (Action::Refuse, _) => true,
            (_, Action::Refuse) | (Action::Sign, Action::Ask) => false,
            _ => self.approvers.is_superset(&other.approvers),
        }
    }

    fn covers(&self, other: &Self) -> bool {
        covers(&self.rule.conditions, &other.rule.conditions)
    }

    fn scope(&self, peerid_of: &dyn Fn(&MemberId) -> String) -> String {
        let (scope, names) = (scope(&self.rule.conditions), Vec::from_iter(self.approvers.iter().map(peerid_of)));
        if names.is_empty() { scope } else { format!("{scope}, only with the approval of {}", names.join(" and ")) }
    }
}

/// Describes a new rule, which follows the rules `earlier`, if it may allow more than the old rules did.
fn widened(
    old: &[FullRule<'_>],
    earlier: &[FullRule<'_>],
    new: &FullRule<'_>,
    peerid_of: &dyn Fn(&MemberId) -> String,
) -> Option<String> {
    let verb = match new.rule.action {
        Action::Refuse => return None,
        Action::Ask => "lets you approve",
        Action::Sign if new.approvers.is_empty() => "signs, without asking,",
        Action::Sign => "signs",
    };
    let allows = format!("The rule \"{}\" {verb} {}.", new.rule.name, new.scope(peerid_of));
    let is_kept = |stricter| earlier.iter().any(|kept| kept.is_as_strict_as(stricter) && kept.covers(stricter));
    // The first old rule that fits decides, so a stricter one must not come before the one that allowed this.
    for before in old {
        if new.is_as_strict_as(before) {
            if before.covers(new) {
                return None;
            }
        } else if !is_kept(before) {
            let did = match before.rule.action {
                Action::Sign => "signs",
                Action::Ask => "asks you about",
                Action::Refuse => "refuses",
            };
            return Some(format!(
                "{allows} So far, the rule \"{}\" {did} {}.",
                before.rule.name,
                before.scope(peerid_of)
            ));
        }
    }
    Some(format!("{allows} So far, no rule allows all of that."))
}

/// Whether `wide` holds for every request for which `narrow` holds.
fn covers(wide: &Conditions, narrow: &Conditions) -> bool {
    fn within<T>(wide: Option<&T>, narrow: Option<&T>, holds: impl Fn(&T, &T) -> bool) -> bool {
        wide.is_none_or(|wide| narrow.is_some_and(|narrow| holds(wide, narrow)))
    }
    let Conditions { max_amount, recipients, coordinators, hours, limit } = wide;
    within(max_amount.as_ref(), narrow.max_amount.as_ref(), |wide, narrow| narrow <= wide)
        && within(recipients.as_ref(), narrow.recipients.as_ref(), |wide, narrow| {
            narrow.iter().all(|to| wide.iter().any(|listed| listed.text == to.text))
        })
        && within(coordinators.as_ref(), narrow.coordinators.as_ref(), |wide, narrow| narrow.is_subset(wide))
        && within(hours.as_ref(), narrow.hours.as_ref(), |wide, narrow| {
            (0..24 * 60).all(|minute| includes(*wide, minute) || !includes(*narrow, minute))
        })
        && within(limit.as_ref(), narrow.limit.as_ref(), |wide, narrow| implies(narrow, wide))
}

fn includes(Hours { from_minute: from, to_minute: to }: Hours, minute: u16) -> bool {
    if from < to { (from..to).contains(&minute) } else { !(to..from).contains(&minute) }
}

/// Whether spending within `strict` is always within `other`.
fn implies(strict: &Limit, other: &Limit) -> bool {
    strict.amount <= other.amount && strict.window_seconds >= other.window_seconds
}

fn scope(conditions: &Conditions) -> String {
    let clock = |minute: u16| format!("{:02}:{:02}", minute / 60, minute % 60);
    let parts = [
        Some(
            conditions
                .max_amount
                .map_or("payments of any amount".to_owned(), |most| format!("payments of up to {} BTC", money(most))),
        ),
        Some(conditions.recipients.as_ref().map_or("to anyone".to_owned(), |list| {
            format!("to {}", list.iter().map(|to| to.text.as_str()).collect::<Vec<_>>().join(", "))
        })),
        conditions.limit.as_ref().map(|limit| format!("within {}", limit_text(limit))),
        conditions.hours.map(|hours| format!("from {} to {} UTC", clock(hours.from_minute), clock(hours.to_minute))),
        conditions.coordinators.as_ref().map(|list| format!("when one of {} listed members asks", list.len())),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn limit_text(limit: &Limit) -> String {
    format!("{} BTC in {}", money(limit.amount), duration(limit.window_seconds))
}

fn duration(seconds: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour")];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, "second"));
    format!("{} {unit}{}", seconds / length, if seconds == length { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bitcoin::{Amount, Network};
    use tss_wallet::policy::Destination;

    use super::*;

    const SUPPLIER: &str = "bcrt1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqdku202";

    fn loosened(old: &Policy, new: &Policy) -> Vec<String> {
        let [old, new] = [old, new].map(|policy| (policy.clone(), Restrictions::default()));
        loosened_with(&old, &new, &ToString::to_string)
    }

    #[test]
    fn dropping_an_approver_or_the_distinct_approver_is_reported() {
        let needs = |members: &[u8], distinct_approver| {
            let approvers = [("Sign".to_owned(), members.iter().map(|id| MemberId([*id; 32])).collect())].into();
            let rules = vec![rule(Action::Sign, &Conditions::default())];
            (Policy { rules, ..Policy::strict() }, Restrictions::from(ApprovalRules { approvers, distinct_approver }))
        };
        let from_both = |new| loosened_with(&needs(&[1, 2], true), &new, &|member| format!("m{}", member.0[0]));
        assert_eq!(from_both(needs(&[1, 2, 3], true)), [""; 0]);
        assert_eq!(from_both(needs(&[1, 2], false)), ["Users can approve their own requests."]);
        let found = from_both(needs(&[1, 3], true));
        assert!(found.len() == 1 && found[0].ends_with("only with the approval of m1 and m2."), "{found:?}");
        assert_eq!(from_both(needs(&[], true)).len(), 1);
    }

    #[test]
    fn only_switching_cross_scheme_on_is_reported() {
        use CrossScheme::{Allowed, Refused};
        let with = |cross_scheme| (Policy::strict(), Restrictions { cross_scheme, ..Restrictions::default() });
        let changes = [(Refused, Allowed), (Refused, Refused), (Allowed, Refused), (Allowed, Allowed)];
        let found = changes.map(|(old, new)| loosened_with(&with(old), &with(new), &ToString::to_string).len());
        assert_eq!(found, [1, 0, 0, 0]);
    }

    fn rule(action: Action, conditions: &Conditions) -> Rule {
        Rule { name: format!("{action:?}"), conditions: conditions.clone(), action }
    }

    fn limit(btc: u64, days: u64) -> Limit {
        Limit { amount: Amount::from_int_btc(btc), window_seconds: days * 86_400 }
    }

    #[test]
    fn every_weakened_guard_is_named() {
        let old = Policy { limits: vec![limit(10, 7), limit(2, 1)], ..Policy::strict() };
        assert_eq!(loosened(&old, &old), [""; 0]);
        assert_eq!(loosened(&old, &Policy { limits: vec![limit(2, 7)], ..Policy::strict() }), [""; 0]);
        let lax = Policy::default_of(Network::Regtest).unwrap();
        let found = loosened(&old, &Policy { limits: vec![limit(3, 1)], rules: Vec::new(), ..lax });
        let expected = [
            "The fee cap rises from 0.10 BTC to 50.00 BTC.",
            "The fee rate cap of 1000.000 sat/vB is removed.",
            "The limit on the age of the newest block of 1 day is removed.",
            "The total limit of 10.00 BTC in 7 days is removed.",
            "The total limit rises from 2.00 BTC in 1 day to 3.00 BTC in 1 day.",
        ];
        assert_eq!(found[..5], expected);
        assert_eq!(found.len(), 10);
    }

    #[test]
    fn a_rule_is_reported_unless_an_old_rule_allowed_as_much() {
        use Action::{Ask, Refuse, Sign};
        let any = Conditions::default();
        let up_to = |btc| Conditions { max_amount: Some(Amount::from_int_btc(btc)), ..any.clone() };
        let during = |from: u16, to: u16| Conditions {
            hours: Some(Hours { from_minute: from * 60, to_minute: to * 60 }),
            ..any.clone()
        };
        let within = |btc, days| Conditions { limit: Some(limit(btc, days)), ..any.clone() };
        let listed = Conditions {
            recipients: Some(vec![Destination::parse(SUPPLIER, Network::Regtest).unwrap()]),
            ..any.clone()
        };
        let cases = [
            (vec![rule(Sign, &any)], vec![rule(Sign, &up_to(1)), rule(Ask, &any)], 0),
            (vec![rule(Sign, &up_to(2))], vec![rule(Sign, &up_to(1))], 0),
            (vec![rule(Sign, &up_to(1))], vec![rule(Sign, &up_to(2))], 1),
            (vec![rule(Ask, &any)], vec![rule(Sign, &up_to(1)), rule(Ask, &any)], 1),
            (vec![rule(Sign, &listed), rule(Refuse, &any)], vec![rule(Sign, &up_to(1)), rule(Ask, &any)], 2),
            (vec![rule(Refuse, &listed), rule(Sign, &any)], vec![rule(Refuse, &listed), rule(Sign, &any)], 0),
            (vec![rule(Refuse, &listed), rule(Sign, &any)], vec![rule(Sign, &any), rule(Refuse, &listed)], 1),
            (vec![rule(Sign, &during(22, 6))], vec![rule(Sign, &during(23, 5))], 0),
            (vec![rule(Sign, &during(22, 6))], vec![rule(Sign, &during(5, 23))], 1),
            (vec![rule(Sign, &within(1, 7))], vec![rule(Sign, &within(1, 1))], 1),
            (vec![], vec![rule(Ask, &any)], 1),
        ];
        for (old, new, count) in cases {
            let [old, new] = [old, new].map(|rules| Policy { rules, ..Policy::strict() });
            assert_eq!(loosened(&old, &new).len(), count, "{:?} to {:?}", old.rules, new.rules);
        }
    }
}
