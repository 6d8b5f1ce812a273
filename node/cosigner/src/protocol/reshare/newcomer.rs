//! The checks and the approval required before a node accepts a share of a wallet that it does not hold.
//!
//! The node cannot tell whether the dealers know the whole key: they may have created the wallet among themselves and
//! could spend from it with their old shares. So, except on regtest, the operator compares the wallet's fingerprint
//! with `getquoruminfo` on a trusted member and answers an ordinary approval request. This applies both to a new member
//! and to one that has lost all its data.

use std::sync::Arc;

use bitcoin::hashes::{Hash, HashEngine, sha256};
use tss_wallet::{MemberId, PublicKeys, RedealParams, Roster, ShareStore};

use crate::context::Context;
use crate::protocol::keygen::is_safe_name;
use crate::protocol::reshare::{consent, join};
use crate::schema::approval::{Approval, OPEN_SECONDS_UNATTENDED};
use crate::wire::Proposal;
use crate::wire::refusal::{Refusal, peer_name};

pub(crate) fn validate(
    cx: &Context,
    from: &MemberId,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<(), Refusal> {
    let (name, old) = (&proposal.facts.name, &params.old);
    if params.dealers.contains(&cx.me()) {
        return Err(Refusal::UnknownWallet);
    }
    if !is_safe_name(name) {
        return Err(Refusal::UnsafeName(name.escape_debug().to_string()));
    }
    let left = join::begun(cx, name);
    let begun = left.as_ref().map(|db| ShareStore::new(Arc::clone(db), cx.me()));
    let is_free = cx.host().is_none_or(|host| host.name_is_free(name));
    if !is_free && !begun.as_ref().is_some_and(|store| join::is_resumable(cx, name, store, old)) {
        return Err(Refusal::NameTaken(name.clone()));
    }
    if let Some(store) = begun {
        unsettled(&store, proposal, params)?;
    }
    // Otherwise this node would hold a share of a wallet that it can never open.
    if cx.host().is_some_and(|host| !host.has_blocks(left.as_ref(), proposal.facts.birth_height)) {
        return Err(Refusal::Pruned);
    }
    if consent::asks_nobody(cx) {
        return Ok(());
    }
    let (request, question) = question(cx, from, name, old, &params.roster);
    cx.ask_about_join(name, request, question)
}

/// Epochs that a joining node signed for in earlier attempts bind it just as they bind members that hold a share.
fn unsettled(store: &ShareStore, proposal: &Proposal, params: &RedealParams) -> Result<(), Refusal> {
    let promised = store.promised().map_err(|error| Refusal::Storage(error.to_string()))?;
    if let Some(known) = promised.iter().map(|keys| keys.epoch).max().filter(|known| proposal.epoch <= *known) {
        return Err(Refusal::OtherEpoch(known.0));
    }
    consent::unsettled_in(store, None, params)
}

/// The approval request shown to the operator, and the id that binds the answer to this wallet, this epoch and the next
/// roster.
fn question(cx: &Context, from: &MemberId, name: &str, old: &PublicKeys, next: &Roster) -> ([u8; 32], Approval) {
    let shown = |roster: &Roster| {
        let members = roster.members().iter().map(peer_name).collect::<Vec<_>>().join(", ");
        format!("{} of {members}", roster.threshold())
    };
    let text = format!(
        "take a share of wallet \"{name}\" with fingerprint {}: threshold and members are {}, and will be {}. Whoever \
         made this wallet could keep its key: compare the fingerprint with getquoruminfo on a member that you trust",
        old.fingerprint(),
        shown(&old.roster),
        shown(next)
    );
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/join/v1");
    engine.input(&old.statement());
    engine.input(text.as_bytes());
    let approval = Approval { text, ..Approval::new(*from, "join", cx.chain().now(), OPEN_SECONDS_UNATTENDED) };
    (sha256::Hash::from_engine(engine).to_byte_array(), approval)
}
