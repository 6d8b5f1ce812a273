//! A company's payments in the web console, on three processes and in headless Chromium.

use keyless_tests::browser::{Browser, Tab};
use keyless_tests::daemon::free_port;
use keyless_tests::quorum::Discovery;
use keyless_tests::wait::until_true;
use keyless_tests::{Quorum, sat};
use serde_json::{Value, json};

use super::stuck::{payee, sum_of};
use super::{DEADLINE, INSTANT_RELAY, address, mine};

/// Three members that must all sign, each with a tab. No node has a fee estimate.
struct Office {
    quorum: Quorum,
    browser: Browser,
    tabs: Vec<Tab>,
}

impl Office {
    fn open() -> Self {
        let mut quorum = Quorum::configured(3, 3, Discovery::Static);
        for member in &mut quorum.members {
            member.options.conf.push(format!("uibind=127.0.0.1:{}", free_port()));
            member.options.args.push("-fallbackfee=0".to_owned());
        }
        let quorum = quorum.conf(INSTANT_RELAY).conf("keypool=20").started();
        quorum.create_wallet("w");
        mine(&quorum, 0, 3, &address(&quorum.wallet(0, "w"), "bech32"));
        mine(&quorum, 0, 100, &payee(0));
        let mut browser = Browser::start();
        let tabs = quorum.members.iter().map(|member| browser.open(&super::console::login_link(member))).collect();
        Self { quorum, browser, tabs }
    }

    /// Fills in fields, clicks, and returns the text of the next page, which must contain `expected`.
    fn submit(&mut self, member: usize, fields: &[(&str, &str)], control: &str, expected: &str) -> String {
        let tab = &self.tabs[member];
        fields.iter().for_each(|(name, text)| self.browser.fill(tab, name, text));
        self.browser.click(tab, control);
        self.browser.wait_for(tab, "main", expected)
    }

    fn click(&mut self, member: usize, control: &str, expected: &str) -> String {
        self.submit(member, &[], control, expected)
    }

    /// Confirms a review, has the operators of members 1 and 2 approve, and returns the txid.
    fn sign(&mut self, member: usize, request: &str) -> String {
        let psbt = self.browser.wait_for(&self.tabs[member], "#psbt code", "cHNidP8");
        self.click(member, "Sign and send", "Progress");
        let status = self.browser.evaluate(&self.tabs[member], "location.href");
        let status = self.browser.open(status.as_str().unwrap());
        // A payer's own operator answers before the other members are asked.
        for approver in if member == 2 { [2, 1] } else { [1, 2] } {
            self.click(approver, "Approvals", request);
            self.browser.click(&self.tabs[approver], "Approve");
        }
        self.browser.wait_for(&status, "#status header", "Sent");
        let txid = self.browser.wait_for(&status, "#status code", "");
        self.browser.close(status);
        assert_eq!(self.quorum.wallet(member, "w").call("reviewpsbt", json!([psbt]))["txid"], txid);
        until_true("every member has the transaction", DEADLINE, || {
            self.quorum.members.iter().all(|member| member.rpc().try_call("getmempoolentry", json!([txid])).is_ok())
        });
        txid
    }
}

#[test]
fn three_operators_pay_a_list_speed_it_up_cancel_a_payment_and_export_the_books() {
    let mut office = Office::open();
    let wallets = [0, 1, 2].map(|member| office.quorum.wallet(member, "w"));

    // The simple form keeps caps and limits, and asks before it loosens the rules.
    let rules = json!([{"name": "supplier", "action": "ask", "recipients": [payee(1)]}]);
    let strict = json!({"max_fee": 0.005, "limits": [{"amount": 200, "seconds": 604_800}], "rules": rules});
    let mut before = wallets[1].call("setsigningpolicy", json!([strict]))["policy"].take();
    office.click(1, "Policy", "supplier");
    office.click(1, "Replace the policy", "lets you approve payments of any amount to anyone");
    assert_eq!(wallets[1].call("getsigningpolicy", json!([]))["policy"], before);
    office.click(1, "Loosen the policy", "The policy is in force");
    before["rules"] = json!([{"name": "all", "action": "ask"}]);
    assert_eq!(wallets[1].call("getsigningpolicy", json!([]))["policy"], before);
    office.click(2, "Policy", "Rules in force");
    office.click(2, "Replace the policy", "The policy is in force");

    // Fifty people from a spreadsheet's file.
    let rows: String = (1..=50).map(|number| format!("=Person {number};{};0,{number:03}\r\n", payee(number))).collect();
    let file = format!("\u{feff}Name;Address;Amount (BTC)\r\n{rows}");
    office.click(0, "Send", "New payment");
    office.click(0, "Several recipients", "CSV file");
    office.browser.choose_file(&office.tabs[0], "list", file.as_bytes());
    office.click(0, "Review payment", "Enter a fee rate in sat/vB");
    let review = office.submit(0, &[("rate", "2,5"), ("comment", "Payroll")], "Review payment", "50 recipients");
    assert!(review.contains("1.275 BTC") && review.contains("Person 50"), "{review}");
    office.sign(0, "0.05 BTC");

    office.click(1, "Balance", "Unconfirmed");
    office.click(1, "Sent", "Not confirming?");
    office.submit(1, &[("rate", "10")], "Speed up", "Nobody is paid twice");
    office.sign(1, "at an extra fee of");
    mine(&office.quorum, 0, 1, &payee(0));

    // Everything but a frozen coin, to a link; then a cancellation from another member.
    office.click(0, "Coins", "3 coins");
    office.browser.until(&office.tabs[0], "document.querySelector('[name=coin]').checked = true");
    office.click(0, "Freeze", "Froze 1 coin");
    office.click(0, "Send", "New payment");
    let link = format!("bitcoin:{}?label=Landlord", payee(60));
    office.submit(
        0,
        &[("address", &link), ("amount", "1,250"), ("rate", "3")],
        "Review payment",
        "What does \"1,250\" mean?",
    );
    office.browser.until(&office.tabs[0], "document.querySelector('[value=comma]').checked = true");
    office.click(0, "Review payment", "1.25 BTC");
    office.click(0, "Edit", "New payment");
    office.submit(0, &[("amount", ""), ("everything", "on")], "Review payment", "Landlord");
    let paid = office.sign(0, &payee(60));
    assert_eq!(sat(&wallets[0].call("getbalance", json!([]))), 50 * 100_000_000);
    office.click(2, "Balance", "Unconfirmed");
    office.click(2, "Sent", &paid);
    office.submit(2, &[("rate", "20"), ("subtract", "on")], "Speed up", "amounts are different");
    office.click(2, "Edit", "Not confirming?");
    office.submit(2, &[], "Cancel the payment", "This cancels a payment");
    office.sign(2, "This cancels a payment");
    mine(&office.quorum, 0, 1, &payee(0));

    office.click(0, "Balance", "History");
    let history = office.browser.wait_for(&office.tabs[0], "#history tbody", "Cancellation");
    assert!(history.contains("Cancelled") && history.contains("Replaced"), "{history}");
    office.submit(0, &[("search", "landlord")], "Filter", "History");
    assert_eq!(office.browser.evaluate(&office.tabs[0], "document.querySelectorAll('#history tbody tr').length"), 1);
    office.click(0, "Export and import", "Statement");
    let csv = office.browser.download(&office.tabs[0], "/export/history");
    assert_eq!(sum_of(&csv), sat(&wallets[0].call("getbalance", json!([]))));
    assert_eq!(csv.matches("\"'=Person ").count(), 50, "{csv}");

    // A PSBT that was drafted from a chosen coin on one member is reviewed on another.
    office.click(0, "Coins", "Frozen");
    office.browser.until(&office.tabs[0], "document.querySelector('[name=coin]').checked = true");
    office.click(0, "Pay with these coins", "Spends exactly the 1 coin");
    let fields = [("address", &*payee(61)), ("amount", "70 000"), ("unit", "sat"), ("rate", "1")];
    office.submit(0, &fields, "Review payment", "0.0007 BTC");
    let psbt: bitcoin::Psbt = office.browser.wait_for(&office.tabs[0], "#psbt code", "").parse().unwrap();
    office.click(1, "Send", "New payment");
    office.click(1, "From a PSBT", "PSBT file");
    office.browser.choose_file(&office.tabs[1], "psbt", &psbt.serialize());
    office.click(1, "Review payment", "0.0007 BTC");
    assert_eq!(office.sign(1, &payee(61)), psbt.unsigned_tx.compute_txid().to_string());
    assert_eq!(office.browser.problems, Vec::<Value>::new());
}
