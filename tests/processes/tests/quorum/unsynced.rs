//! The syncs that a node leaves out, with and without `-unsafesqlitesync`, as strace sees them.

use std::fs;

use keyless_tests::quorum::Discovery;
use keyless_tests::settle::opt_out;
use keyless_tests::{Daemon, Options, Quorum, settle};
use serde_json::json;

use super::stuck::payee;
use super::syncs::attach_strace;

const OPTION: &str = "unsafesqlitesync=1";

/// How often the node syncs a file of the wallet `w` from now until it has done the work and is killed.
fn count_syncs(node: &mut Daemon, work: impl FnOnce(&Daemon)) -> usize {
    // Only the syncs of the work count, and the work runs at its own pace.
    settle();
    opt_out();

    let trace = node.datadir().join("trace");
    let mut strace = attach_strace(node.pid(), &["-y", "--trace=fsync,fdatasync", "-o", trace.to_str().unwrap()]);
    work(node);
    node.kill9();
    strace.wait().unwrap();
    syncs_so_far(node)
}

fn syncs_so_far(node: &Daemon) -> usize {
    fs::read_to_string(node.datadir().join("trace")).unwrap().lines().filter(|line| line.contains("/w/")).count()
}

#[test]
#[cfg_attr(lacks = "strace_attach", ignore = "needs strace and permission to attach")]
fn an_embedded_wallet_is_not_synced_if_asked_and_still_outlasts_its_process() {
    for is_asked in [true, false] {
        let mut node = Daemon::start_new(if is_asked { Options::keyless().conf(OPTION) } else { Options::keyless() });
        let syncs = count_syncs(&mut node, |node| {
            node.call("createwallet", json!({"wallet_name": "w", "load_on_startup": true}));
            node.call("unloadwallet", json!(["w"]));
            node.call("loadwallet", json!(["w"]));
            node.call("getnewaddress", json!(["last"]));
        });
        assert_eq!(syncs == 0, is_asked, "{syncs} syncs");
        node.start();
        assert_eq!(node.call("listlabels", json!([])), json!(["last"]));
    }
}

#[test]
#[cfg_attr(lacks = "strace_attach", ignore = "needs strace and permission to attach")]
fn a_new_database_syncs_all_its_column_families_at_once_before_its_first_row() {
    let mut node = Daemon::start_new(Options::keyless());
    count_syncs(&mut node, |node| drop(node.call("createwallet", json!(["w", true]))));

    let trace = fs::read_to_string(node.datadir().join("trace")).unwrap();
    let before_first_row = trace.lines().take_while(|line| !line.contains(".log>"));
    // One sync comes before CURRENT names the manifest.
    assert_eq!(before_first_row.filter(|line| line.contains("/w/db/MANIFEST-")).count(), 2, "{trace}");
    assert!(trace.contains(".log>"), "{trace}");
}

#[test]
#[cfg_attr(lacks = "strace_attach", ignore = "needs strace and permission to attach")]
fn a_member_syncs_its_share_all_the_same() {
    let mut quorum = Quorum::configured(2, 3, Discovery::Static).conf(OPTION).started();
    quorum.create_wallet("w");
    let syncs = count_syncs(&mut quorum.members[0], |node| drop(node.call("refreshshares", json!([]))));
    assert!(syncs > 0);
}

#[test]
#[cfg_attr(lacks = "strace_attach", ignore = "needs strace and permission to attach")]
fn a_payment_under_a_limit_and_a_key_costs_a_cosigner_one_sync() {
    const PAYMENTS: usize = 20;
    let mut quorum = Quorum::start(2, 2, Discovery::Static);
    quorum.create_wallet("w");
    let payer = quorum.wallet(0, "w");
    quorum.mine(0, 1, payer.call("getnewaddress", json!(["", "bech32"])));
    quorum.mine(0, 100, payee(0));
    let policy = json!({"limits": [{"amount": 10, "seconds": 86_400}], "rules": [{"name": "all", "action": "sign"}]});
    quorum.members[1].call("setsigningpolicy", json!([policy]));

    let mut syncs = Vec::new();
    count_syncs(&mut quorum.members[1], |cosigner| {
        for number in 0..PAYMENTS {
            let before = syncs_so_far(cosigner);
            let key = number.to_string();
            payer.call("send", json!({"outputs": {payee(0): 0.1}, "change_type": "bech32", "idempotency_key": key}));
            syncs.push(syncs_so_far(cosigner) - before);
        }
    });

    // A lease, or a flush of the new database with its dozens of syncs, may coincide with a few of the payments.
    syncs.sort_unstable();
    assert_eq!(syncs[..=PAYMENTS / 2], [1; PAYMENTS / 2 + 1], "{syncs:?}");
}
