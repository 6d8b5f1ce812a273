use tokio::net::{TcpListener, TcpSocket};

use super::*;

const DEADLINE: Duration = Duration::from_secs(30);

/// A port that stays reserved and refuses connections.
fn closed_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    socket
}

fn proxy_at(address: SocketAddr) -> Proxy {
    Proxy { address: address.to_string(), randomize: false }
}

#[tokio::test]
async fn one_seed_gives_at_most_32_addresses() {
    let answer: Vec<SocketAddr> = (1..=200).map(|last| SocketAddr::from(([127, 0, 0, last], 1))).collect();
    assert_eq!(seed_addresses(answer.as_slice()).await.len(), 32);
}

#[tokio::test]
async fn a_connection_that_is_not_accepted_at_once_is_awaited() {
    // A listener whose queue is full drops further attempts without an answer.
    let listener = closed_port().listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let _queued = open(address).await.unwrap();
    let mut waiting = std::pin::pin!(open(address));
    assert!(futures::poll!(&mut waiting).is_pending());

    let _accepted = listener.accept().await.unwrap();
    let stream = timeout(DEADLINE, waiting).await.unwrap().unwrap();
    assert_eq!(stream.peer_addr().unwrap(), address);
}

#[tokio::test]
async fn the_next_address_of_a_name_is_tried_after_a_failure() {
    let (closed, open) = (closed_port(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let found = [closed.local_addr().unwrap(), open.local_addr().unwrap()];
    let dialed = to_any(&found, &NameRules::default(), DEADLINE).await.unwrap();
    assert_eq!(dialed.remote, Some(NetAddr::from(found[1])));
    assert_eq!(dialed.failed, [NetAddr::from(found[0])]);
    let error = to_any(&found[..1], &NameRules::default(), DEADLINE).await.unwrap_err();
    assert_eq!(error.failed, dialed.failed);
}

#[test]
fn resolved_addresses_are_checked_and_classified() {
    let [cjdns, connected, invalid] =
        ["[fc00::1]:1", "127.0.0.1:1", "0.0.0.0:1"].map(|text| text.parse::<SocketAddr>().unwrap());
    let rules = NameRules { cjdns_reachable: true, connected: vec![connected.into()], ..NameRules::default() };
    assert_eq!(checked(&[cjdns], &rules).unwrap()[0].net(), Net::Cjdns);
    assert!(checked(&[cjdns, connected], &rules).is_err());
    assert!(checked(&[cjdns, invalid], &rules).is_err());
}

#[test]
fn only_public_addresses_use_the_proxy_of_their_network() {
    let proxies = Proxies { ipv4: Some(proxy_at("127.0.0.1:1".parse().unwrap())), ..Proxies::default() };
    let proxied = |text: &str| proxy_for(&proxies, &NetAddr::parse(text, 1).unwrap()).is_some();
    assert_eq!(["250.1.1.1", "10.0.0.1", "2a00::1"].map(proxied), [true, false, false]);
}

#[tokio::test]
async fn only_an_unreachable_proxy_spares_the_address() {
    let route = |proxy| Route::ProxiedName("node.invalid:1".to_owned(), proxy_at(proxy));
    let closed = closed_port();
    assert!(dial(route(closed.local_addr().unwrap()), DEADLINE).await.unwrap_err().by_proxy);

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialing = tokio::spawn(dial(route(listener.local_addr().unwrap()), DEADLINE));
    drop(listener.accept().await.unwrap());
    assert!(!dialing.await.unwrap().unwrap_err().by_proxy);
}

#[tokio::test]
async fn a_name_gives_at_most_256_addresses_in_random_order() {
    let answer: Vec<SocketAddr> = (1..=300).map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect();
    let found = node_addresses(answer.as_slice()).await.unwrap();
    assert_eq!(found.len(), 256);
    assert!(!found.is_sorted());
}
