//! What rests on the book: rolling limits, and coins that were signed for before.

use super::*;

#[test]
fn a_rolling_limit_counts_fees_and_forgets_after_its_window() {
    let limit = Limit { amount: Amount::from_sat(3_000), window_seconds: HOUR };
    let policy = Policy { limits: vec![limit], ..open() };
    let mut book = SpendBook::default();
    let first = facts(1, spend(&[1], 1, 1_300));
    assert!(signs(&policy, &first, &book));
    reserve(&mut book, &first);
    assert!(signs(&policy, &first, &book), "a repeated request counts once");
    assert!(signs(&policy, &facts(2, spend(&[2], 2, 1_300)), &book));
    let above = facts(2, spend(&[2], 2, 1_301));
    assert_eq!(denial(&policy, &above, &book), Denial::Limit { total: 3_001, limit: 3_000, seconds: HOUR });
    let at = |time| Facts { block_time: Some(time), ..above.clone() };
    assert!(!signs(&policy, &at(NOW + HOUR - 1), &book));
    assert!(signs(&policy, &at(NOW + HOUR), &book));
}

#[test]
fn a_limit_in_a_rule_passes_on_to_the_next() {
    let limit = Limit { amount: Amount::from_sat(1_200), window_seconds: HOUR };
    let little = Conditions { limit: Some(limit), ..Conditions::default() };
    let rules = vec![rule("little", little, Action::Sign), rule("more", Conditions::default(), Action::Ask)];
    let policy = Policy { rules, ..open() };
    let mut book = SpendBook::default();
    let first = facts(1, spend(&[1], 1, 1_000));
    assert!(signs(&policy, &first, &book));
    reserve(&mut book, &first);
    assert_eq!(policy.judge(&facts(2, spend(&[2], 1, 1)), &book), Verdict::Ask { rule: "more".to_owned(), why: None });
}

#[test]
fn conflicting_spends_count_once_at_their_largest() {
    let limit = Limit { amount: Amount::from_sat(10_000), window_seconds: HOUR };
    let policy = Policy { limits: vec![limit], resign: true, ..open() };
    let mut book = SpendBook::default();
    reserve(&mut book, &facts(1, spend(&[1], 1, 5_800)));
    reserve(&mut book, &facts(2, spend(&[1, 2], 1, 6_800)));
    // Both spend coin 1: 7,000 at most. A third on the same coin changes nothing as long as it is smaller.
    assert!(signs(&policy, &facts(3, spend(&[1], 2, 6_000)), &book));
    assert!(signs(&policy, &facts(3, spend(&[3], 2, 2_800)), &book));
    assert!(!signs(&policy, &facts(3, spend(&[3], 2, 2_801)), &book));
}

#[test]
fn spends_in_a_chain_of_conflicts_are_never_counted_too_low() {
    // 1 and 3 can both confirm; 2 conflicts with each of them.
    let limit = Limit { amount: Amount::from_sat(8_000), window_seconds: HOUR };
    let policy = Policy { limits: vec![limit], resign: true, ..open() };
    let mut book = SpendBook::default();
    reserve(&mut book, &facts(1, spend(&[1], 1, 3_800)));
    reserve(&mut book, &facts(2, spend(&[1, 2], 1, 1_800)));
    assert!(signs(&policy, &facts(3, spend(&[2], 1, 3_800)), &book));
    assert!(!signs(&policy, &facts(3, spend(&[2], 1, 3_801)), &book));
}

#[test]
fn a_signed_coin_goes_to_no_other_recipients_unless_allowed() {
    let mut book = SpendBook::default();
    let first = facts(1, spend(&[1, 2], 1, 1_000));
    reserve(&mut book, &first);
    let other = facts(2, spend(&[2], 2, 1_000));
    assert_eq!(doubt(&open(), &other, &book), Denial::Resign(coin(2).to_string()));
    assert_eq!(denial(&Policy { rules: Vec::new(), ..open() }, &other, &book), Denial::NoRule);
    assert!(signs(&Policy { resign: true, ..open() }, &other, &book));
    // A replacement with a higher fee pays the same.
    let bumped = facts(3, Spend { fee: Some(Amount::from_sat(400)), ..spend(&[2], 1, 1_000) });
    assert!(signs(&open(), &bumped, &book));
    assert!(!signs(&open(), &facts(3, spend(&[2], 1, 1_001)), &book));
    assert!(signs(&open(), &first, &book), "the same request again");
    assert!(signs(&open(), &facts(4, spend(&[3], 2, 1_000)), &book), "another coin");
    let seen = Facts { redirected: Some(coin(3)), ..facts(5, spend(&[3], 2, 1_000)) };
    assert_eq!(doubt(&open(), &seen, &book), Denial::Resign(coin(3).to_string()), "others signed for it");
    assert!(signs(&Policy { resign: true, ..open() }, &seen, &book));
}

#[test]
fn a_cancellation_asks_but_a_coin_signed_only_for_change_is_free() {
    let to_change = |coin: u8, is_loose| Spend { recipients: Vec::new(), is_loose, ..spend(&[coin], 1, 1_000) };
    let paid = facts(2, spend(&[1], 2, 1_000));
    for (is_loose, asks) in [(false, false), (true, true)] {
        let mut book = SpendBook::default();
        reserve(&mut book, &facts(1, to_change(1, is_loose)));
        assert_eq!(signs(&open(), &paid, &book), !asks, "after it, loose: {is_loose}");
        let mut book = SpendBook::default();
        reserve(&mut book, &paid);
        let cancellation = facts(3, to_change(1, is_loose));
        assert_eq!(doubt(&open(), &cancellation, &book), Denial::Resign(coin(1).to_string()));
        assert!(signs(&Policy { resign: true, ..open() }, &cancellation, &book));
    }
}

#[test]
fn a_coin_that_was_signed_for_often_is_asked_about() {
    let mut book = SpendBook::default();
    for number in 0..MAX_SPENDS_OF_A_COIN {
        let again = Facts { request: [u8::try_from(number).unwrap(); 32], ..facts(0, spend(&[1, 2], 1, 1_000)) };
        assert!(signs(&open(), &again, &book), "{number}");
        reserve(&mut book, &again);
    }
    let once_more = facts(200, spend(&[2, 3], 1, 1_000));
    assert_eq!(doubt(&open(), &once_more, &book), Denial::Often(coin(2).to_string(), MAX_SPENDS_OF_A_COIN));
    assert!(signs(&open(), &facts(201, spend(&[3], 1, 1_000)), &book));
    assert!(signs(&Policy { resign: true, ..open() }, &once_more, &book), "nothing is remembered");
}

#[test]
fn coins_that_anybody_can_make_up_do_not_fill_the_book() {
    let (policy, mut book) = (Policy { unknown_prevouts: true, ..open() }, SpendBook::default());
    let made_up = |count: usize| (0..count as u32).map(|vout| OutPoint { vout, ..coin(9) }).collect();
    reserve(&mut book, &facts(1, Spend { inputs: made_up(MAX_REMEMBERED_COINS - 1), ..spend(&[], 1, 0) }));
    let unknown = |number| facts(number, Spend { unknown_prevout: Some(0), ..spend(&[number], 1, 1_000) });
    assert!(signs(&policy, &unknown(2), &book));
    reserve(&mut book, &unknown(2));
    assert_eq!(doubt(&policy, &unknown(3), &book), Denial::ManyCoins(0));
    assert!(signs(&policy, &facts(3, spend(&[3], 1, 1_000)), &book), "one that the node knows");
}

#[test]
fn a_request_is_remembered_with_all_coins_that_were_signed_for_under_its_name() {
    let mut book = SpendBook::default();
    reserve(&mut book, &facts(1, spend(&[1], 1, 1_000)));
    let second = Reservation::of(&facts(1, spend(&[2], 1, 1_000))).unwrap();
    assert_eq!(book.with_known(&[2; 32], second.clone()), second);
    let both = book.with_known(&[1; 32], second);
    assert_eq!(both.inputs, [coin(2), coin(1)]);
    assert_eq!(book.with_known(&[1; 32], both.clone()), both, "each once");
    let cheaper = Reservation::of(&facts(1, spend(&[1], 1, 10))).unwrap();
    assert_eq!(book.with_known(&[1; 32], cheaper).outflow, both.outflow, "what was known once counts");
}

#[test]
fn the_book_knows_for_what_a_share_has_left() {
    let (mut book, request) = (SpendBook::default(), facts(1, spend(&[1], 1, 1_000)));
    assert!(!book.has_left(&request.request));
    book.hold(request.request, Reservation::of(&request).unwrap(), request.coordinator);
    assert!(!book.has_left(&request.request));
    reserve(&mut book, &request);
    assert!(book.has_left(&request.request));
}

#[test]
fn the_book_forgets_only_what_is_older() {
    let mut book = SpendBook::default();
    assert_eq!((book.len(), book.is_empty()), (0, true));
    reserve(&mut book, &facts(1, spend(&[1], 1, 1_000)));
    reserve(&mut book, &Facts { block_time: Some(NOW + 1), ..facts(2, spend(&[2], 1, 1_000)) });
    assert!(book.forget_before(NOW).is_empty());
    assert_eq!(book.forget_before(NOW + 1), [[1; 32]]);
    assert!(book.get(&[1; 32]).is_none() && book.get(&[2; 32]).is_some());
    assert_eq!((book.len(), book.is_empty()), (1, false));
}

#[test]
fn how_long_the_book_must_remember() {
    let limit = |window_seconds| Limit { amount: Amount::ONE_BTC, window_seconds };
    let in_rule = Conditions { limit: Some(limit(9)), ..Conditions::default() };
    let rules = vec![rule("r", in_rule, Action::Sign)];
    let policy = Policy { resign: true, limits: vec![limit(5)], rules, ..open() };
    assert_eq!(policy.memory_seconds(), Some(9));
    assert_eq!(Policy { resign: true, ..open() }.memory_seconds(), None);
    assert_eq!(open().memory_seconds(), Some(MAX_WINDOW_SECONDS));
}
