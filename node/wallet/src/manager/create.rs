//! Wallet creation: validates the request, then creates a quorum wallet or a wallet without keys.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use bitcoin::Network;
use keyless_cosigner::devquorum::{Devquorum, Embedded, EmbeddedError};
use keyless_cosigner::wire::{Invitation, PROTOCOL_VERSION};
use keyless_cosigner::{Core, QuorumError, keygen, peer_name};
use keyless_p2p::cosigners::{PeerId, public_key_of};
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::{CreateWallet, Loaded as LoadedName, QuorumSpec, Result};
use tss_wallet::{MemberId, Roster, RosterError, Split};

use crate::imports::make_plain;
use crate::loaded::{Keys, Quorum};
use crate::manager::directory::{clear, ensure_room};
use crate::manager::{WalletManager, last_step, unverified};
use crate::sign::quorum_error;

impl WalletManager {
    pub(super) async fn create_now(&self, request: &CreateWallet) -> Result<LoadedName> {
        let name = request.name.as_str();
        self.check_request(request)?;
        let _busy = self.reserve(name)?;
        let is_plain = request.disable_private_keys || request.blank;
        let networked = self.core.get().filter(|_| !is_plain && self.is_networked());
        // A networked key generation reserves the directory itself.
        let directory = if networked.is_none() { self.reserve_directory(name) } else { Ok(None) };
        let place = self.options.place(name);
        let dir = place.dir.clone();
        if place.is_taken() || self.loaded(name).is_some() {
            let text = format!("Failed to create database path '{}'. Database already exists.", dir.display());
            return Err(unverified(text));
        }
        let _directory = directory?;
        ensure_room(&dir)?;
        if is_plain {
            return self.create_plain(request, &dir).await;
        }
        let tip = self.chain.tip();
        let invitation = Invitation {
            version: PROTOCOL_VERSION,
            // With embedded co-signers the name may be a path. They see only its last component.
            name: last_step(name).to_owned(),
            network: self.chain.network().magic().to_bytes(),
            genesis: self.chain.genesis(),
            threshold: 0,
            members: Vec::new(),
            split: request.quorum.as_ref().is_some_and(|quorum| quorum.split),
            birth_time: self.chain.now(),
            birth_height: tip.height,
            avoid_reuse: request.avoid_reuse,
        };
        let (quorum, holding, on_startup) = match networked {
            Some(core) => {
                self.ensure_same_member()?;
                let invitation = self.network_invitation(core, invitation, request.quorum.as_ref())?;
                let made = keygen::make(core, invitation).await;
                let holding = made.map_err(|error| failed(&error, request.passphrase.is_some()))?;
                // Load on startup by default, so that a member resumes work after a restart without operator action.
                (Quorum::Network(Arc::clone(core)), holding, Some(request.load_on_startup.unwrap_or(true)))
            }
            None => {
                let devquorum = self.devquorum(request.quorum.as_ref())?;
                let made = Embedded::create(&dir, devquorum, invitation, &self.surroundings()).await;
                if made.is_err() {
                    clear(&dir).await;
                }
                let (embedded, holding) = made.map_err(|error| match error {
                    EmbeddedError::Quorum(error) => quorum_error(&error),
                    other => unverified(other.to_string()),
                })?;
                (Quorum::Embedded(Arc::new(embedded)), holding, request.load_on_startup)
            }
        };
        let db = Arc::clone(holding.db());
        let loaded = self.open_ledger(name, db, Some(Keys { holding, quorum }), Some(request))?;
        let mut warnings = self.options.warnings.clone();
        if let Err(error) = loaded.first_fill().await {
            warnings.push(error.message);
        }
        if let Some(passphrase) = &request.passphrase {
            loaded.encrypt(passphrase).await?;
        }
        self.set_startup(name, on_startup, &mut warnings);
        // The refill continues in the background.
        loaded.refill_soon();
        Ok(LoadedName { name: name.to_owned(), warnings })
    }

    /// Creates a wallet without keys.
    async fn create_plain(&self, request: &CreateWallet, dir: &Path) -> Result<LoadedName> {
        let name = request.name.as_str();
        let made =
            make_plain(self.env.store.as_ref(), dir).and_then(|db| self.open_ledger(name, db, None, Some(request)));
        if let Err(error) = made {
            clear(dir).await;
            return Err(error);
        }
        let mut warnings = self.options.warnings.clone();
        self.set_startup(name, request.load_on_startup, &mut warnings);
        Ok(LoadedName { name: name.to_owned(), warnings })
    }

    fn check_request(&self, request: &CreateWallet) -> Result<()> {
        if request.name.is_empty() {
            return Err(RpcError::invalid_parameter("Wallet name cannot be empty"));
        }
        self.check_name(&request.name)?;
        let shared = !request.disable_private_keys && !request.blank && self.is_networked();
        if (shared && !keygen::is_safe_name(&request.name)) || !keygen::is_safe_name(last_step(&request.name)) {
            return Err(unverified(format!(
                "The wallet name '{}' cannot be used as the name of a directory.",
                request.name
            )));
        }
        if request.passphrase.is_some() {
            if request.disable_private_keys {
                return Err(RpcError::wallet(
                    "Passphrase provided but private keys are disabled. A passphrase is only used to encrypt private \
                     keys, so cannot be used for wallets with private keys disabled.",
                ));
            }
            if request.blank {
                let text = "Error: wallet does not contain private keys, nothing to encrypt.";
                return Err(RpcError::new(code::RPC_WALLET_ENCRYPTION_FAILED, text));
            }
        }
        if request.disable_private_keys || request.blank {
            return Ok(());
        }
        if self.chain.network() == Network::Bitcoin && !self.options.experimental_tss {
            return Err(RpcError::wallet(
                "Error: threshold wallets are experimental; to make one on the main chain, start with -experimental=tss",
            ));
        }
        Ok(())
    }

    fn devquorum(&self, spec: Option<&QuorumSpec>) -> Result<Devquorum> {
        let mut devquorum = self.options.devquorum.ok_or_else(|| {
            RpcError::wallet(
                "Error: no co-signers are configured: start with -cosigner=<PeerId>@<multiaddr> for each other member \
                 (-printcosignerid prints a node's PeerId), or on a test network with -devquorum=2/3",
            )
        })?;
        let Some(spec) = spec else { return Ok(devquorum) };
        if let Some(member) = spec.members.as_ref().and_then(|members| members.first()) {
            return Err(unknown_member(member));
        }
        if let Some(threshold) = spec.threshold {
            let members = (1..=devquorum.members).map(|id| MemberId([id; 32])).collect();
            devquorum.threshold = asked_roster(threshold, members, split(spec))?.threshold();
        }
        Ok(devquorum)
    }

    fn network_invitation(
        &self,
        core: &Core,
        mut invitation: Invitation,
        spec: Option<&QuorumSpec>,
    ) -> Result<Invitation> {
        let default = QuorumSpec::default();
        let spec = spec.unwrap_or(&default);
        let (me, allowed) = (core.me(), self.allowed());
        let mut members: Vec<MemberId> = Vec::new();
        match &spec.members {
            None => members.extend(&allowed),
            Some(named) => {
                for text in named {
                    let member = PeerId::from_str(text).ok().and_then(|peer| public_key_of(&peer)).map(MemberId);
                    let known = member.filter(|member| *member == me || allowed.contains(member));
                    members.push(known.ok_or_else(|| unknown_member(text))?);
                }
            }
        }
        if !members.contains(&me) {
            members.push(me);
        }
        let configured = self.options.threshold.unwrap_or_else(|| Roster::default_threshold(members.len()));
        let roster = asked_roster(spec.threshold.unwrap_or(configured.into()), members, split(spec))?;
        invitation.threshold = roster.threshold();
        invitation.members = roster.members().to_vec();
        Ok(invitation)
    }
}

/// Converts a key generation failure to an RPC error. An unfinished wallet that appears later will not have the
/// requested passphrase, and the message says so.
fn failed(error: &QuorumError, has_passphrase: bool) -> RpcError {
    let mut failed = quorum_error(error);
    if has_passphrase && matches!(error, QuorumError::Unfinished(_)) {
        failed.message.push_str(". It has no passphrase then: encryptwallet sets one");
    }
    failed
}

fn split(spec: &QuorumSpec) -> Split {
    if spec.split { Split::Accepted } else { Split::Refused }
}

/// Validates the threshold and members that a caller requested and builds the roster.
pub(crate) fn asked_roster(threshold: u16, members: Vec<MemberId>, split: Split) -> Result<Roster> {
    let invalid = |why: String| RpcError::invalid_parameter(format!("Invalid quorum: {why}"));
    let too_high = |_| invalid(format!("threshold {threshold} is above the number of members {}", members.len()));
    Roster::new(u8::try_from(threshold).map_err(too_high)?, members, split).map_err(|error| match error {
        RosterError::DuplicateMember(member) => invalid(format!("{} is named twice", peer_name(&member))),
        other => invalid(other.to_string()),
    })
}

pub(crate) fn unknown_member(text: &str) -> RpcError {
    RpcError::invalid_parameter(format!("Invalid quorum: {text} is not a configured co-signer (-cosigner)"))
}
