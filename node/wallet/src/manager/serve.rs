//! The RPC interface of the wallet manager.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bitcoin::Network;
use bitcoin::hex::FromHex;
use keyless_cosigner::approvals::{Answer, AnswerError};
use keyless_cosigner::wire::PROTOCOL_VERSION;
use keyless_p2p::cosigners::{Carrier, fingerprint};
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::{
    BackupCheck, Cosigner, CosignerInfo, CreateWallet, Loaded as LoadedName, PendingApproval, Redealt, RestoreWallet,
    Result, SigningSession, WalletHandle, WalletOnDisk, Wallets,
};

use crate::handle::{Handle, blocking};
use crate::manager::WalletManager;
use crate::{info, names};

#[async_trait]
impl Wallets for WalletManager {
    fn network(&self) -> Network {
        self.chain.network()
    }

    async fn create(&self, request: CreateWallet) -> Result<LoadedName> {
        let this = self.arc()?;
        blocking(&self.env, async move || this.create_now(&request).await).await
    }

    async fn load(&self, name: &str, load_on_startup: Option<bool>) -> Result<LoadedName> {
        let (this, name) = (self.arc()?, name.to_owned());
        blocking(&self.env, async move || {
            let mut loaded = this.load_now(&name).await?;
            this.set_startup(&name, load_on_startup, &mut loaded.warnings);
            Ok(loaded)
        })
        .await
    }

    async fn unload(&self, name: &str, load_on_startup: Option<bool>) -> Result<LoadedName> {
        let (this, name) = (self.arc()?, name.to_owned());
        blocking(&self.env, async move || {
            this.unload_now(&name).await?;
            let mut unloaded = LoadedName { name: name.clone(), warnings: Vec::new() };
            this.set_startup(&name, load_on_startup, &mut unloaded.warnings);
            Ok(unloaded)
        })
        .await
    }

    async fn restore(&self, request: RestoreWallet) -> Result<LoadedName> {
        let this = self.arc()?;
        blocking(&self.env, async move || this.restore_now(&request).await).await
    }

    fn list(&self) -> Vec<String> {
        self.loaded.lock().iter().map(|wallet| wallet.name.clone()).collect()
    }

    async fn list_dir(&self) -> Result<Vec<WalletOnDisk>> {
        let this = self.arc()?;
        blocking(&self.env, async move || {
            let names = names::list(this.options.wallets_dir());
            Ok(names.into_iter().map(|name| WalletOnDisk { name, warnings: Vec::new() }).collect())
        })
        .await
    }

    fn get(&self, name: &str) -> Option<Arc<dyn WalletHandle>> {
        self.loaded(name).map(|wallet| Arc::new(Handle(wallet)) as Arc<dyn WalletHandle>)
    }

    async fn repair_share(&self, name: &str, lost: Option<&str>) -> Result<Redealt> {
        let (this, name, lost) = (self.arc()?, name.to_owned(), lost.map(str::to_owned));
        blocking(&self.env, async move || {
            this.ensure_same_member()?;
            this.repair(&name, lost.as_deref()).await
        })
        .await
    }

    fn ceremonies(&self) -> Vec<SigningSession> {
        self.core.get().map(|core| info::ceremonies(core)).unwrap_or_default()
    }

    fn abort_ceremony(&self, id: &str) -> bool {
        let Some(core) = self.core.get() else { return false };
        let is_listed = info::ceremonies(core).iter().any(|row| row.id == id);
        is_listed && core.sessions().iter().any(|row| row.id.to_string() == id && core.abort_session(&row.id))
    }

    fn pending_joins(&self) -> Vec<PendingApproval> {
        let Some(core) = self.core.get() else { return Vec::new() };
        core.open_joins()
            .iter()
            .map(|(id, question)| crate::guard::pending_approval(&core.me(), id, question))
            .collect()
    }

    fn answer_join(&self, id: &str, rejection: Option<&str>) -> Result<bool> {
        let Some((core, request)) = self.core.get().zip(<[u8; 32]>::from_hex(id).ok()) else { return Ok(false) };
        let answer = rejection.map_or(Answer::Approved, |reason| Answer::Rejected(reason.to_owned()));
        match core.answer_join(&request, answer) {
            Ok(()) => Ok(true),
            Err(AnswerError::Unknown) => Ok(false),
            Err(error) => Err(RpcError::wallet(format!("Error: {error}"))),
        }
    }

    async fn verify_backup(&self, file: &Path, passphrase: Option<&str>) -> Result<BackupCheck> {
        let (this, file, passphrase) = (self.arc()?, file.to_owned(), passphrase.map(str::to_owned));
        blocking(&self.env, async move || this.check_backup(&file, passphrase.as_deref()).await).await
    }

    async fn delete_share(&self, name: &str, force: bool) -> Result<(Option<PathBuf>, Vec<String>)> {
        let (this, name) = (self.arc()?, name.to_owned());
        blocking(&self.env, async move || this.delete_now(&name, force).await).await
    }

    fn cosigner_info(&self) -> Result<CosignerInfo> {
        let identity = &self.options.identity;
        let peer = identity.peer_id();
        let addresses = self.network.get().map(|network| network.listen_addresses()).unwrap_or_default();
        Ok(CosignerInfo {
            peerid: peer.to_string(),
            fingerprint: fingerprint(identity.public_key()),
            addresses: addresses.iter().map(|address| format!("{address}/p2p/{peer}")).collect(),
            protocol_version: PROTOCOL_VERSION,
            network: self.chain.network().to_core_arg().to_owned(),
        })
    }

    async fn add_cosigner(&self, cosigner: &str) -> Result<(String, Vec<String>)> {
        self.allow(cosigner).await
    }

    async fn remove_cosigner(&self, peerid: &str) -> Result<(String, Vec<String>)> {
        self.disallow(peerid).await
    }

    async fn cosigners(&self) -> Result<Vec<Cosigner>> {
        Ok(self.core.get().map(|core| info::cosigners(core)).unwrap_or_default())
    }
}
