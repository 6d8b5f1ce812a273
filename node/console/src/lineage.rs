//! The loaded wallets that moves to a fresh key link, by this node's own retirements. They are one treasury.

use keyless_api::quorum::QuorumInfo;

use crate::node::Client;

/// `None` for a watch-only wallet, and for a user who may not ask.
async fn quorum(rpc: &Client, wallet: &str) -> Option<QuorumInfo> {
    let info = rpc.for_wallet(Some(wallet)).if_allowed::<QuorumInfo>("getquoruminfo", serde_json::json!([])).await;
    Some(QuorumInfo { wallet: wallet.to_owned(), ..info.ok()?? })
}

/// The wallet of a URL that names none: the first, or the one that has taken its place.
pub async fn default_wallet<'a>(rpc: &Client, wallets: &'a [String]) -> Option<&'a str> {
    let mut retired = Vec::new();
    let mut next = wallets.first().filter(|_| wallets.len() > 1);
    while let Some(name) = next {
        let Some(successor) = quorum(rpc, name).await.and_then(|info| info.successor) else { return Some(name) };
        retired.push(name);
        let unseen = || wallets.iter().filter(|other| !retired.contains(other));
        next = unseen().find(|other| **other == successor).or_else(|| unseen().next());
    }
    wallets.first().map(String::as_str)
}

/// The predecessors and successors of the client's wallet, and theirs.
pub async fn relatives(rpc: &Client, wallets: &[String]) -> Vec<QuorumInfo> {
    let mut others = Vec::new();
    for name in wallets.iter().filter(|_| wallets.len() > 1) {
        others.extend(quorum(rpc, name).await);
    }
    let mut found = Vec::from_iter(others.extract_if(.., |info| rpc.wallet.as_ref() == Some(&info.wallet)));
    let precedes = |old: &QuorumInfo, new: &QuorumInfo| old.successor.as_ref() == Some(&new.wallet);
    while let Some(position) =
        others.iter().position(|other| found.iter().any(|known| precedes(known, other) || precedes(other, known)))
    {
        found.push(others.remove(position));
    }
    found.into_iter().skip(1).collect()
}
