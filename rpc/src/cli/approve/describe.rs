//! A pending request in plain words.

use keyless_api::approvals::{EarlierAnswer, ObstacleType, Request, Sighash};
use keyless_api::books::Label;
use keyless_api::payments::{Payment, Unusual};

use crate::cli::format::{ago, btc, count, duration};
use crate::cli::members::Members;

const SHORT_REQUEST_ID: usize = 8;

/// The lines that describe a row of `listpendingapprovals`.
pub fn lines(request: &Request, members: &Members, now: u64) -> Vec<String> {
    let Request { id, coordinator, .. } = request;
    let wallet = request.wallet.as_ref().map(|name| format!(" for wallet \"{name}\"")).unwrap_or_default();
    let asker = if members.is_own(coordinator) { "This member".to_owned() } else { members.short(coordinator) };
    let asker = asker + &user(request.user.as_deref());
    let (wish, mut facts) = if let Some(txid) = &request.txid {
        ("make a payment", payment(request, txid, members))
    } else if request.kind == "message" {
        let message = format!("\"{}\"", request.message.as_deref().unwrap_or_default());
        ("sign a message", vec![("Message", message), ("Address", request.address.clone().unwrap_or_default())])
    } else {
        (wish(&request.kind), change(request, members))
    };
    facts.push(("Agreed", members.list(&request.agreed)));
    // Only signatures are asked about because of the operator's own policy.
    if matches!(request.kind.as_str(), "transaction" | "message") {
        facts.push(("Rule", request.rule.clone()));
    }
    let (age, left) = (now.saturating_sub(request.asked), request.expires.saturating_sub(now));
    facts.push(("Asked", format!("{}; expires in {}", ago(age), duration(left))));
    let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
    let facts = facts.map(|(label, value)| format!("  {:<11}{value}", format!("{label}:")));
    [format!("Request {id:.SHORT_REQUEST_ID$}{wallet}: {asker} asks to {wish}.")].into_iter().chain(facts).collect()
}

/// The user who asked or answered. The user of the cookie file is nobody in particular.
fn user(name: Option<&str>) -> String {
    name.filter(|name| *name != "__cookie__").map(|name| format!(" (user {})", name.escape_debug())).unwrap_or_default()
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
fn label(label: &Label, members: &Members) -> String {
    let author = label.author.as_ref().filter(|author| !members.is_own(author));
    let author = author.map(|author| format!(", set by {}", members.short(author))).unwrap_or_default();
    let status = if label.confirmed { "confirmed" } else { "NOT confirmed" };
    format!("\"{}\"{author}; {status} on this member", label.text.escape_debug())
}

fn payment(request: &Request, txid: &str, members: &Members) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    for Payment { output, successor, label: known_as } in &request.payments {
        let recipient = output.address.clone().unwrap_or_else(|| format!("the script {}", output.script));
        let successor = successor.as_ref().map(|name| format!(", of this wallet's successor {name:?}"));
        facts.push(("Pays", format!("{} to {recipient}{}", btc(output.amount), successor.unwrap_or_default())));
        facts.extend(known_as.iter().map(|known_as| ("Label", label(known_as, members))));
    }
    if facts.is_empty() {
        facts.push(("Pays", "nobody; all outputs are this wallet's change".to_owned()));
    }
    facts.extend(request.replaces.iter().flat_map(super::replaced::facts));
    facts.extend(request.earlier_answers.iter().map(|EarlierAnswer { answer, .. }| {
        let (member, reason) = (members.short(&answer.member), answer.reason.as_deref().unwrap_or_default());
        ("WARNING", format!("{member} has rejected this payment before: \"{}\"", reason.escape_debug()))
    }));
    facts.push(("Fee", request.fee.map_or_else(|| "UNKNOWN; it could be any amount".to_owned(), btc)));
    facts.push(("Change", format!("{} back to this wallet", btc(request.change))));
    facts.extend(request.sighash.iter().flatten().map(|Sighash { input, kind }| {
        ("WARNING", format!("input {input} is signed with {kind}, so the payment can be changed afterwards"))
    }));
    facts.push(("Txid", txid.to_owned()));
    facts.extend(summary(request, members));
    facts
}

/// What decides the answer. It follows the recipients, so that it is still on the screen after a long list.
fn summary(request: &Request, members: &Members) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    if let Some(total) = request.total {
        let fee = if request.fee.is_none() { "WITHOUT the fee" } else { "fee included" };
        facts.push(("Total", format!("{} for {}, {fee}", btc(total), count(request.payments.len(), "recipient"))));
    }
    facts.extend(request.comment.iter().map(|note| ("Note", format!("{note:?} (the payer's words)"))));
    facts.extend(request.answers.iter().map(|answer| {
        let verdict = answer.reason.as_ref().map_or_else(|| "approved".to_owned(), |why| format!("REJECTED: {why:?}"));
        ("Answered", format!("{}{} {verdict}", members.short(&answer.member), user(answer.user.as_deref())))
    }));
    let obstacle = request.obstacle.iter().filter(|obstacle| obstacle.kind != ObstacleType::Approval);
    facts.extend(obstacle.map(|obstacle| ("Obstacle", obstacle.message.clone())));
    for finding in request.unusual.iter().flatten() {
        let label = if finding.kind == Unusual::FirstPayment { "Unusual" } else { "WARNING" };
        facts.extend([(label, finding.message.clone()), ("Paid in", finding.txid.clone().unwrap_or_default())]);
        if let Some(other) = &finding.request {
            let asker = members.short(&other.coordinator) + &user(other.user.as_deref());
            facts.push(("Waiting", format!("request {:.SHORT_REQUEST_ID$}, asked by {asker}", other.id)));
        }
        for recipient in &finding.recipients {
            if let Some(known) = &recipient.known_address {
                facts.extend([("New", recipient.address.clone()), ("Known", known.clone())]);
            }
        }
    }
    facts
}

fn change(request: &Request, members: &Members) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    for (label, peer_ids) in [("Joins", &request.joins), ("Leaves", &request.leaves)] {
        facts.extend(peer_ids.iter().flatten().map(|id| (label, members.full(id))));
    }
    if let Some(threshold) = request.threshold {
        let before = request.old_threshold.filter(|before| *before != threshold);
        let before = before.map(|before| format!(" (the threshold was {before})")).unwrap_or_default();
        let names = members.list(request.members.as_deref().unwrap_or_default());
        facts.push(("Quorum", format!("any {threshold} of {names}{before}")));
    }
    facts.push(("Details", request.message.clone().unwrap_or_default()));
    facts
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::cli::node::decode;
    use crate::json::Value;

    fn shown(request: &str) -> Vec<String> {
        let member = |id: &str, name: &str| {
            Value::obj().with("peerid", id).with("name", name).with("fingerprint", "0a1b 2c3d 4e5f 6a7b")
        };
        let own = decode("getcosignerinfo", &member("A", "alice")).unwrap();
        let others = decode("enumeratecosigners", &Value::arr([member("B", "bob"), member("D", "dave")])).unwrap();
        lines(
            &decode("listpendingapprovals", &Value::parse(request).unwrap()).unwrap(),
            &Members { own, others },
            1_000,
        )
    }

    #[test]
    fn a_request_with_an_unreadable_part_is_an_error() {
        for part in [r#""payments":[{"amount":"1"}]"#, r#""replaces":"ab""#, r#""earlier_answers":[{"reason":1}]"#] {
            let request = Value::parse(&format!(r#"{{"id":"01","txid":"ff00",{part}}}"#)).unwrap();
            let error = decode::<Request>("listpendingapprovals", &request).unwrap_err().to_string();
            assert!(error.starts_with("Cannot read the result of listpendingapprovals: invalid type"), "{error}");
        }
    }

    #[test]
    fn amounts_keep_every_satoshi() {
        let lines =
            shown(r#"{"txid":"ff00","payments":[{"address":"x","amount":20999999.99999999}],"fee":0.00000001}"#);
        assert_eq!(lines[1..3], ["  Pays:      20999999.99999999 BTC to x", "  Fee:       0.00000001 BTC"]);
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
