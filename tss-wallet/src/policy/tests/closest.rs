//! A refusal names the rule that comes closest.

use super::*;

/// What the operator and another coordinator are told of a payment of 1 BTC at noon.
fn told(rules: &[(&str, Conditions)]) -> [String; 2] {
    let rules = rules.iter().map(|(name, conditions)| rule(name, conditions.clone(), Action::Sign)).collect();
    let policy = FullPolicy::new(Policy { rules, ..open() }, Restrictions::default(), 0);
    let closest = policy.closest_rule(&facts(1, spend(&[1], 1, 100_000_000)), &SpendBook::default()).unwrap();
    let denials = [closest.for_operator(), closest.for_coordinator()];
    assert!(denials.iter().all(Denial::is_no_rule));
    denials.map(|denial| denial.to_string())
}

#[test]
fn the_coordinator_gets_no_figure_and_hears_of_no_rule_that_is_not_for_it() {
    let any = Conditions::default();
    let upkeep = ("upkeep", Conditions { recipients: Some(Vec::new()), ..any.clone() });
    let night = ("night", Conditions { hours: Some(Hours { from_minute: 0, to_minute: 60 }), ..any.clone() });
    let limit = Some(Limit { amount: Amount::ONE_BTC, window_seconds: 86_400 });
    let daily = ("daily", Conditions { limit, ..any.clone() });
    let board = ("board", Conditions { coordinators: Some([MemberId([2; 32])].into()), ..any });

    let [operator, coordinator] = told(&[night.clone(), daily, upkeep.clone()]);
    assert!(operator.contains("\"daily\" comes closest, but fails on limit (1.000002 BTC would leave"), "{operator}");
    assert!(coordinator.contains("\"daily\" comes closest, but fails on limit;"), "{coordinator}");
    assert!(told(&[night, board.clone()])[0].contains("hours (it applies from 00:00 to 01:00 UTC)"));
    for hidden in [upkeep, board] {
        let [operator, coordinator] = told(std::slice::from_ref(&hidden));
        assert!(operator.contains(hidden.0), "{operator}");
        assert_eq!(coordinator, Denial::NoRule.to_string());
    }
    assert!(!Denial::Rule("blocked".to_owned()).is_no_rule());
}
