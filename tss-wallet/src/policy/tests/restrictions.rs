//! The settings beside a policy.

use super::*;

#[test]
fn only_a_crossing_input_is_refused_and_only_if_the_setting_says_so() {
    assert_eq!(CrossScheme::default().check(Some(7)), Ok(()));
    assert_eq!(CrossScheme::Refused.check(None), Ok(()));
    // Released members decode this variant and show its string.
    let what = "the permission cross_scheme for input 7".to_owned();
    assert_eq!(CrossScheme::Refused.check(Some(7)), Err(Denial::Missing { what }));
}

#[test]
fn either_setting_is_a_restriction() {
    let approvals = ApprovalRules { distinct_approver: true, ..ApprovalRules::default() };
    let separate = Restrictions { cross_scheme: CrossScheme::Refused, ..Restrictions::default() };
    let all = [Restrictions::default(), approvals.into(), separate];
    assert_eq!(all.each_ref().map(Restrictions::is_empty), [true, false, false]);
}

#[test]
fn the_denial_is_told_apart_from_a_missing_fact() {
    let denials = [Denial::cross_scheme(0), Denial::Missing { what: FEE.to_owned() }, Denial::NoRule];
    assert_eq!(denials.each_ref().map(Denial::is_cross_scheme), [true, false, false]);
}
