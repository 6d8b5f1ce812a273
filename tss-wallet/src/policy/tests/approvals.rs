//! Required approvals, and the use of a limit.

use super::*;

const BOB: MemberId = MemberId([2; 32]);
const CAROL: MemberId = MemberId([3; 32]);

#[test]
fn the_deciding_rule_and_partly_matching_earlier_rules_name_the_approvers() {
    let address = bitcoin::Address::from_script(&script(7), Network::Regtest).unwrap().to_string();
    let listed = Some(vec![Destination::parse(&address, Network::Regtest).unwrap()]);
    for action in [Action::Sign, Action::Ask] {
        let rules = vec![
            rule("supplier", Conditions { recipients: listed.clone(), ..Conditions::default() }, action),
            rule("small", Conditions { max_amount: Some(Amount::from_sat(100)), ..Conditions::default() }, action),
            rule("large", Conditions::default(), action),
        ];
        let policy = Policy { rules, ..open() };
        let approvers = [("supplier".to_owned(), [BOB].into()), ("large".to_owned(), [CAROL].into())].into();
        let settings = ApprovalRules { approvers, distinct_approver: false };
        let required = |payments: &[(u8, u64)]| {
            let recipients = payments.iter().map(|(to, sat)| (script(*to), Amount::from_sat(*sat))).collect();
            let facts = facts(1, Spend { recipients, ..spend(&[1], 1, 1) });
            Vec::from_iter(settings.required(&policy, &facts, &SpendBook::default()))
        };
        assert_eq!(required(&[(8, 100)]), []);
        assert_eq!(required(&[(8, 101)]), [CAROL]);
        assert_eq!(required(&[(7, 101)]), [BOB]);
        assert_eq!(required(&[(7, 1), (8, 1)]), [BOB]);
        assert_eq!(required(&[(7, 100), (8, 1)]), [BOB, CAROL]);
    }
}

#[test]
fn the_use_of_a_window_counts_conflicting_spends_once_and_ends_with_the_window() {
    let mut book = SpendBook::default();
    for (request, coin, sat) in [(1, 1, 800), (2, 1, 1_800), (3, 2, 300)] {
        book.insert([request; 32], Reservation::of(&facts(request, spend(&[coin], 1, sat))).unwrap());
    }
    // Each has a fee of 200 sat.
    assert_eq!(book.used(NOW + HOUR - 1, HOUR), Amount::from_sat(2_500));
    assert_eq!(book.used(NOW + HOUR, HOUR), Amount::ZERO);
}
