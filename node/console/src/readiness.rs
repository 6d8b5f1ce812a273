//! A wallet's quorum, and whether it can sign. No page decides that by itself.

use crate::markup::Tone;
use crate::markup::format::count;
use crate::node::CallResult;
use crate::page::Page;
use crate::results::policy::{PolicyInfo, Rule};
use crate::results::quorum::{Cosigner, Member, QuorumInfo};
use crate::results::wallet::WalletInfo;

pub struct Quorum {
    pub info: QuorumInfo,
    pub cosigners: Vec<Cosigner>,
    pub wallet: WalletInfo,
    /// `None` if it cannot be read.
    pub policy: Option<PolicyInfo>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    Ready,
    Offline,
    Suspended,
    Banned,
    Locked,
    Refuses,
    NoShare,
}

impl MemberState {
    pub fn describe(self) -> (Tone, &'static str) {
        match self {
            Self::Ready => (Tone::Good, "Online"),
            Self::Offline => (Tone::Bad, "Offline"),
            Self::Suspended => (Tone::Warn, "Suspended"),
            Self::Banned => (Tone::Bad, "Banned"),
            Self::Locked => (Tone::Warn, "Locked"),
            Self::Refuses => (Tone::Warn, "Not signing"),
            Self::NoShare => (Tone::Bad, "No share"),
        }
    }
}

impl Quorum {
    /// `None` for a watch-only wallet.
    pub async fn load(page: &Page) -> CallResult<Option<Self>> {
        page.require_wallet().await?;
        let wallet: WalletInfo = page.rpc.get("getwalletinfo").await?;
        if wallet.quorum.is_none() {
            return Ok(None);
        }
        let (info, cosigners) = (page.rpc.get("getquoruminfo").await?, page.rpc.get("enumeratecosigners").await?);
        Ok(Some(Self { info, cosigners, wallet, policy: page.rpc.get("getsigningpolicy").await.ok() }))
    }

    pub fn members(&self) -> &[Member] {
        &self.info.members
    }

    pub fn has_member(&self, peer_id: &str) -> bool {
        self.members().iter().any(|member| member.peerid == peer_id)
    }

    pub fn threshold(&self) -> usize {
        self.info.threshold
    }

    pub fn is_embedded(&self) -> bool {
        self.info.devquorum
    }

    pub fn is_encrypted(&self) -> bool {
        self.wallet.unlocked_until.is_some()
    }

    pub fn is_locked(&self) -> bool {
        self.wallet.is_locked()
    }

    /// Whether the wallet is frozen on this node.
    pub fn is_frozen(&self) -> bool {
        self.info.warning_details.iter().any(|warning| warning.kind == "wallet_frozen")
    }

    pub fn cosigner(&self, member: &Member) -> Option<&Cosigner> {
        self.cosigners.iter().find(|peer| peer.peerid == member.peerid)
    }

    /// Why a member that is online will not sign.
    pub fn refusal<'a>(&'a self, member: &'a Member) -> Option<&'a str> {
        if member.is_self { self.info.refuses.as_deref() } else { member.refuses.as_deref() }
    }

    pub fn state(&self, member: &Member) -> MemberState {
        if member.suspended {
            MemberState::Suspended
        } else if !member.online {
            MemberState::Offline
        } else if self.cosigner(member).is_some_and(|peer| peer.banned) {
            MemberState::Banned
        } else if member.is_self && self.is_locked() {
            MemberState::Locked
        } else if !member.share {
            MemberState::NoShare
        } else if self.refusal(member).is_some() {
            MemberState::Refuses
        } else {
            MemberState::Ready
        }
    }

    /// The members that cannot sign now, each with the cause.
    pub fn unready(&self) -> impl Iterator<Item = (&Member, &str)> {
        self.members().iter().filter_map(|member| {
            let cause = match self.state(member) {
                MemberState::Ready => return None,
                MemberState::Offline => "it is offline",
                MemberState::Suspended => "it is suspended",
                MemberState::Banned => "it is banned",
                MemberState::Locked => "its share is locked",
                MemberState::NoShare => "it has no share",
                MemberState::Refuses => self.refusal(member)?,
            };
            Some((member, cause))
        })
    }

    pub fn ready(&self) -> usize {
        self.members().len() - self.unready().count()
    }

    pub fn can_sign(&self) -> bool {
        self.ready() >= self.threshold()
    }

    /// This member's rules that can never be met, each with the former member whose approval it needs.
    pub fn blocked_rules(&self) -> impl Iterator<Item = (&Rule, &String)> {
        let rules = self.policy.iter().flat_map(|info| &info.policy).flat_map(|policy| &policy.rules);
        rules.filter_map(|rule| Some((rule, rule.approvals.iter().find(|id| !self.has_member(id))?)))
    }

    /// Whether a payment can be signed now.
    pub fn verdict(&self) -> (Tone, &'static str) {
        if !self.can_sign() {
            (Tone::Bad, if self.is_frozen() { "Frozen" } else { "Cannot sign" })
        } else if self.unready().any(|(member, _)| member.is_self) {
            (Tone::Warn, "Only the others can sign")
        } else if self.blocked_rules().next().is_some() {
            (Tone::Warn, "Cannot sign every payment")
        } else {
            (Tone::Good, "Can sign")
        }
    }

    /// Whether this member's policy lets it sign.
    pub fn policy_state(&self) -> (Tone, String) {
        if let Some((rule, member)) = self.blocked_rules().next() {
            return (
                Tone::Bad,
                format!("The rule \"{}\" needs the approval of {member}, who is no longer a member.", rule.name),
            );
        }
        match &self.policy {
            None => (Tone::Plain, "It cannot be read.".to_owned()),
            Some(PolicyInfo { policy: None, .. }) => (Tone::Bad, "None is set, so this node signs nothing.".to_owned()),
            Some(PolicyInfo { version: 0, .. }) => (Tone::Warn, "The regtest default signs every payment.".to_owned()),
            Some(PolicyInfo { version, policy: Some(policy), .. }) => {
                (Tone::Good, format!("Version {version}, with {}.", count(policy.rules.len() as i64, "rule")))
            }
        }
    }

    /// Whether this member's share has a current and verified backup.
    pub fn backup_state(&self) -> (Tone, String) {
        match (self.info.last_backup_epoch, self.info.backup_outdated) {
            (None, _) => (Tone::Warn, "This share has no backup.".to_owned()),
            (Some(epoch), true) => (Tone::Warn, format!("The backup of epoch {epoch} is outdated.")),
            (Some(epoch), false) if !self.info.backup_verified => {
                (Tone::Warn, format!("The backup of epoch {epoch} is current, but not verified."))
            }
            (Some(epoch), false) => (Tone::Good, format!("The backup of epoch {epoch} is current.")),
        }
    }
}
