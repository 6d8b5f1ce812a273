//! What the chain tells a member: the payments that others have signed, and its own signatures that can no longer confirm.

use super::*;

const HOURLY: Limit = Limit { amount: Amount::from_sat(5_000), window_seconds: HOUR };

fn full(policy: Policy) -> FullPolicy {
    FullPolicy::new(policy, Restrictions::default(), 0)
}

fn with_rules(rules: &[&Conditions]) -> FullPolicy {
    let named = |(number, conditions): (usize, &&Conditions)| {
        rule(&format!("rule {number}"), (*conditions).clone(), Action::Sign)
    };
    full(Policy { rules: rules.iter().enumerate().map(named).collect(), ..open() })
}

#[test]
fn a_limit_needs_the_observed_spends_except_for_a_move_a_cancellation_or_a_message() {
    let limited = full(Policy { limits: vec![HOURLY], ..open() });
    let payment = facts(1, spend(&[1], 1, 1_000));

    assert!(limited.needs_observed_spends(&payment));
    assert!(!limited.needs_observed_spends(&Facts { is_move_or_cancellation: true, ..payment.clone() }));
    assert!(!limited.needs_observed_spends(&Facts { subject: Subject::Message, ..payment.clone() }));
    assert!(!full(open()).needs_observed_spends(&payment));
}

#[test]
fn a_rules_limit_needs_the_observed_spends_only_for_a_payment_that_it_may_decide() {
    let small = Conditions { max_amount: Some(Amount::from_sat(1_000)), ..Conditions::default() };
    let limited = Conditions { limit: Some(HOURLY), ..Conditions::default() };
    let needs = |policy: &FullPolicy| {
        [1_000, 1_001, 5_001].map(|sat| policy.needs_observed_spends(&facts(1, spend(&[1], 1, sat))))
    };

    assert_eq!(needs(&with_rules(&[&small, &limited])), [false, true, false]);
    assert_eq!(needs(&with_rules(&[&limited, &small])), [true, true, false]);
}

#[test]
fn a_fee_budget_needs_the_observed_spends() {
    let mut policy = with_rules(&[&Conditions { recipients: Some(Vec::new()), ..Conditions::default() }]);
    let renewal = facts(1, Spend { recipients: Vec::new(), ..spend(&[1], 1, 0) });
    assert!(!policy.needs_observed_spends(&renewal));

    policy.extensions.fee_budgets.insert("rule 0".to_owned(), HOURLY);
    assert!(policy.needs_observed_spends(&renewal));
}

#[test]
fn a_loose_signature_counts_once_only_with_an_observed_spend_of_exactly_its_coins() {
    let used_with = |coins: &[u8]| {
        let mut book = SpendBook::default();
        reserve(&mut book, &facts(1, Spend { is_loose: true, ..spend(&[1, 2], 1, 800) }));

        let inputs = coins.iter().copied().map(coin).collect();
        let seen = Reservation::observed(inputs, Amount::from_sat(700), &[], Some(NOW));
        book.observe([(Txid::all_zeros(), Some(seen))]);
        book.used(NOW, HOUR).to_sat()
    };

    assert_eq!([&[1, 2][..], &[2, 1]].map(used_with), [1_000; 2]);
    assert_eq!([&[1][..], &[1, 3], &[1, 2, 3]].map(used_with), [1_700; 3]);
}

#[test]
fn a_coin_is_free_again_while_a_block_has_ruled_out_its_signed_payment_unless_that_is_loose() {
    let other_payee = facts(2, spend(&[1], 2, 1_000));
    let policy = Policy { any_sighash: true, ..open() };

    for is_loose in [false, true] {
        let mut book = SpendBook::default();
        reserve(&mut book, &facts(1, Spend { is_loose, ..spend(&[1, 2], 1, 1_000) }));
        assert!(!signs(&policy, &other_payee, &book));

        book.compare_with_chain(&[coin(1)], |spent| *spent == coin(2));
        assert_eq!(signs(&policy, &other_payee, &book), !is_loose);

        book.compare_with_chain(&[coin(1)], |_| false);
        assert!(!signs(&policy, &other_payee, &book), "a reorganization has revived the payment");
    }
}
