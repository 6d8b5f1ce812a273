//! What becomes of a person's approvals and payments when the person loses a role, all passkeys or all access.

use keyless_tests::Daemon;
use keyless_tests::wait::until;
use serde_json::{Value, json};

use super::visitor::{Device, Visitor, assert_says};
use super::{DEADLINE, company, invite, payee, pending};

/// Returns the request's ID.
fn approve(node: &Daemon, person: &Visitor, device: &mut Device) -> Value {
    const PATH: &str = "/approvals/approve";
    let id = pending(node)["id"].clone();
    person.submit(PATH, &person.touched(device, PATH, &format!("id={}", id.as_str().unwrap())));
    id
}

fn record_when(node: &Daemon, id: &Value, state: &str) -> Value {
    until(state, DEADLINE, || {
        let requests = node.call("listpaymentrequests", json!([]));
        requests.as_array()?.iter().find(|request| request["id"] == *id && request["state"] == state).cloned()
    })
}

#[test]
#[cfg_attr(lacks = "chromium", ignore = "needs Chromium")]
fn unused_approvals_end_with_the_right_to_give_them_and_ended_requests_stay() {
    let quorum = company();
    let node = &quorum.members[0];
    let device = &mut Device::new();
    let pay =
        |to| node.call("sendtoaddress", json!({"address": payee(to), "amount": 0.25, "fee_rate": 2, "wait": false}));

    let ann = Visitor::enrolled(device, &invite(node, "Ann", "administrator"));
    pay(1);
    let id = approve(node, &ann, device);
    assert_eq!(node.call("setpersonroles", json!(["ann", "approver"]))["withdrawn"], json!([]));
    assert_eq!(node.call("setpersonroles", json!(["ann", "payer"]))["withdrawn"], json!([id]));
    record_when(node, &id, "rejected");

    node.call("setpersonroles", json!(["ann", "approver"]));
    pay(2);
    let id = approve(node, &ann, device);
    let replaced = node.call("inviteperson", json!(["ann", "payer,approver", true]));
    assert_eq!(replaced["withdrawn"], json!([id]));
    record_when(node, &id, "rejected");

    // The other members refuse a payment that she has approved.
    let ann = Visitor::enrolled(device, replaced["link"].as_str().unwrap());
    let funded = node.call("walletcreatefundedpsbt", json!([[], {payee(3): 0.25}, 0, {"fee_rate": 2}]));
    let send = || node.call("sendpsbt", json!([funded["psbt"], {"wait": false}]));
    let set_others = |action: &str| {
        let policy = json!({"max_tip_age": null, "rules": [{"name": "all", "action": action}]});
        quorum.members[1..].iter().for_each(|member| drop(member.call("setsigningpolicy", json!([policy]))));
    };
    set_others("refuse");
    send();
    let refused = approve(node, &ann, device);
    let before = record_when(node, &refused, "refused");

    set_others("sign");
    ann.submit("/send/confirm", &ann.touched(device, "/send/confirm", &ann.draft(&payee(4), "0.5")));
    let own = pending(node)["id"].clone();
    record_when(node, &own, "waiting");

    let removal = node.call("removeperson", json!(["ann"]));
    assert_eq!(removal["withdrawn"], json!([]));
    assert_eq!(removal["waiting"], json!([own]));
    assert_says(&removal["warnings"][0].to_string(), "A payment that ann asked for still waits");
    assert_eq!(record_when(node, &refused, "refused"), before);

    node.call("rejectsigning", json!([own]));
    record_when(node, &own, "rejected");
    send();
    let retry = pending(node);
    assert_eq!(retry["id"], refused);
    assert_eq!(retry["rule"], "all");
    assert_eq!(retry.get("earlier_answers"), None);
    node.call("approvesigning", json!([refused]));
    record_when(node, &refused, "paid");
}
