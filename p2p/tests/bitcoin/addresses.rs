//! Bans, permissions and own addresses, on loopback and through a mock I2P bridge.

mod inbound;

use std::path::Path;

use bitcoin::p2p::message::NetworkMessage;
use keyless_p2p::bitcoin::config::{I2p, parse_whitelist};
use keyless_p2p::bitcoin::{Bind, Config, Net, NetAddr, Permissions};

use super::client::Client;
use super::sam::Bridge;
use super::{Node, until};

fn join_i2p(config: &mut Config, bridge: &Bridge, key_file: &Path) {
    config.i2p = Some(I2p { bridge: bridge.address(), key_file: Some(key_file.to_owned()) });
    config.reachable = [Net::I2p].into_iter().collect();
}

#[test]
fn an_i2p_host_is_whitelisted_and_banned_by_its_name_only() {
    let folder = std::env::temp_dir().join(format!("keyless-i2p-bans-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let bridge = Bridge::open();
    let caller = Node::with(|config| join_i2p(config, &bridge, &folder.join("caller")));
    until("the caller has a name", || bridge.waiting().len() == 1);
    let name = bridge.waiting().remove(0);
    let node = Node::with(|config| {
        join_i2p(config, &bridge, &folder.join("node"));
        config.whitelist = vec![parse_whitelist(&format!("addr@{name}")).unwrap()];
    });
    until("the node has a name", || bridge.waiting().len() == 2);
    caller.handle.onetry(&bridge.waiting().into_iter().find(|other| *other != name).unwrap(), false);
    until("the caller is accepted", || node.handle.peers().len() == 1);

    assert!(node.handle.ban("0.0.0.0/0".parse().unwrap(), 0, true));
    assert_eq!(node.handle.peers()[0].permissions, Permissions::ADDR);
    assert!(node.handle.ban(name.parse().unwrap(), 0, false));
    assert!(node.handle.peers().is_empty());
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn the_whitelist_does_not_apply_on_an_onion_bind() {
    let node = Node::with(|config| {
        config.binds.push(Bind { onion: true, ..Bind::plain("127.0.0.1:0".parse().unwrap()) });
        config.whitelist = vec![parse_whitelist("noban@127.0.0.1").unwrap()];
    });
    let _peers = [0, 1].map(|bind| Client::ready(node.handle.listening()[bind]));
    let granted: Vec<_> = node.handle.peers().iter().map(|peer| peer.permissions).collect();
    assert_eq!(granted, [Permissions::NO_BAN, Permissions::NONE]);
}

#[test]
fn own_addresses_are_reported_without_a_listener() {
    let own = NetAddr::parse("zsxwyo6qcn3chqzwxnseusqgsnuw3maqnztkiypyfxtya4snkoka.b32.i2p", 0).unwrap();
    let node = Node::with(|config| {
        config.binds.clear();
        config.external = vec![own];
    });
    assert_eq!(node.handle.info().unwrap().local_addresses, [(own, 4)]);
}

#[test]
fn wtxidrelay_after_the_handshake_ends_the_connection() {
    let node = Node::start();
    let mut peer = Client::ready(node.address());
    peer.say(NetworkMessage::WtxidRelay);
    until("the peer is gone", || node.handle.peers().is_empty());
}
