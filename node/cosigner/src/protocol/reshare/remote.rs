//! Finds the wallets that the connected co-signers hold and this node does not, for recovery.
//!
//! A co-signer lists a wallet only to that wallet's members, such as a node that has lost its share and kept its identity.
//! Any other node must know the name, and learns only that the wallet exists. All of it is the co-signers' claim.

use std::collections::{BTreeMap, BTreeSet};

use keyless_signer::wire::refusal::Refusal;
use tss_wallet::{Epoch, MemberId, PublicKeys, WalletId};

use crate::context::parts::Transport;
use crate::error::QuorumError;
use crate::protocol::survey;
use crate::session::channel::Session;
use crate::session::gather::{Gather, Reply};
use crate::session::table::SessionKind;
use crate::share::custody::names::is_safe_name;
use crate::share::registry::Shares;
use crate::timeouts::SURVEY_REPLY;
use crate::wire::{Message, NO_WALLET};

/// The most wallets read from one co-signer's status.
const MAX_WALLETS: usize = 64;

/// One distinct claim about a wallet.
#[derive(Debug, Clone)]
pub struct RemoteWallet {
    pub name: String,
    /// `None` if this node is not a member.
    pub keys: Option<PublicKeys>,
    pub reported_by: BTreeSet<MemberId>,
}

/// Lists the wallets of which this node holds no share: all that it is a member of, or those with the given name.
pub async fn list(cx: Transport<'_>, shares: &Shares, name: Option<&str>) -> Result<Vec<RemoteWallet>, QuorumError> {
    let is_wanted = |wallet: &WalletId, its_name: &str| {
        shares.get(wallet).is_none() && is_safe_name(its_name) && name.is_none_or(|name| name == its_name)
    };
    let mut found = claims(cx, is_wanted).await?;
    if let Some(name) = name {
        let mut unreported = cx.settings.membership().cosigners;
        unreported.retain(|member| found.iter().all(|claim| !claim.reported_by.contains(member)));
        let reported_by = holders(cx, name, unreported).await?;
        found.extend((!reported_by.is_empty()).then(|| RemoteWallet {
            name: name.to_owned(),
            keys: None,
            reported_by,
        }));
    }
    Ok(found)
}

/// Fails if the co-signers show this node a wallet of that name, and none of them with this fingerprint. This spares their
/// operators a request that this node would refuse in the end.
pub(crate) async fn check_fingerprint(cx: Transport<'_>, name: &str, given: &str) -> Result<(), QuorumError> {
    let claims = claims(cx, |_, its_name| its_name == name).await?;
    let reported: Vec<String> = claims.iter().flat_map(|claim| &claim.keys).map(PublicKeys::fingerprint).collect();
    if reported.is_empty() || reported.iter().any(|reported| reported == given) {
        return Ok(());
    }
    Err(QuorumError::OtherFingerprint { given: given.to_owned(), reported: reported.join(" and ") })
}

/// The current public keys of the wanted wallets among those that the co-signers list to this node.
async fn claims(
    cx: Transport<'_>,
    is_wanted: impl Fn(&WalletId, &str) -> bool,
) -> Result<Vec<RemoteWallet>, QuorumError> {
    let mut listed: BTreeMap<(String, WalletId, Epoch), BTreeSet<MemberId>> = BTreeMap::new();
    for (member, status) in survey::probe(cx, &cx.settings.membership().cosigners).await?.ready {
        for row in status.wallets.into_iter().filter(|row| is_wanted(&row.wallet, &row.name)).take(MAX_WALLETS) {
            listed.entry((row.name, row.wallet, row.epoch)).or_default().insert(member);
        }
    }
    let mut found: BTreeMap<(String, [u8; 32]), RemoteWallet> = BTreeMap::new();
    // A co-signer that does not show the keys of a wallet it lists is not waited for a second time.
    let mut silent = BTreeSet::new();
    for ((name, wallet, epoch), members) in listed {
        let asked = &members - &silent;
        let shown = survey::ask_keys(cx, wallet, epoch, &asked).await;
        for member in asked {
            let Some((_, keys)) = shown.iter().find(|(from, keys)| *from == member && keys.wallet == wallet) else {
                silent.insert(member);
                continue;
            };
            let claim = || RemoteWallet { name: name.clone(), keys: Some(keys.clone()), reported_by: BTreeSet::new() };
            found.entry((name.clone(), keys.statement())).or_insert_with(claim).reported_by.insert(member);
        }
    }
    Ok(found.into_values().collect())
}

/// The co-signers that hold a wallet of this name without this node. Each is asked to give up its own place in a repair,
/// which it always refuses, without asking its operator. The refusal tells whether it knows the wallet.
async fn holders(
    cx: Transport<'_>,
    name: &str,
    members: BTreeSet<MemberId>,
) -> Result<BTreeSet<MemberId>, QuorumError> {
    let mut holders = BTreeSet::new();
    for member in members.into_iter().filter(|member| cx.peers.is_online(member)) {
        let header = cx.peers.fresh_header(NO_WALLET, Epoch(0));
        let inbox = cx.sessions.open(cx.session_info(&header, SessionKind::Probe, cx.me()))?;
        let channel = Session::new(cx.peers, header, inbox, [member]);
        let mut gather = Gather::send(&channel, &Message::AskRepair { name: name.to_owned(), lost: Some(member) });
        let reply = gather
            .next(channel.deadline(SURVEY_REPLY.within(cx.settings.signing_timeout)), |message| {
                matches!(message, Message::Refuse(_))
            })
            .await?;
        if matches!(reply, Some(Reply::Answer(_, message)) if matches!(*message, Message::Refuse(Refusal::NoMember(_))))
        {
            holders.insert(member);
        }
    }
    Ok(holders)
}
