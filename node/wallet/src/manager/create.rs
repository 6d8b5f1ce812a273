//! Wallet creation: validates the request, then creates a quorum wallet or a wallet without keys.

use std::path::Path;
use std::sync::Arc;

use bitcoin::Network;
use keyless_cosigner::embedded::{Devquorum, Embedded, EmbeddedError};
use keyless_cosigner::env::Environment;
use keyless_cosigner::protocol::keygen;
use keyless_cosigner::wire::{Invitation, PROTOCOL_VERSION};
use keyless_cosigner::{Cosigner, QuorumError};
use keyless_rpc::wallet::backend::{CreateWallet, Loaded as LoadOutcome, QuorumSpec};
use tss_wallet::{MemberId, Roster, Split};

use crate::chain_view::ChainView;
use crate::disk::without_keys::{CreateDirError, create_dir_without_keys};
use crate::disk::{UNVERIFIED, archive};
use crate::manager::checks::{VerificationError, check_name, check_shared_name, ensure_vacant};
use crate::manager::load::{LoadError, Loader};
use crate::manager::member::{DirectoryReserved, LocalMember, RestartPending};
use crate::manager::registry::{NameReserved, Registry};
use crate::manager::startup_list::StartupList;
use crate::membership::{InvalidQuorum, requested_roster};
use crate::options::WalletOptions;
use crate::passphrase::PassphraseError;
use crate::quorum::{Keys, Quorum, parse_member};

/// Why a wallet was not created.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    #[error("Wallet name cannot be empty")]
    EmptyName,
    #[error("{UNVERIFIED}{0}")]
    Unverified(#[from] VerificationError),
    #[error(transparent)]
    NameReserved(#[from] NameReserved),
    #[error(transparent)]
    DirectoryReserved(#[from] DirectoryReserved),
    #[error(transparent)]
    RestartPending(#[from] RestartPending),
    #[error(
        "Passphrase provided but private keys are disabled. A passphrase is only used to encrypt private keys, so \
         cannot be used for wallets with private keys disabled."
    )]
    PassphraseForWatchOnly,
    #[error("Error: wallet does not contain private keys, nothing to encrypt.")]
    PassphraseForBlank,
    #[error("Error: threshold wallets are experimental; to make one on the main chain, start with -experimental=tss")]
    Experimental,
    #[error(
        "Error: no co-signers are configured: start with -cosigner=<PeerId>@<multiaddr> for each other member \
         (-printcosignerid prints a node's PeerId), or on a test network with -devquorum=2/3. Without a restart: run \
         setupcosigner, then addcosigner with each other member's setup code"
    )]
    NoCosigners,
    #[error(transparent)]
    InvalidQuorum(#[from] InvalidQuorum),
    #[error("Error: {0}")]
    KeyGeneration(QuorumError),
    /// Key generation is unfinished. If the wallet appears later, it will not have the requested passphrase.
    #[error("Error: {0}. It has no passphrase then: encryptwallet sets one")]
    UnfinishedWithoutPassphrase(QuorumError),
    #[error(transparent)]
    CreateDir(#[from] CreateDirError),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Passphrase(#[from] PassphraseError),
}

/// Creates wallets.
pub(crate) struct Creator<'a> {
    pub options: &'a WalletOptions,
    pub chain: &'a dyn ChainView,
    pub env: &'a Environment,
    pub registry: &'a Registry,
    pub member: &'a LocalMember,
    pub startup: &'a StartupList,
    pub loader: Loader<'a>,
}

impl Creator<'_> {
    /// `createwallet`.
    pub(crate) async fn create(&self, request: &CreateWallet) -> Result<LoadOutcome, CreateError> {
        if request.name.is_empty() {
            return Err(CreateError::EmptyName);
        }
        self.check_request(request)?;
        let _reservation = self.registry.reserve(&request.name)?;
        let location = self.options.location(&request.name);
        if location.core_file().is_some() {
            return Err(VerificationError::AlreadyExists(location.dir).into());
        }
        self.create_reserved(request).await
    }

    /// Creates the wallet that a Core wallet of the same name migrates into. The caller has reserved the name.
    pub(crate) async fn create_beside_core_wallet(&self, request: &CreateWallet) -> Result<LoadOutcome, CreateError> {
        self.check_request(request)?;
        self.create_reserved(request).await
    }

    async fn create_reserved(&self, request: &CreateWallet) -> Result<LoadOutcome, CreateError> {
        let name = request.name.as_str();
        let has_no_keys = self.has_no_quorum(request);
        let networked = self.member.core().filter(|_| !has_no_keys && self.member.is_networked());
        // A networked key generation reserves the directory itself.
        let directory = if networked.is_none() { self.member.reserve_directory(name) } else { Ok(None) };
        let location = self.options.location(name);
        let dir = location.dir.clone();
        if location.has_own_data() || self.registry.get(name).is_some() {
            return Err(VerificationError::AlreadyExists(dir).into());
        }
        let _directory = directory?;
        ensure_vacant(&dir)?;
        if has_no_keys {
            return self.create_without_keys(request, &dir).await;
        }
        let tip = self.chain.tip();
        let invitation = Invitation {
            version: PROTOCOL_VERSION,
            // With embedded co-signers the name may be a path. They see only its last component.
            name: last_component(name).to_owned(),
            network: self.chain.network().magic().to_bytes(),
            genesis: self.chain.genesis(),
            threshold: 0,
            members: Vec::new(),
            split: request.quorum.as_ref().is_some_and(|quorum| quorum.split),
            birth_time: self.chain.now(),
            birth_height: tip.height,
            avoid_reuse: request.avoid_reuse,
        };
        let (quorum, share_state, on_startup) = match networked {
            Some(cosigner) => {
                self.member.ensure_no_restart_pending()?;
                let invitation = self.network_invitation(cosigner, invitation, request.quorum.as_ref())?;
                let created = keygen::create(cosigner, invitation).await;
                let share_state = created.map_err(|error| match error {
                    QuorumError::Unfinished(_) if request.passphrase.is_some() => {
                        CreateError::UnfinishedWithoutPassphrase(error)
                    }
                    error => CreateError::KeyGeneration(error),
                })?;
                // Load on startup by default, so that a member resumes work after a restart without operator action.
                (Quorum::Network(Arc::clone(cosigner)), share_state, Some(request.load_on_startup.unwrap_or(true)))
            }
            None => {
                let devquorum = self.devquorum(request.quorum.as_ref())?;
                let created = Embedded::create(&dir, devquorum, invitation, &self.loader.surroundings()).await;
                if created.is_err() {
                    archive::remove_failed(&dir).await;
                }
                let (embedded, share_state) = created.map_err(|error| match error {
                    EmbeddedError::Quorum(error) => CreateError::KeyGeneration(error),
                    other => VerificationError::Embedded(other).into(),
                })?;
                (Quorum::Embedded(Arc::new(embedded)), share_state, request.load_on_startup)
            }
        };
        let db = Arc::clone(share_state.db());
        let loaded = self.loader.open_ledger(name, db, Some(Keys { share_state, quorum }), Some(request))?;
        let mut warnings = self.options.warnings.clone();
        if let Err(error) = loaded.pool.fill_initial().await {
            warnings.push(error.to_string());
        }
        if let Some(passphrase) = &request.passphrase {
            loaded.passphrase.encrypt(passphrase).await?;
        }
        self.startup.set(name, on_startup, &mut warnings);
        // The refill continues in the background.
        loaded.pool.refill_in_background();
        Ok(LoadOutcome { name: name.to_owned(), warnings })
    }

    /// Creates a wallet without keys.
    async fn create_without_keys(&self, request: &CreateWallet, dir: &Path) -> Result<LoadOutcome, CreateError> {
        let name = request.name.as_str();
        let created = create_dir_without_keys(self.env.store.as_ref(), dir)
            .map_err(CreateError::from)
            .and_then(|db| Ok(self.loader.open_ledger(name, db, None, Some(request))?));
        if let Err(error) = created {
            archive::remove_failed(dir).await;
            return Err(error);
        }
        let mut warnings = self.options.warnings.clone();
        self.startup.set(name, request.load_on_startup, &mut warnings);
        Ok(LoadOutcome { name: name.to_owned(), warnings })
    }

    /// A blank wallet gets a quorum, to deal imported keys to, if this node can make one.
    fn has_no_quorum(&self, request: &CreateWallet) -> bool {
        let is_allowed = self.chain.network() != Network::Bitcoin || self.options.experimental_tss;
        let has_cosigners = if self.member.is_networked() {
            check_shared_name(&request.name).is_ok()
        } else {
            self.member.devquorum().is_some()
        };
        request.disable_private_keys || (request.blank && !(is_allowed && has_cosigners))
    }

    fn check_request(&self, request: &CreateWallet) -> Result<(), CreateError> {
        check_name(self.options, &request.name)?;
        let networked = !self.has_no_quorum(request) && self.member.is_networked();
        if networked {
            check_shared_name(&request.name)?;
        }
        if request.passphrase.is_some() {
            if request.disable_private_keys {
                return Err(CreateError::PassphraseForWatchOnly);
            }
            if self.has_no_quorum(request) {
                return Err(CreateError::PassphraseForBlank);
            }
        }
        if self.has_no_quorum(request) {
            return Ok(());
        }
        if self.chain.network() == Network::Bitcoin && !self.options.experimental_tss {
            return Err(CreateError::Experimental);
        }
        Ok(())
    }

    fn devquorum(&self, spec: Option<&QuorumSpec>) -> Result<Devquorum, CreateError> {
        let mut devquorum = self.member.devquorum().ok_or(CreateError::NoCosigners)?;
        let Some(spec) = spec else { return Ok(devquorum) };
        if let Some(member) = spec.members.as_ref().and_then(|members| members.first()) {
            return Err(InvalidQuorum::UnknownMember(member.clone()).into());
        }
        if let Some(threshold) = spec.threshold {
            let members = (1..=devquorum.members).map(|id| MemberId([id; 32])).collect();
            devquorum.threshold = requested_roster(threshold, members, split(spec))?.threshold();
        }
        Ok(devquorum)
    }

    fn network_invitation(
        &self,
        cosigner: &Cosigner,
        mut invitation: Invitation,
        spec: Option<&QuorumSpec>,
    ) -> Result<Invitation, CreateError> {
        let default = QuorumSpec::default();
        let spec = spec.unwrap_or(&default);
        let (me, allowed) = (cosigner.me(), self.member.allowed());
        let mut members: Vec<MemberId> = Vec::new();
        match &spec.members {
            None => members.extend(&allowed),
            Some(named) => {
                for text in named {
                    let known = parse_member(text).filter(|member| *member == me || allowed.contains(member));
                    members.push(known.ok_or_else(|| InvalidQuorum::UnknownMember(text.clone()))?);
                }
            }
        }
        if !members.contains(&me) {
            members.push(me);
        }
        let configured = self.options.threshold.unwrap_or_else(|| Roster::default_threshold(members.len()));
        let roster = requested_roster(spec.threshold.unwrap_or(configured.into()), members, split(spec))?;
        invitation.threshold = roster.threshold();
        invitation.members = roster.members().to_vec();
        Ok(invitation)
    }
}

fn split(spec: &QuorumSpec) -> Split {
    if spec.split { Split::Accepted } else { Split::Refused }
}

fn last_component(name: &str) -> &str {
    if name.is_empty() {
        return "default_wallet";
    }
    name.trim_end_matches('/').rsplit('/').next().unwrap_or(name)
}
