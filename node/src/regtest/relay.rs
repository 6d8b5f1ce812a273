//! Lets a test see on one regtest node what it has just done on another.
//!
//! A test that mines or pays, and then compares its nodes, would otherwise race the relay, and sleep whenever it loses.

use keyless_kernel::Kernel;
use keyless_p2p::bitcoin::handle::Handle;
use keyless_rpc::methods::{RelayWait, relay_wait};

/// Runs one of Core's RPC methods. Waits for a pause in the relay before a query of the tip or mempool, and after mining.
pub fn in_step_with_peers<T>(network: &Handle, kernel: &Kernel, method: &str, call: impl FnOnce() -> T) -> T {
    let wait = network.has_peers().then(|| relay_wait(method)).flatten();
    if wait == Some(RelayWait::Before) {
        network.await_relay_pause();
    }
    let result = call();
    // The network hears of a new tip through Core's queue of notifications.
    if wait == Some(RelayWait::After) && kernel.sync_notifications().is_ok() {
        network.await_relay_pause();
    }
    result
}
