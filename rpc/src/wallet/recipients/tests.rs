#![allow(clippy::unwrap_used, clippy::panic)]

use super::*;

const FIRST: &str = "bcrt1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqdku202";
const SECOND: &str = "bcrt1qqyqszqgpqyqszqgpqyqszqgpqyqszqgpvxat9t";

/// `@1` and `@2` stand for two addresses.
fn list(text: &str, unit: Option<Unit>, mark: Option<char>) -> Result<List, Problem> {
    read(&text.replace("@1", FIRST).replace("@2", SECOND), Network::Regtest, unit, mark)
}

fn sats(text: &str, unit: Option<Unit>, mark: Option<char>) -> Vec<u64> {
    let list = list(text, unit, mark).unwrap_or_else(|problem| panic!("{text}: {problem:?}"));
    list.recipients.iter().map(|recipient| recipient.amount.to_sat()).collect()
}

#[test]
fn spellings_of_one_list_give_the_same_payments() {
    for text in [
        "@1,0.5\n@2,1.25",
        "@1 0,5\n@2   1,25 BTC\n",
        "\u{feff}address;amount;label\r\n@1;0,5;Ann\r\n;;\r\n@2;1,25;\"Bob; \"\"B\"\"\"\r\n",
        "sep=;\rPayroll;;\rName;Betrag (BTC);Address\rAnn;0,50;@1\rBob;1,250;@2\rTotal;1,75;\r",
        "Amount (USD)\tWallet\tsats\n9\t@1\t50,000,000\n8\t@2\t125 000 000",
        "address,amount,currency\n@1,\"0,5\",BTC\n@2,\"125,000,000\",sats",
        ",@1, .5 ,,\n,@2,₿1.2500000000,,",
        "bitcoin:@1?amount=0.5&label=Ann\nBITCOIN:@2?other=x&amount=1.25",
    ] {
        assert_eq!(sats(text, None, None), [50_000_000, 125_000_000], "{text}");
    }
}

#[test]
fn labels_are_kept_and_unused_text_is_reported() {
    let read =
        list("March\naddress,amount,team,name\n@1,0.5,x,\"Ann, Ltd\"\nbitcoin:@2?label=Zo%C3%AB,1,y,", None, None);
    let read = read.unwrap();
    assert_eq!([&read.recipients[0].label, &read.recipients[1].label], ["Ann, Ltd", "Zoë"]);
    assert_eq!(read.skipped, ["The column \"team\" is not used", "Line 1 is not a payment: March"]);
}

#[test]
fn an_ambiguous_amount_is_a_question_until_an_option_answers_it() {
    assert!(matches!(list("@1;5000", None, None), Err(Problem::Unit { line: 1, .. })));
    assert!(matches!(list("@1;0.5 BTC\n@2;5000", None, None), Err(Problem::Unit { line: 2, .. })));
    assert_eq!(sats("@1;5000", Some(Unit::Sat), None), [5_000]);
    for text in ["@1;1,250", "@1;1.250 BTC"] {
        assert!(matches!(list(text, Some(Unit::Btc), None), Err(Problem::DecimalMark { .. })), "{text}");
    }
    assert_eq!(sats("@1;1,250", Some(Unit::Btc), Some(',')), [125_000_000]);
    assert_eq!(sats("@1;1,250", Some(Unit::Btc), Some('.')), [125_000_000_000]);
    assert_eq!(sats("@1;1.250 sats\n@2;1,250 sats", None, None), [1_250, 1_250]);
    assert_eq!(sats("@1;0,125", None, None), [12_500_000]);
}

#[test]
fn what_could_be_misread_is_refused_with_its_line() {
    for (text, line, cause) in [
        ("@1,1,5", 1, "one amount or two columns"),
        ("address,amount\n@1,1,5", 2, "more cells than headings"),
        ("address,amount (USD)\n@1,15.5", 1, "not a header with a column of BTC"),
        ("address,amount,currency\n@1,15.5,EUR", 2, "not BTC or sats"),
        ("@1;15.5;EUR", 1, "Convert it"),
        ("@1;$15.5", 1, "not an amount"),
        ("@1;-0.5", 1, "not an amount"),
        ("@1;1.23E-05", 1, "rounded"),
        ("@1;0.123456789", 1, "fraction of a sat"),
        ("@1;0.5 sats", 1, "fraction of a sat"),
        ("@1;0 BTC", 1, "too small"),
        ("@1;22000000 BTC", 1, "more than exists"),
        ("@1;0.5\n@2", 2, "missing"),
        ("@1;0.5\n@1;0.5", 2, "also on line 1"),
        ("address;amount\n@1x;0.5\n@2;0.5", 2, "typing error"),
        ("@1,0.5,\"Ann\n@2,0.5,Bob", 1, "not closed"),
        ("@1,0.5,\"Ann\n@2,0.5,Bob\"", 1, "not closed"),
        ("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4;0.5", 1, "another network"),
        ("bitcoin:@1?amount=0.5&req-escrow=1", 1, "req-escrow"),
        ("bitcoin:@1?amount=1,1", 1, "one amount or two columns"),
        ("bitcoin:@1?amount=half", 1, "link's amount"),
        ("bitcoin:@1?amount=0.5;0.6", 1, "the link asks for"),
        ("", 1, "enter an address"),
    ] {
        let problem = list(text, None, None).unwrap_err();
        let fits = matches!(&problem, Problem::Invalid { line: at, reason } if *at == line && reason.contains(cause));
        assert!(fits, "{text}: {problem:?}");
    }
}
