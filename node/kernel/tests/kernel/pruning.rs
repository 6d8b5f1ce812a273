//! Prune locks, the prune height, and the coins of pruned blocks.

use serde_json::json;

use crate::support::Node;

#[test]
fn locks_hold_pruning_back_and_the_prune_height_is_cores() {
    crate::own_process!();
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &["-regtest", "-checkblockindex=0", "-prune=1", "-fastprune"]).unwrap();
    node.kernel.set_prune_lock("reader", Some(0)).unwrap();
    node.kernel.load().unwrap();
    node.kernel.ready().unwrap();
    let prune = || {
        node.rpc("pruneblockchain", json!([600]));
        let lowest = node.kernel.chain_state().unwrap().prune_height.unwrap_or(0);
        assert_eq!(node.rpc("getblockchaininfo", json!([]))["pruneheight"], lowest);
        lowest
    };
    let hashes = node.mine(900);
    assert_eq!(prune(), 0, "a lock from before the load holds");
    node.kernel.set_prune_lock("reader", Some(350)).unwrap();
    assert!((2..=350).contains(&prune()));
    node.rpc("invalidateblock", json!([hashes[895]]));
    node.kernel.set_prune_lock("reader", None).unwrap();
    assert!(prune() > 350);

    let mut heights = Vec::new();
    let walked = node.kernel.walk_utxo_set(|batch| {
        heights.extend(batch.iter().map(|(_, height, _)| *height));
        true
    });
    heights.sort_unstable();
    assert_eq!((walked.unwrap(), heights), (true, (1..=895).collect()));
    assert!(!node.kernel.walk_utxo_set(|_| false).unwrap());
    node.close();
}
