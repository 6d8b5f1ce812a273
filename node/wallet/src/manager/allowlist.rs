//! Runtime changes to the co-signer allow-list: `addcosigner`, `removecosigner`.
//!
//! A change applies immediately to the network and to what this member accepts without operator approval. It is
//! persisted in settings.json, in addition to the configured entries.

use std::str::FromStr;

use keyless_cosigner::{Core, peer_name};
use keyless_p2p::cosigners::{self, Member, MemberChangeError, PeerId, public_key_of};
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::Result;
use tss_wallet::MemberId;

use crate::manager::WalletManager;

fn refused(error: &MemberChangeError) -> RpcError {
    match error {
        MemberChangeError::Stopped => RpcError::wallet(format!("Error: {error}")),
        error => RpcError::invalid_parameter(format!("Invalid cosigner: {error}")),
    }
}

impl WalletManager {
    fn networked(&self) -> Result<(&Core, &cosigners::Network)> {
        let both = self.core.get().zip(self.network.get());
        let (core, network) = both.ok_or_else(|| {
            RpcError::wallet("Error: this node takes part in no quorum of nodes (-cosigner, -cosignerbind)")
        })?;
        Ok((core, network))
    }

    /// `addcosigner`.
    pub(super) async fn allow(&self, cosigner: &str) -> Result<(String, Vec<String>)> {
        let (core, network) = self.networked()?;
        let invalid = |error: cosigners::config::MemberError| RpcError::invalid_parameter(error.to_string());
        let member = Member::parse(cosigner, &self.options.identity.peer_id()).map_err(invalid)?;
        let peer = member.peer.to_string();
        let id = public_key_of(&member.peer).map(MemberId).ok_or_else(|| refused(&MemberChangeError::Unknown))?;
        network.allow(member).await.map_err(|error| refused(&error))?;
        core.change_policy(|policy| policy.cosigners.insert(id));
        tracing::warn!(cosigner, "put on the list of co-signers by the operator");
        let kept = self.chain.set_cosigner(&peer, Some(cosigner));
        Ok((peer, kept.err().map(str::to_owned).into_iter().collect()))
    }

    /// `removecosigner`.
    pub(super) async fn disallow(&self, peerid: &str) -> Result<(String, Vec<String>)> {
        let (core, network) = self.networked()?;
        let peer = PeerId::from_str(peerid).ok();
        let unknown = || RpcError::invalid_parameter(format!("{peerid} is not on the list of co-signers"));
        let (peer, id) = peer.and_then(|peer| Some((peer, MemberId(public_key_of(&peer)?)))).ok_or_else(unknown)?;
        let policy = core.policy();
        if !policy.cosigners.contains(&id) {
            return Err(unknown());
        }
        // The node would refuse to start with a threshold above the number of members.
        if let Some(threshold) = policy.threshold.filter(|threshold| usize::from(*threshold) > policy.cosigners.len()) {
            return Err(RpcError::invalid_parameter(format!(
                "The threshold of the configuration (-threshold={threshold}) would be above the number of members"
            )));
        }
        network.remove(peer).await.map_err(|error| refused(&error))?;
        core.change_policy(|policy| policy.cosigners.remove(&id));
        tracing::warn!(peerid, "taken off the list of co-signers by the operator");
        let mut warnings: Vec<String> =
            self.chain.set_cosigner(peerid, None).err().map(str::to_owned).into_iter().collect();
        let holdings = core.holdings();
        let wallets = holdings.iter().filter(|holding| holding.index_of(&id).is_some());
        warnings.extend(wallets.map(|holding| {
            format!("{} is still a member of wallet \"{}\" (resharequorum)", peer_name(&id), holding.name())
        }));
        Ok((peerid.to_owned(), warnings))
    }
}
