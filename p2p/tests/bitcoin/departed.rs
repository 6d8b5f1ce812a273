//! A peer that hangs up holds nothing that others wait for, and its last deliveries still count.

use bitcoin::consensus::encode::serialize;
use bitcoin::p2p::message::NetworkMessage;
use bitcoin::p2p::message_blockdata::Inventory;
use bitcoin::{Block, Transaction};
use keyless_p2p::bitcoin::{Chain, TxRef};

use crate::blocks::{
    await_getheaders, await_no_peers, await_request, node_and_peer, offer_compact, say_compact, say_raw, unseen,
};
use crate::client::Client;
use crate::turns::fill_send_buffer;
use crate::twin::spend;
use crate::{Node, until};

/// Keeps the first peer's further messages in its backlog, until `resume`.
fn hold(node: &Node) {
    node.chain.add_endless_orphans(node.handle.peers()[0].id);
}

fn resume(node: &Node) {
    node.chain.end_endless_orphans();
}

fn has(node: &Node, tx: &Transaction) -> bool {
    node.chain.has_transaction(TxRef::Wtxid(tx.compute_wtxid()))
}

/// A node that has asked its first peer for the next block as a compact block.
fn awaiting_compact_block() -> (Node, Client, Block) {
    let (node, mut peer) = node_and_peer(1);
    let [block] = unseen(&node);
    offer_compact(&mut peer, false);
    peer.say(NetworkMessage::Headers(vec![block.header]));
    peer.wait(|message| *message == NetworkMessage::GetData(vec![Inventory::CompactBlock(block.block_hash())]));
    (node, peer, block)
}

#[test]
fn its_blocks_and_transactions_are_requested_from_others_while_its_backlog_lasts() {
    let (node, mut leaving) = node_and_peer(1);
    let id = node.handle.peers()[0].id;
    let mut other = Client::ready(node.address());
    let [block] = unseen(&node);
    leaving.say(NetworkMessage::Headers(vec![block.header]));
    await_request(&mut leaving, &block);
    other.say(NetworkMessage::Headers(vec![block.header]));
    other.sync();
    assert!(node.chain.downloads_from(id));
    hold(&node);
    leaving.hang_up();
    await_request(&mut other, &block);
    assert_eq!(node.handle.peers().len(), 1);
    until("its transaction requests are released", || !node.chain.downloads_from(id));
}

#[test]
fn the_headers_sync_moves_to_another_peer_while_its_backlog_lasts() {
    let node = Node::start();
    let mut leaving = Client::ready(node.address());
    await_getheaders(&mut leaving);
    let mut other = Client::ready(node.address());
    assert!(!node.handle.peers()[1].bytes_sent_per_msg.contains_key("getheaders"));
    hold(&node);
    leaving.hang_up();
    await_getheaders(&mut other);
}

#[test]
fn its_requests_are_dropped_and_its_block_counts_as_requested() {
    let (node, mut leaving) = node_and_peer(1);
    let [block] = unseen(&node);
    leaving.say(NetworkMessage::Headers(vec![block.header]));
    await_request(&mut leaving, &block);
    hold(&node);
    let tx = spend(None, 1);
    leaving.say(NetworkMessage::Tx(tx.clone()));
    say_raw(&mut leaving, "getblocktxn", &[serialize(&node.chain.tip().hash), vec![1, 0]].concat());
    leaving.say(NetworkMessage::Block(block.clone()));
    leaving.hang_up();
    await_no_peers(&node);
    resume(&node);
    until("both deliveries are taken", || has(&node, &tx) && node.has(block.block_hash()));
    let calls = node.chain.calls();
    assert_eq!((calls.block_transaction_requests, calls.unrequested_blocks), (0, 0));
}

#[test]
fn its_last_headers_assign_it_no_download() {
    let (node, mut leaving) = node_and_peer(1);
    let [block] = unseen(&node);
    hold(&node);
    leaving.say(NetworkMessage::Headers(vec![block.header]));
    leaving.hang_up();
    await_no_peers(&node);
    resume(&node);
    until("the header is stored", || node.chain.header(&block.block_hash()).is_some());
    let mut other = Client::ready(node.address());
    other.say(NetworkMessage::Headers(vec![block.header]));
    await_request(&mut other, &block);
}

#[test]
fn its_last_compact_block_is_rebuilt() {
    let (node, mut leaving, block) = awaiting_compact_block();
    node.chain.set_rebuilt(&block);
    hold(&node);
    say_compact(&mut leaving, &block);
    leaving.hang_up();
    await_no_peers(&node);
    resume(&node);
    until("the block is the tip", || node.has(block.block_hash()));
}

#[test]
fn its_last_block_transactions_complete_its_compact_block() {
    let (node, mut leaving, block) = awaiting_compact_block();
    node.chain.set_completed(&block);
    say_compact(&mut leaving, &block);
    until("the rest is requested", || node.sent("getblocktxn") > 0);
    hold(&node);
    say_raw(&mut leaving, "blocktxn", &[serialize(&block.block_hash()), vec![0]].concat());
    leaving.hang_up();
    await_no_peers(&node);
    resume(&node);
    until("the block is the tip", || node.has(block.block_hash()));
}

#[test]
fn the_parent_of_its_orphan_is_taken_despite_its_full_send_buffer() {
    let (node, mut leaving) = node_and_peer(1);
    let parent = spend(None, 1);
    let child = spend(Some(parent.compute_txid()), 2);
    node.chain.miss(parent.compute_txid());
    leaving.say(NetworkMessage::Tx(child.clone()));
    leaving.sync();
    fill_send_buffer(&node);
    leaving.say(NetworkMessage::Tx(parent));
    leaving.hang_up();
    until("the orphan is taken", || has(&node, &child));
}

#[test]
fn beyond_the_limit_the_longest_backlog_is_dropped() {
    let (node, mut flooding) = node_and_peer(1);
    let flood = spend(None, 100);
    hold(&node);
    (0..3).for_each(|_| flooding.say(NetworkMessage::Tx(flood.clone())));
    flooding.hang_up();
    await_no_peers(&node);
    let mut delivered = Vec::new();
    for salt in 0..32 {
        let mut leaving = Client::ready(node.address());
        hold(&node);
        delivered.push(spend(None, salt));
        leaving.say(NetworkMessage::Tx(spend(None, salt)));
        leaving.hang_up();
        await_no_peers(&node);
    }
    resume(&node);
    until("the single transactions are taken", || delivered.iter().all(|tx| has(&node, tx)));
    assert!(!has(&node, &flood));
}
