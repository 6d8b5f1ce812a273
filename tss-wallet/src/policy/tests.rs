#![allow(clippy::unwrap_used, clippy::panic)]
mod approvals;
mod budgets;
mod closest;
mod comparison;
mod fees;
mod memory;
mod observed;
mod races;
mod restrictions;

use std::collections::BTreeSet;

use bitcoin::hashes::Hash;

use super::*;

const HOUR: u64 = 3_600;
const NOW: u64 = 1_000_000;

fn coin(number: u8) -> OutPoint {
    OutPoint::new(Txid::from_byte_array([number; 32]), 0)
}

fn script(number: u8) -> ScriptBuf {
    ScriptBuf::new_p2wpkh(&bitcoin::WPubkeyHash::from_byte_array([number; 20]))
}

fn spend(coins: &[u8], to: u8, sat: u64) -> Spend {
    Spend {
        txid: Txid::from_byte_array([to; 32]),
        inputs: coins.iter().map(|number| coin(*number)).collect(),
        recipients: vec![(script(to), Amount::from_sat(sat))],
        fee: Some(Amount::from_sat(200)),
        fee_at_most: None,
        vsize: Some(100),
        odd_sighash: None,
        exposed: Amount::ZERO,
        is_loose: false,
        unknown_prevout: None,
        unproven_prevout: None,
        may_sign_text: false,
    }
}

fn facts(request: u8, spend: Spend) -> Facts {
    Facts {
        request: [request; 32],
        coordinator: MemberId([1; 32]),
        subject: Subject::Transaction(spend),
        block_time: Some(NOW),
        tip_age_seconds: Some(60),
        time_of_day: Some(12 * 3_600),
        redirected: None,
        is_move_or_cancellation: false,
    }
}

fn rule(name: &str, conditions: Conditions, action: Action) -> Rule {
    Rule { name: name.to_owned(), conditions, action }
}

/// Strict guards, and a rule that signs all that passes them.
fn open() -> Policy {
    Policy { rules: vec![rule("all", Conditions::default(), Action::Sign)], ..Policy::strict() }
}

fn denial(policy: &Policy, facts: &Facts, book: &SpendBook) -> Denial {
    match policy.judge(facts, book) {
        Verdict::Refuse(denial) => denial,
        other => panic!("not refused: {other:?}"),
    }
}

/// What the operator hears with a question that no rule asks.
fn doubt(policy: &Policy, facts: &Facts, book: &SpendBook) -> Denial {
    match policy.judge(facts, book) {
        Verdict::Ask { why: Some(doubt), .. } => doubt,
        other => panic!("no doubt: {other:?}"),
    }
}

fn signs(policy: &Policy, facts: &Facts, book: &SpendBook) -> bool {
    matches!(policy.judge(facts, book), Verdict::Sign { .. })
}

fn reserve(book: &mut SpendBook, facts: &Facts) {
    book.insert(facts.request, Reservation::of(facts).unwrap());
}

#[test]
fn a_reservation_knows_its_payments_in_any_order() {
    let [one, other] = [(script(1), Amount::from_sat(1_000)), (script(2), Amount::from_sat(2_000))];
    let both = Spend { recipients: vec![one.clone(), other.clone()], ..spend(&[1], 1, 0) };
    let reservation = Reservation::of(&facts(1, both)).unwrap();
    assert!(reservation.pays(&[other.clone(), one.clone()]));
    assert!(!reservation.pays(&[(one.0, other.1), other]));
}

#[test]
fn without_rules_nothing_is_signed_and_only_regtest_has_a_default() {
    let request = facts(1, spend(&[1], 1, 1_000));
    assert_eq!(denial(&Policy::strict(), &request, &SpendBook::default()), Denial::NoRule);
    for network in [Network::Bitcoin, Network::Testnet, Network::Testnet4, Network::Signet] {
        assert_eq!(Policy::default_of(network), None);
    }
    assert!(signs(&Policy::default_of(Network::Regtest).unwrap(), &request, &SpendBook::default()));
}

#[test]
fn the_fee_caps_bind_at_their_figure() {
    let empty = SpendBook::default();
    let with = |fee: u64, vsize: u64| {
        facts(1, Spend { fee: Some(Amount::from_sat(fee)), vsize: Some(vsize), ..spend(&[1], 1, 1_000) })
    };
    let policy = Policy { max_fee: Some(Amount::from_sat(500)), max_fee_rate_sat_kvb: None, ..open() };
    assert!(signs(&policy, &with(500, 1), &empty));
    assert_eq!(denial(&policy, &with(501, 1), &empty), Denial::Fee { fee: 501, cap: 500 });
    let policy = Policy { max_fee: None, max_fee_rate_sat_kvb: Some(2_000), ..open() };
    assert!(signs(&policy, &with(200, 100), &empty));
    assert_eq!(denial(&policy, &with(201, 100), &empty), Denial::FeeRate { rate: 2_010, cap: 2_000 });
    let regtest = Policy::default_of(Network::Regtest).unwrap();
    let above = with(REGTEST_MAX_FEE.to_sat() + 1, 100);
    assert!(matches!(denial(&regtest, &above, &empty), Denial::Fee { .. }));
}

#[test]
fn what_is_not_known_denies() {
    let empty = SpendBook::default();
    let missing = |what: &str| Denial::Missing { what: what.to_owned() };
    let no_fee = facts(1, Spend { fee: None, ..spend(&[1], 1, 1_000) });
    assert_eq!(denial(&open(), &no_fee, &empty), missing("the fee"));
    for vsize in [None, Some(0)] {
        let no_size = facts(1, Spend { vsize, ..spend(&[1], 1, 1_000) });
        assert_eq!(denial(&open(), &no_size, &empty), missing("the size of the transaction"));
    }
    let limit = Limit { amount: Amount::ONE_BTC, window_seconds: HOUR };
    let limited = Policy { limits: vec![limit], ..open() };
    let no_time = Facts { block_time: None, ..facts(1, spend(&[1], 1, 1_000)) };
    assert_eq!(denial(&limited, &no_time, &empty), missing("the time of the last block"));
    let uncapped = Policy { max_fee: None, max_fee_rate_sat_kvb: None, ..limited.clone() };
    assert_eq!(denial(&uncapped, &no_fee, &empty), missing("the fee"));
    // In a rule it denies too: the next rule is not tried.
    let hours = Conditions { hours: Some(Hours { from_minute: 0, to_minute: 60 }), ..Conditions::default() };
    let rules = vec![rule("night", hours, Action::Ask), rule("all", Conditions::default(), Action::Sign)];
    let no_clock = Facts { time_of_day: None, ..facts(1, spend(&[1], 1, 1_000)) };
    assert_eq!(denial(&Policy { rules, ..open() }, &no_clock, &empty), missing("the time of day"));
    let in_rule = Conditions { limit: Some(limit), ..Conditions::default() };
    let rules = vec![rule("little", in_rule, Action::Sign), rule("all", Conditions::default(), Action::Sign)];
    assert_eq!(denial(&Policy { rules, ..open() }, &no_time, &empty), missing("the time of the last block"));
}

#[test]
fn unknown_coins_and_odd_sighash_types_are_for_those_who_allow_them() {
    let empty = SpendBook::default();
    let unknown = facts(1, Spend { unknown_prevout: Some(3), fee: None, ..spend(&[1], 1, 1_000) });
    assert_eq!(denial(&open(), &unknown, &empty), Denial::UnknownPrevout(3));
    let trusting = Policy { unknown_prevouts: true, ..open() };
    assert_eq!(denial(&trusting, &unknown, &empty), Denial::Missing { what: "the fee".to_owned() });
    let unproven = facts(1, Spend { unknown_prevout: Some(3), unproven_prevout: Some(3), ..spend(&[1], 1, 1_000) });
    assert_eq!(denial(&trusting, &unproven, &empty), Denial::UnprovenPrevout(3));
    let bounded = |sat| {
        let fee_at_most = Some(Amount::from_sat(sat));
        facts(1, Spend { unknown_prevout: Some(3), fee: None, fee_at_most, ..spend(&[1], 1, 1_000) })
    };
    assert!(signs(&trusting, &bounded(1_000), &empty));
    let text = facts(1, Spend { unknown_prevout: Some(0), may_sign_text: true, ..spend(&[1], 1, 0) });
    assert_eq!(denial(&trusting, &text, &empty), Denial::Messages);
    assert!(signs(&Policy { messages: true, ..trusting.clone() }, &text, &empty));
    let capped = Policy { max_fee: Some(Amount::from_sat(999)), ..trusting };
    assert_eq!(denial(&capped, &bounded(1_000), &empty), Denial::Fee { fee: 1_000, cap: 999 });
    let odd = facts(1, Spend { odd_sighash: Some(2), ..spend(&[1], 1, 1_000) });
    assert_eq!(denial(&open(), &odd, &empty), Denial::Sighash(2));
    assert!(signs(&Policy { any_sighash: true, ..open() }, &odd, &empty));
}

#[test]
fn a_coin_whose_signature_leaves_the_outputs_open_counts_as_paid_away_to_anyone() {
    let empty = SpendBook::default();
    let spent = |exposed| {
        let (odd_sighash, exposed) = (Some(0), Amount::from_sat(exposed));
        // All that it says to pay is change.
        facts(1, Spend { recipients: Vec::new(), odd_sighash, exposed, ..spend(&[1], 1, 1_000) })
    };
    let conditions = [
        Conditions { max_amount: Some(Amount::from_sat(5_000)), ..Conditions::default() },
        Conditions { recipients: Some(Vec::new()), ..Conditions::default() },
        Conditions {
            limit: Some(Limit { amount: Amount::from_sat(5_200), window_seconds: 3_600 }),
            ..Conditions::default()
        },
    ];
    for conditions in conditions {
        let rules = vec![Rule { name: "small".to_owned(), conditions: conditions.clone(), action: Action::Sign }];
        let policy = Policy { any_sighash: true, rules, ..open() };
        assert!(signs(&policy, &spent(0), &empty), "{conditions:?}");
        assert_eq!(denial(&policy, &spent(5_001), &empty), Denial::NoRule, "{conditions:?}");
    }
}

#[test]
fn spends_whose_common_coin_can_be_taken_out_count_each() {
    let limit = Limit { amount: Amount::from_sat(2_000), window_seconds: HOUR };
    let policy = Policy { limits: vec![limit], any_sighash: true, resign: true, ..open() };
    for (is_loose, both) in [(false, true), (true, false)] {
        let (odd_sighash, spend) = (Some(0), |coins: &[u8]| Spend { is_loose, ..spend(coins, 1, 1_000) });
        let [first, second] =
            [(1, [1, 9]), (2, [2, 9])].map(|(request, coins)| facts(request, Spend { odd_sighash, ..spend(&coins) }));
        let mut book = SpendBook::default();
        assert!(signs(&policy, &first, &book));
        reserve(&mut book, &first);
        assert_eq!(signs(&policy, &second, &book), both, "{is_loose}");
    }
}

#[test]
fn what_could_not_be_remembered_is_not_signed_where_it_must_be() {
    let empty = SpendBook::default();
    let no_caps = Policy { max_fee: None, max_fee_rate_sat_kvb: None, ..open() };
    let no_fee = facts(1, Spend { fee: None, ..spend(&[1], 1, 1_000) });
    let no_time = Facts { block_time: None, ..facts(1, spend(&[1], 1, 1_000)) };
    for (request, what) in [(no_fee, "the fee"), (no_time, "the time of the last block")] {
        assert_eq!(denial(&no_caps, &request, &empty), Denial::Missing { what: what.to_owned() });
        assert!(signs(&Policy { resign: true, ..no_caps.clone() }, &request, &empty), "nothing is remembered");
    }
}

#[test]
fn what_is_being_signed_counts_for_its_coordinator_alone_until_a_share_leaves() {
    let limit = Limit { amount: Amount::from_sat(2_000), window_seconds: HOUR };
    let policy = Policy { limits: vec![limit], ..open() };
    let (first, more) = (facts(1, spend(&[1], 1, 1_000)), facts(2, spend(&[2], 1, 1_000)));
    let other = facts(3, spend(&[1], 2, 1_000));
    let by_another = |facts: &Facts| Facts { coordinator: MemberId([2; 32]), ..facts.clone() };
    let mut book = SpendBook::default();
    let hold = |book: &mut SpendBook| book.hold(first.request, Reservation::of(&first).unwrap(), first.coordinator);
    let refused = |book: &SpendBook| [&more, &other].map(|facts| !signs(&policy, facts, book));
    let refused_to_another = |book: &SpendBook| [&more, &other].map(|facts| !signs(&policy, &by_another(facts), book));
    hold(&mut book);
    hold(&mut book);
    assert_eq!((refused(&book), refused_to_another(&book)), ([true; 2], [false; 2]));
    book.let_go(&first.request);
    assert_eq!(refused(&book), [true; 2], "another attempt is under way");
    book.let_go(&first.request);
    assert_eq!((refused(&book), book.is_empty()), ([false; 2], true));
    // One attempt gives a share, and another one does not.
    hold(&mut book);
    hold(&mut book);
    reserve(&mut book, &first);
    book.let_go(&first.request);
    hold(&mut book);
    book.let_go(&first.request);
    assert_eq!((refused(&book), refused_to_another(&book)), ([true; 2], [true; 2]));
}

#[test]
fn messages_need_leave_and_a_rule_without_conditions_on_payments() {
    let empty = SpendBook::default();
    let message = Facts { subject: Subject::Message, ..facts(1, spend(&[], 1, 0)) };
    assert_eq!(denial(&open(), &message, &empty), Denial::Messages);
    let policy = Policy { messages: true, ..open() };
    assert!(signs(&policy, &message, &empty));
    let conditions = [
        Conditions { max_amount: Some(Amount::MAX), ..Conditions::default() },
        Conditions { recipients: Some(Vec::new()), ..Conditions::default() },
        Conditions { limit: Some(Limit { amount: Amount::MAX, window_seconds: HOUR }), ..Conditions::default() },
    ];
    for conditions in conditions {
        let policy = Policy { messages: true, rules: vec![rule("pay", conditions, Action::Sign)], ..open() };
        assert_eq!(denial(&policy, &message, &empty), Denial::NoRule);
    }
}

#[test]
fn an_old_tip_and_initial_download_deny() {
    let empty = SpendBook::default();
    let policy = Policy { max_tip_age_seconds: Some(60), ..open() };
    let at = |age| Facts { tip_age_seconds: age, ..facts(1, spend(&[1], 1, 1_000)) };
    assert!(signs(&policy, &at(Some(60)), &empty));
    assert_eq!(denial(&policy, &at(Some(61)), &empty), Denial::NotCurrent);
    assert_eq!(denial(&policy, &at(None), &empty), Denial::NotCurrent);
    assert!(signs(&Policy { max_tip_age_seconds: None, ..policy }, &at(None), &empty));
}

#[test]
fn the_first_rule_that_fits_decides() {
    let empty = SpendBook::default();
    let upto = |sat| Conditions { max_amount: Some(Amount::from_sat(sat)), ..Conditions::default() };
    let rules = vec![
        rule("small", upto(1_000), Action::Sign),
        rule("middle", upto(5_000), Action::Ask),
        rule("rest", Conditions::default(), Action::Refuse),
    ];
    let policy = Policy { rules, ..open() };
    let judge = |sat| policy.judge(&facts(1, spend(&[1], 1, sat)), &empty);
    assert_eq!(judge(1_000), Verdict::Sign { rule: "small".to_owned() });
    assert_eq!(judge(1_001), Verdict::Ask { rule: "middle".to_owned(), why: None });
    assert_eq!(judge(5_001), Verdict::Refuse(Denial::Rule("rest".to_owned())));
}

#[test]
fn coordinators_hours_and_recipients_are_conditions() {
    let empty = SpendBook::default();
    let with = |conditions| Policy { rules: vec![rule("only", conditions, Action::Sign)], ..open() };
    let request = facts(1, spend(&[1], 7, 1_000));

    let policy = with(Conditions { coordinators: Some(BTreeSet::from([MemberId([1; 32])])), ..Conditions::default() });
    assert!(signs(&policy, &request, &empty));
    assert!(!signs(&policy, &Facts { coordinator: MemberId([2; 32]), ..request.clone() }, &empty));

    let at = |hours: (u16, u16), minute: u32| {
        let hours = Hours { from_minute: hours.0, to_minute: hours.1 };
        let policy = with(Conditions { hours: Some(hours), ..Conditions::default() });
        signs(&policy, &Facts { time_of_day: Some(minute * 60 + 59), ..request.clone() }, &empty)
    };
    assert!(at((540, 1_020), 540) && at((540, 1_020), 1_019));
    assert!(!at((540, 1_020), 539) && !at((540, 1_020), 1_020));
    assert!(at((1_320, 360), 1_320) && at((1_320, 360), 0) && at((1_320, 360), 359));
    assert!(!at((1_320, 360), 360) && !at((1_320, 360), 1_319));

    let address = bitcoin::Address::from_script(&script(7), Network::Regtest).unwrap().to_string();
    let allowed = vec![Destination::parse(&address, Network::Regtest).unwrap()];
    let policy = with(Conditions { recipients: Some(allowed), ..Conditions::default() });
    assert!(signs(&policy, &request, &empty));
    let mut two = spend(&[1], 7, 1_000);
    two.recipients.push((script(8), Amount::from_sat(1)));
    assert!(!signs(&policy, &facts(1, two), &empty));
}

#[test]
fn a_rule_that_refuses_or_asks_is_not_escaped_by_paying_somebody_else_too() {
    let address = bitcoin::Address::from_script(&script(1), Network::Regtest).unwrap().to_string();
    let recipients = Some(vec![Destination::parse(&address, Network::Regtest).unwrap()]);
    let about = |action| rule("one", Conditions { recipients: recipients.clone(), ..Conditions::default() }, action);
    let judge = |action, rest: Option<Action>, to: &[u8], exposed| {
        let rules = [about(action)].into_iter().chain(rest.map(|rest| rule("rest", Conditions::default(), rest)));
        let recipients = to.iter().map(|to| (script(*to), Amount::ONE_SAT)).collect();
        let spend = Spend { recipients, exposed: Amount::from_sat(exposed), ..spend(&[1], 1, 0) };
        Policy { rules: rules.collect(), ..open() }.judge(&facts(1, spend), &SpendBook::default())
    };
    let refused = |name: &str| Verdict::Refuse(Denial::Rule(name.to_owned()));
    let (asked, signed) = (Verdict::Ask { rule: "one".into(), why: None }, Verdict::Sign { rule: "rest".into() });
    for (to, exposed) in [(&[2, 1][..], 0), (&[2], 1)] {
        assert_eq!(judge(Action::Refuse, Some(Action::Sign), to, exposed), refused("one"));
        assert_eq!(judge(Action::Ask, Some(Action::Sign), to, exposed), asked);
        assert_eq!(judge(Action::Ask, Some(Action::Refuse), to, exposed), refused("rest"));
        assert_eq!(judge(Action::Ask, None, to, exposed), Verdict::Refuse(Denial::NoRule));
    }
    assert_eq!(judge(Action::Ask, Some(Action::Refuse), &[1], 0), asked);
    for (action, to) in
        [(Action::Refuse, &[2][..]), (Action::Refuse, &[]), (Action::Ask, &[2]), (Action::Sign, &[1, 2])]
    {
        assert_eq!(judge(action, Some(Action::Sign), to, 0), signed);
    }
}

#[test]
fn an_allow_list_takes_addresses_of_the_network_and_descriptors() {
    let xpub = "tpubD6NzVbkrYhZ4WaWSyoBvQwbpLkojyoTZPRsgXELWz3Popb3qkjcJyJUGLnL4qHHoQvao8ESaAstxYSnhyswJ76uZPStJRJCTKvosUCJZL5B";
    let ranged = Destination::parse(&format!("wpkh({xpub}/0/*)"), Network::Regtest).unwrap();
    let descriptor: miniscript::Descriptor<miniscript::DescriptorPublicKey> =
        format!("wpkh({xpub}/0/*)").parse().unwrap();
    let policy = |to: Destination| Policy {
        rules: vec![rule("to", Conditions { recipients: Some(vec![to]), ..Conditions::default() }, Action::Sign)],
        ..open()
    };
    for (index, fits) in [(0, true), (999, true), (1_000, false)] {
        let script = descriptor.at_derivation_index(index).unwrap().script_pubkey();
        let mut paid = spend(&[1], 1, 1_000);
        paid.recipients = vec![(script, Amount::from_sat(1_000))];
        assert_eq!(signs(&policy(ranged.clone()), &facts(1, paid), &SpendBook::default()), fits, "{index}");
    }
    assert!(matches!(
        Destination::parse("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", Network::Regtest),
        Err(DestinationError::Neither(_))
    ));
    assert!(matches!(
        Destination::parse(&format!("wpkh({xpub}/0'/*)"), Network::Regtest),
        Err(DestinationError::Hardened(_) | DestinationError::Neither(_))
    ));
}

#[test]
fn a_policy_out_of_bounds_cannot_be_set() {
    let named = |name: &str| rule(name, Conditions::default(), Action::Sign);
    let limit = |window_seconds| Limit { amount: Amount::ONE_BTC, window_seconds };
    let ok = Policy { rules: vec![named("a"), named("b")], limits: vec![limit(MAX_WINDOW_SECONDS)], ..open() };
    assert_eq!(ok.validate(), Ok(()));
    let many: Vec<Rule> = (0..=MAX_RULES).map(|number| named(&number.to_string())).collect();
    assert_eq!(Policy { rules: many[..MAX_RULES].to_vec(), ..ok.clone() }.validate(), Ok(()));
    assert_eq!(Policy { rules: many, ..ok.clone() }.validate(), Err(PolicyError::Rules(MAX_RULES)));
    assert_eq!(Policy { limits: vec![limit(1); MAX_LIMITS], ..ok.clone() }.validate(), Ok(()));
    let limits = vec![limit(1); MAX_LIMITS + 1];
    assert_eq!(Policy { limits, ..ok.clone() }.validate(), Err(PolicyError::Limits(MAX_LIMITS)));
    for window in [0, MAX_WINDOW_SECONDS + 1] {
        let limits = vec![limit(window)];
        let error = Policy { limits, ..ok.clone() }.validate();
        assert_eq!(error, Err(PolicyError::Window(MAX_WINDOW_SECONDS)));
    }
    for name in [String::new(), "x".repeat(MAX_NAME_BYTES + 1)] {
        let error = Policy { rules: vec![named(&name)], ..ok.clone() }.validate();
        assert_eq!(error, Err(PolicyError::Name(MAX_NAME_BYTES)));
    }
    assert_eq!(Policy { rules: vec![named(&"x".repeat(MAX_NAME_BYTES))], ..ok.clone() }.validate(), Ok(()));
    let twice = Policy { rules: vec![named("a"), named("a")], ..ok.clone() };
    assert_eq!(twice.validate(), Err(PolicyError::NameTwice("a".to_owned())));
    let address = bitcoin::Address::from_script(&script(7), Network::Regtest).unwrap().to_string();
    let to = Destination::parse(&address, Network::Regtest).unwrap();
    let with = |count: usize| {
        let conditions = Conditions { recipients: Some(vec![to.clone(); count]), ..Conditions::default() };
        Policy { rules: vec![rule("r", conditions, Action::Sign)], ..ok.clone() }.validate()
    };
    assert_eq!(with(MAX_DESTINATIONS), Ok(()));
    assert_eq!(with(MAX_DESTINATIONS + 1), Err(PolicyError::Destinations("r".to_owned(), MAX_DESTINATIONS)));
    for (from_minute, to_minute, fits) in
        [(0, 1_440, true), (1_439, 0, true), (1_440, 3, false), (0, 1_441, false), (5, 5, false)]
    {
        let conditions = Conditions { hours: Some(Hours { from_minute, to_minute }), ..Conditions::default() };
        let policy = Policy { rules: vec![rule("r", conditions, Action::Sign)], ..ok.clone() };
        let expected = if fits { Ok(()) } else { Err(PolicyError::Hours("r".to_owned())) };
        assert_eq!(policy.validate(), expected, "{from_minute}-{to_minute}");
    }
}

#[test]
fn what_a_limit_is_worth_with_members_compromised() {
    let worth = [0, 1, 2, 3, 6].map(|compromised| limit_ratio(5, 3, compromised));
    assert_eq!(worth, [Some((5, 3)), Some((4, 2)), Some((3, 1)), None, None]);
    assert_eq!([limit_ratio(3, 2, 0), limit_ratio(3, 2, 1)], [Some((3, 2)), Some((2, 1))]);
}

#[test]
fn a_policy_is_read_as_it_was_written() {
    let address = bitcoin::Address::from_script(&script(7), Network::Regtest).unwrap().to_string();
    let conditions = Conditions {
        max_amount: Some(Amount::ONE_BTC),
        recipients: Some(vec![Destination::parse(&address, Network::Regtest).unwrap()]),
        coordinators: Some(BTreeSet::from([MemberId([1; 32])])),
        hours: Some(Hours { from_minute: 1, to_minute: 2 }),
        limit: Some(Limit { amount: Amount::ONE_BTC, window_seconds: HOUR }),
    };
    let policy = Policy { rules: vec![rule("r", conditions, Action::Ask)], ..open() };
    let bytes = postcard::to_vec(&policy).unwrap();
    assert_eq!(postcard::from_bytes::<Policy>(&bytes).unwrap(), policy);
}

#[test]
fn the_figures_that_operators_are_told() {
    assert_eq!(MAX_WINDOW_SECONDS, 31_622_400);
    assert_eq!(REGTEST_MAX_FEE, Amount::from_int_btc(50));
    assert_eq!(Policy::strict().max_tip_age_seconds, Some(86_400));
}

/// None can be set; a policy that has some all the same is read like one over midnight.
#[test]
fn hours_that_end_where_they_begin_are_the_whole_day() {
    let conditions = Conditions { hours: Some(Hours { from_minute: 60, to_minute: 60 }), ..Conditions::default() };
    let policy = Policy { rules: vec![rule("only", conditions, Action::Sign)], ..open() };
    assert!(signs(&policy, &facts(1, spend(&[1], 1, 1_000)), &SpendBook::default()));
}

#[test]
fn a_refusal_names_the_setting_that_would_allow_the_request() {
    let missing = |what: &str| Denial::Missing { what: what.to_owned() };
    for (denial, setting) in [
        (Denial::Fee { fee: 2, cap: 1 }, "max_fee"),
        (Denial::FeeRate { rate: 2, cap: 1 }, "max_feerate"),
        (Denial::Limit { total: 2, limit: 1, seconds: 1 }, "limits"),
        (Denial::Sighash(0), "any_sighash"),
        (Denial::UnknownPrevout(0), "unknown_prevouts"),
        (Denial::Messages, "messages"),
        (Denial::cross_scheme(0), "cross_scheme"),
        (Denial::NotCurrent, "max_tip_age"),
        (Denial::NoRule, "rules"),
        (Denial::Rule("a".to_owned()), "rules"),
        (missing(FEE), "max_fee"),
        (missing(SIZE), "max_feerate"),
        (missing(BLOCK_TIME), "resign"),
        (missing(TIME_OF_DAY), "hours"),
    ] {
        let text = denial.to_string();
        let (_, remedy) = text.split_once("; to allow it, ").unwrap();
        assert!(remedy.split([' ', ',']).any(|word| word == setting), "{text}");
    }
}
