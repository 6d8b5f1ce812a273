//! A pending request in plain words.

use crate::cli::format::{ago, btc, count, duration};
use crate::cli::members::Members;
use crate::cli::node::{items, text};
use crate::json::Value;

const SHORT_REQUEST_ID: usize = 8;

/// The lines that describe a row of `listpendingapprovals`.
pub fn lines(request: &Value, members: &Members, now: i64) -> Vec<String> {
    let id: String = text(request, "id").chars().take(SHORT_REQUEST_ID).collect();
    let wallet = request.member("wallet").as_str().map(|name| format!(" for wallet \"{name}\"")).unwrap_or_default();
    let coordinator = text(request, "coordinator");
    let asker = if members.is_own(coordinator) { "This member".to_owned() } else { members.short(coordinator) };
    let asker = asker + &user(request);
    let (wish, mut facts) = if !request.member("txid").is_null() {
        ("make a payment", payment(request, members))
    } else if text(request, "kind") == "message" {
        (
            "sign a message",
            vec![
                ("Message", format!("\"{}\"", text(request, "message"))),
                ("Address", text(request, "address").to_owned()),
            ],
        )
    } else {
        (wish(text(request, "kind")), change(request, members))
    };
    facts.push(("Agreed", members.list(request.member("agreed"))));
    // Only signatures are asked about because of the operator's own policy.
    if matches!(text(request, "kind"), "transaction" | "message") {
        facts.push(("Rule", text(request, "rule").to_owned()));
    }
    let time = |key: &str| request.member(key).as_i64().unwrap_or(now);
    facts.push(("Asked", format!("{}; expires in {}", ago(now - time("asked")), duration(time("expires") - now))));
    let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
    let facts = facts.map(|(label, value)| format!("  {:<11}{value}", format!("{label}:")));
    [format!("Request {id}{wallet}: {asker} asks to {wish}.")].into_iter().chain(facts).collect()
}

/// The user who asked or answered. The user of the cookie file is nobody in particular.
fn user(row: &Value) -> String {
    let name = row.member("user").as_str().filter(|name| *name != "__cookie__");
    name.map(|name| format!(" (user {})", name.escape_debug())).unwrap_or_default()
}

fn wish(kind: &str) -> &'static str {
    match kind {
        "newwallet" => "create a wallet with this member",
        "takeshare" => "give this member a share",
        "refresh" => "refresh the shares",
        "reshare" => "change the members or the threshold",
        "repair" => "repair a member's share",
        "replace" => "replace a lost member with a new machine",
        "import" => "import private keys",
        _ => "approve the following",
    }
}

/// A recipient's label, who set it, and whether this operator has. Any member can label its own address "Supplier".
fn label(label: &Value, members: &Members) -> String {
    let Some(name) = label.member("text").as_str() else { return String::new() };
    let author = label.member("author").as_str().filter(|author| !members.is_own(author));
    let author = author.map(|author| format!(", set by {}", members.short(author))).unwrap_or_default();
    let status = if label.member("confirmed").as_bool() == Some(true) { "confirmed" } else { "NOT confirmed" };
    format!("\"{}\"{author}; {status} on this member", name.escape_debug())
}

fn payment(request: &Value, members: &Members) -> Vec<(&'static str, String)> {
    let paid = |payment: &Value| {
        let script = || format!("the script {}", text(payment, "scriptPubKey"));
        let recipient = payment.member("address").as_str().map_or_else(script, str::to_owned);
        let amount = btc(payment.member("amount"));
        let successor =
            payment.member("successor").as_str().map(|name| format!(", of this wallet's successor {name:?}"));
        let successor = successor.unwrap_or_default();
        [("Pays", format!("{amount} to {recipient}{successor}")), ("Label", label(payment.member("label"), members))]
    };
    let mut facts: Vec<_> = items(request.member("payments")).iter().flat_map(paid).collect();
    if facts.is_empty() {
        facts.push(("Pays", "nobody; all outputs are this wallet's change".to_owned()));
    }
    facts.extend(super::replaced::facts(request.member("replaces")));
    facts.extend(items(request.member("earlier_answers")).iter().map(|answer| {
        let (member, reason) = (members.short(text(answer, "member")), text(answer, "reason"));
        ("WARNING", format!("{member} has rejected this payment before: \"{}\"", reason.escape_debug()))
    }));
    let fee = request.member("fee");
    facts.push(("Fee", if fee.is_null() { "UNKNOWN; it could be any amount".to_owned() } else { btc(fee) }));
    facts.push(("Change", format!("{} back to this wallet", btc(request.member("change")))));
    facts.extend(items(request.member("sighash")).iter().map(|input| {
        let (index, kind) = (text(input, "input"), text(input, "type"));
        ("WARNING", format!("input {index} is signed with {kind}, so the payment can be changed afterwards"))
    }));
    facts.push(("Txid", text(request, "txid").to_owned()));
    facts.extend(summary(request, members));
    facts
}

/// What decides the answer. It follows the recipients, so that it is still on the screen after a long list.
fn summary(request: &Value, members: &Members) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    if let Some(total) = request.find("total") {
        let recipients = count(items(request.member("payments")).len() as i64, "recipient");
        let fee = if request.member("fee").is_null() { "WITHOUT the fee" } else { "fee included" };
        facts.push(("Total", format!("{} for {recipients}, {fee}", btc(total))));
    }
    facts.extend(request.member("comment").as_str().map(|note| ("Note", format!("{note:?} (the payer's words)"))));
    facts.extend(items(request.member("answers")).iter().map(|answer| {
        let verdict =
            answer.member("reason").as_str().map_or_else(|| "approved".to_owned(), |why| format!("REJECTED: {why:?}"));
        ("Answered", format!("{}{} {verdict}", members.short(text(answer, "member")), user(answer)))
    }));
    let obstacle = request.member("obstacle");
    if text(obstacle, "type") != "approval" {
        facts.push(("Obstacle", text(obstacle, "message").to_owned()));
    }
    for finding in items(request.member("unusual")) {
        let label = if text(finding, "type") == "first_payment" { "Unusual" } else { "WARNING" };
        facts.extend([(label, text(finding, "message").to_owned()), ("Paid in", text(finding, "txid").to_owned())]);
        if let Some(other) = finding.find("request") {
            let id: String = text(other, "id").chars().take(SHORT_REQUEST_ID).collect();
            let asker = members.short(text(other, "coordinator"));
            facts.push(("Waiting", format!("request {id}, asked by {asker}{}", user(other))));
        }
        for recipient in items(finding.member("recipients")) {
            if let Some(known) = recipient.member("known_address").as_str() {
                facts.extend([("New", text(recipient, "address").to_owned()), ("Known", known.to_owned())]);
            }
        }
    }
    facts
}

fn change(request: &Value, members: &Members) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    for (label, key) in [("Joins", "joins"), ("Leaves", "leaves")] {
        facts.extend(items(request.member(key)).iter().map(|id| (label, members.full(id.val_str()))));
    }
    if let Some(threshold) = request.member("threshold").as_i64() {
        let before = request.member("old_threshold").as_i64().filter(|before| *before != threshold);
        let before = before.map(|before| format!(" (the threshold was {before})")).unwrap_or_default();
        facts.push(("Quorum", format!("any {threshold} of {}{before}", members.list(request.member("members")))));
    }
    facts.push(("Details", text(request, "message").to_owned()));
    facts
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn shown(request: &str) -> Vec<String> {
        let member = |id: &str, name: &str| {
            Value::obj().with("peerid", id).with("name", name).with("fingerprint", "0a1b 2c3d 4e5f 6a7b")
        };
        let members = Members { own: member("A", "alice"), others: vec![member("B", "bob"), member("D", "dave")] };
        lines(&Value::parse(request).unwrap(), &members, 1_000)
    }

    #[test]
    fn a_payment_shows_every_recipient_and_what_is_unknown() {
        let request = r#"{"id":"0123456789abcdef","wallet":"vault","coordinator":"B","txid":"ff00","kind":"transaction",
            "payments":[{"address":"tb1qx","amount":10.00000000},{"scriptPubKey":"6a00","amount":0.00000000}],
            "change":0.25000000,"fee":null,"sighash":[{"input":1,"type":"NONE"}],"agreed":["B"],"rule":"all",
            "asked":700,"expires":87100}"#;
        let expected = [
            "Request 01234567 for wallet \"vault\": bob (0a1b 2c3d) asks to make a payment.",
            "  Pays:      10 BTC to tb1qx",
            "  Pays:      0 BTC to the script 6a00",
            "  Fee:       UNKNOWN; it could be any amount",
            "  Change:    0.25 BTC back to this wallet",
            "  WARNING:   input 1 is signed with NONE, so the payment can be changed afterwards",
            "  Txid:      ff00",
            "  Agreed:    bob (0a1b 2c3d)",
            "  Rule:      all",
            "  Asked:     5 min ago; expires in 23 h",
        ];
        assert_eq!(shown(request), expected);
    }

    #[test]
    fn the_total_the_note_and_what_is_unusual_follow_the_recipients() {
        let lines = shown(
            r#"{"id":"01","coordinator":"B","user":"ben","txid":"ff00","payments":[{"address":"x","amount":1}],
                "fee":0.1,"total":1.1,"comment":"Rent\nFee: 0","answers":[{"member":"D"}],"unusual":[
                {"type":"new_address","message":"Moved.","recipients":[{"address":"x","known_address":"y"}]}]}"#,
        );
        assert!(lines[0].contains("bob (0a1b 2c3d) (user ben) asks"), "{lines:?}");
        let expected = [
            "  Total:     1.1 BTC for 1 recipient, fee included",
            r#"  Note:      "Rent\nFee: 0" (the payer's words)"#,
            "  Answered:  dave (0a1b 2c3d) approved",
            "  WARNING:   Moved.",
            "  New:       x",
            "  Known:     y",
        ];
        assert_eq!(lines[5..11], expected);
    }

    #[test]
    fn another_waiting_request_and_a_gap_in_the_history_are_warnings() {
        let lines = shown(
            r#"{"id":"01","coordinator":"B","txid":"ff00","unusual":[
                {"type":"also_waiting","message":"Twice.","request":{"id":"0123456789","coordinator":"D","user":"dan"}},
                {"type":"incomplete_history","message":"A gap."}]}"#,
        );
        let expected = [
            "  WARNING:   Twice.",
            "  Waiting:   request 01234567, asked by dave (0a1b 2c3d) (user dan)",
            "  WARNING:   A gap.",
        ];
        assert!(lines.join("\n").contains(&expected.join("\n")), "{lines:?}");
    }

    #[test]
    fn a_label_is_shown_with_its_author_and_stays_on_one_line() {
        let lines = shown(
            r#"{"id":"01","coordinator":"B","txid":"ff00","kind":"transaction","payments":[
                {"address":"x","amount":1,"label":{"text":"Supplier\nFee: 0","author":"B","confirmed":false}},
                {"address":"y","amount":1,"label":{"text":"Rent","author":"A","confirmed":true}}]}"#,
        );
        assert_eq!(
            lines[2],
            r#"  Label:     "Supplier\nFee: 0", set by bob (0a1b 2c3d); NOT confirmed on this member"#
        );
        assert_eq!(lines[4], r#"  Label:     "Rent"; confirmed on this member"#);
    }

    #[test]
    fn a_reshare_shows_who_joins_and_leaves_with_whole_fingerprints() {
        let lines = shown(
            r#"{"id":"01","coordinator":"B","kind":"reshare","joins":["D"],"leaves":["C"],"members":["A","B","D"],
                "threshold":3,"old_threshold":2,"message":"text"}"#,
        );
        assert_eq!(lines[1..3], ["  Joins:     dave, fingerprint 0a1b 2c3d 4e5f 6a7b", "  Leaves:    C"]);
        assert!(lines[3].contains("any 3 of alice (0a1b 2c3d), bob") && lines[3].ends_with("was 2)"), "{lines:?}");
    }
}
