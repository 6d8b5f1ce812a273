//! When the calls of a batch take effect.

use keyless_tests::settle::opt_out;
use keyless_tests::wait::until_true;
use keyless_tests::{Daemon, Options};
use serde_json::{Value, json};

use super::{SYNC_DEADLINE, connect, mine};

#[test]
fn a_peer_is_disconnected_while_a_later_call_of_the_batch_waits() {
    let [node, peer] = [(); 2].map(|()| Daemon::start_new(Options::keyless().arg("-disablewallet")));
    connect(&node, &peer);
    opt_out();

    let timeout_ms = 3 * SYNC_DEADLINE.as_secs() * 1_000;
    let batch = json!([
        {"id": 1, "method": "disconnectnode", "params": [format!("127.0.0.1:{}", peer.p2p_port)]},
        {"id": 2, "method": "waitforblockheight", "params": [1, timeout_ms]},
    ]);
    let client = node.rpc();
    let replies = std::thread::spawn(move || client.post(&batch.to_string()).unwrap().1);
    until_true("the peer sees the end", SYNC_DEADLINE, || peer.call("getconnectioncount", json!([])) == 0);

    mine(&node, 1);
    let replies: Value = serde_json::from_str(&replies.join().unwrap()).unwrap();
    assert_eq!(replies[1]["result"]["height"], 1);
}
