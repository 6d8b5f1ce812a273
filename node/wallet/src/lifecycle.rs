//! RPC operations on the lifecycle of a wallet's shares: refresh, reshare, repair, suspension, leaving the quorum and
//! backup verification.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::redeal::{self, Done, Request};
use keyless_cosigner::refusal::Refusal;
use keyless_cosigner::wire::RedealKind;
use keyless_cosigner::{Core, Holding, QuorumError, holding, keygen, peer_name, sharing};
use keyless_p2p::cosigners::{PeerId, public_key_of};
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::{BackupCheck, Redealt};
use tss_wallet::{MemberId, Roster, Split};

use crate::backup::{self, BackupError};
use crate::loaded::{Keys, Loaded, Quorum, storage_error};
use crate::manager::{WalletManager, asked_roster, unknown_member};
use crate::sign::quorum_error;
use crate::unpacked::Unpacked;
use crate::{guard, info};

/// How long `repairshare` waits for a recovered wallet to catch up with the chain. A longer scan continues in the
/// background.
const READS_CHAIN: Duration = Duration::from_secs(10);
const READS_CHAIN_POLL: Duration = Duration::from_millis(10);
/// Advice from `deleteshare` when the other members cannot reshare without this one.
const TRY_AGAIN: &str = "Try again when all are there. Only force erases the share without them, which is safe only if they \
                         still have theirs";
const NO_FORCE: &str =
    "Do not use force: the others have too few shares to sign without this one, and the coins would be lost for good";

fn member_of(text: &str) -> Option<MemberId> {
    PeerId::from_str(text).ok().and_then(|peer| public_key_of(&peer)).map(MemberId)
}

/// Warnings about the members that were left out and those that refused to take part.
fn warnings(done: &Done) -> Vec<String> {
    let refused = done.refused.iter().map(|missing| format!("Took no part: {missing}"));
    redeal::absent::warning(&done.keys).into_iter().chain(refused).collect()
}

fn redealt(done: &Done, started: Instant) -> Redealt {
    let keys = &done.keys;
    let members = keys.roster.members();
    Redealt {
        epoch: u64::from(keys.epoch.0),
        threshold: u16::from(keys.roster.threshold()),
        members: members.iter().map(peer_name).collect(),
        absent: keys.absent.iter().filter_map(|party| keys.roster.member(*party)).map(peer_name).collect(),
        helpers: done.dealers.iter().map(peer_name).collect(),
        milliseconds: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        warnings: warnings(done),
    }
}

/// Warns if members outside the new roster can still sign with their old shares.
fn departed(holding: &Holding, now: &Roster) -> Option<String> {
    match holding.departed(now) {
        Ok(departed) => departed.map(|departed| departed.to_string()),
        // The reshare has succeeded, so this error is only a warning.
        Err(error) => Some(format!("It is not known whether old shares can still sign: {error}")),
    }
}

/// Whether this node may include `member` in a quorum.
fn is_known(core: &Core, keys: &Keys, member: &MemberId) -> bool {
    let embedded = match &keys.quorum {
        Quorum::Embedded(embedded) => embedded.members().contains(member),
        Quorum::Network(_) => core.policy().cosigners.contains(member),
    };
    embedded || *member == core.me() || keys.holding.index_of(member).is_some()
}

impl Loaded {
    async fn redeal(&self, keys: &Keys, request: &Request) -> Result<Redealt, RpcError> {
        let started = Instant::now();
        let done =
            redeal::run(keys.quorum.core(), &keys.holding, request).await.map_err(|error| quorum_error(&error))?;
        // A networked quorum warns from the share-renewal callback, which embedded co-signers do not call.
        if let Some(Keys { quorum: Quorum::Embedded(_), holding }) = self.keys() {
            super::last_backup::warn_if_outdated(&holding);
        }
        Ok(redealt(&done, started))
    }

    /// Extends an error with a note that this member's share is stale, if another member claims a later epoch.
    pub(super) fn explain(&self, error: RpcError) -> RpcError {
        let Some(keys) = self.keys() else { return error };
        // Add no note for a force-restored share: the later epoch is either lost or handled by operator approval.
        let is_forced = keys.holding.guard().is_forced(keys.holding.epoch());
        let Some(later) = keys.holding.later_epoch().filter(|_| !is_forced) else { return error };
        RpcError { message: format!("{} ({})", error.message, info::missed(&keys.holding, later)), ..error }
    }

    /// `refreshshares`.
    pub(super) async fn refresh(&self) -> Result<Redealt, RpcError> {
        let keys = self.signing_keys()?;
        let roster = keys.holding.public().roster.clone();
        let request = Request { kind: RedealKind::Refresh, roster, unasked: false };
        self.redeal(&keys, &request).await
    }

    /// `resharequorum`.
    pub(super) async fn reshare(&self, threshold: u16, members: &[String]) -> Result<Redealt, RpcError> {
        let keys = self.signing_keys()?;
        let core = keys.quorum.core();
        let members = members
            .iter()
            .map(|text| {
                member_of(text).filter(|member| is_known(core, &keys, member)).ok_or_else(|| unknown_member(text))
            })
            .collect::<Result<Vec<_>, _>>()?;
        if matches!(keys.quorum, Quorum::Embedded(_)) && !members.contains(&core.me()) {
            let text = "Invalid quorum: the node's own co-signer cannot leave a development quorum";
            return Err(RpcError::invalid_parameter(text));
        }
        let roster = asked_roster(threshold, members, Split::Refused)?;
        let request = Request { kind: RedealKind::Reshare, roster: roster.clone(), unasked: false };
        let mut done = self.redeal(&keys, &request).await?;
        done.warnings.extend(departed(&keys.holding, &roster));
        Ok(done)
    }

    /// `suspendcosigner`, `resumecosigner`.
    pub(super) fn suspend(&self, peerid: &str, reason: Option<&str>) -> Result<(), RpcError> {
        let keys = self.signing_keys()?;
        // A member that has left can still be resumed: it may rejoin, and its suspension stays in force meanwhile.
        let is_suspended = |member: &MemberId| reason.is_none() && keys.holding.suspended().contains(member);
        let is_known = |member: &MemberId| keys.holding.index_of(member).is_some() || is_suspended(member);
        let member = member_of(peerid).filter(is_known);
        let member = member.ok_or_else(|| {
            RpcError::invalid_address_or_key(format!("{peerid} is not a member of this wallet's quorum"))
        })?;
        sharing::suspend(keys.quorum.core(), &keys.holding, member, reason).map_err(storage_error)?;
        let suspended = reason.is_some();
        tracing::warn!(wallet = self.name, member = peerid, suspended, reason, "suspension by the operator");
        Ok(())
    }
}

impl WalletManager {
    /// `repairshare`.
    pub(super) async fn repair(&self, name: &str, lost: Option<&str>) -> Result<Redealt, RpcError> {
        let lost = lost.filter(|lost| !lost.is_empty()).map(|lost| {
            member_of(lost).ok_or_else(|| RpcError::invalid_parameter(format!("Invalid lost: {lost} is not a PeerId")))
        });
        let started = Instant::now();
        let core = self.core().ok_or_else(|| RpcError::wallet("Error: this node has no co-signers (-cosigner)"))?;
        let was_lost = core.holding_named(name).is_none();
        let done = redeal::repair_here(core, name, lost.transpose()?).await.map_err(|error| quorum_error(&error))?;
        let mut repaired = redealt(&done, started);
        if was_lost && !self.is_loaded_soon(core, name).await {
            let text =
                "The share is here, but its wallet is not loaded yet: it reads the chain, or the log says why not";
            repaired.warnings.push(text.to_owned());
        }
        Ok(repaired)
    }

    /// Waits for the wallet of a newly repaired share to load, because the operator's next steps are to set a policy
    /// and a passphrase.
    async fn is_loaded_soon(&self, core: &Core, name: &str) -> bool {
        let deadline = Instant::now() + READS_CHAIN;
        while self.loaded(name).is_none() {
            if core.is_stopping() || Instant::now() >= deadline {
                return false;
            }
            sleep(READS_CHAIN_POLL).await;
        }
        true
    }

    /// `deleteshare`. Returns the path of the saved audit log, and warnings that concern the remaining members.
    pub(super) async fn delete_now(&self, name: &str, force: bool) -> Result<(Option<PathBuf>, Vec<String>), RpcError> {
        let Some(loaded) = self.loaded(name) else {
            self.ensure_same_member()?;
            if force && self.core().is_some_and(|core| keygen::give_up(core, name)) {
                tracing::warn!(wallet = name, "a share is erased whose wallet was never finished");
                return Ok((None, Vec::new()));
            }
            let text = "Requested wallet does not exist or is not loaded";
            return Err(RpcError::new(code::RPC_WALLET_NOT_FOUND, text));
        };
        let keys = loaded.signing_keys()?;
        let mut warnings = Vec::new();
        let is_out = !force && Self::leave(&keys, &mut warnings).await?;
        let wallet = keys.holding.wallet();
        if !force && !is_out && keys.quorum.core().holding(&wallet).is_some() {
            let text = "Error: The others have not all said that they go on without this member. Its share is kept \
                        until they have, and erased then";
            // Report the warnings now: the share is erased later, when there is no caller to receive them.
            warnings.insert(0, text.to_owned());
            return Err(RpcError::wallet(warnings.join(". ")));
        }
        let core = Arc::clone(keys.quorum.core());
        if force && !keys.holding.is_out() && !redeal::others_can_sign(&core, &keys.holding).await {
            warnings
                .push("The others have too few shares to sign without this one: only a backup brings it back".into());
        }
        if force || is_out {
            let why = if force { "without the others" } else { "the quorum had gone on without this member" };
            redeal::note(&core, &keys.holding, "erased", format!("by this operator's word, {why}"));
        }
        // Keep the audit log: the record of what this member signed may be needed long after it has left.
        let log = self.options.files.audit_log(name, core.chain().now());
        guard::save_log(&keys.holding, &log)?;
        keys.holding.erase().map_err(storage_error)?;
        drop((loaded, keys));
        core.release(wallet).await;
        // Leaving the quorum may have unloaded the wallet already.
        if self.loaded(name).is_some() {
            self.unload_now(name).await?;
        }
        self.set_startup(name, Some(false), &mut warnings);
        // Remove only this wallet's files: other wallets may be nested in its directory.
        let (dir, file) = (self.options.wallet_dir(name), self.options.place(name).file);
        let failed = |error| storage_error(format!("{}: {error}", dir.display()));
        let mut parts = backup::parts_in(&dir).map_err(failed)?;
        // A closed development quorum is a single file.
        parts.extend(Some(file).filter(|file| file.exists()));
        for part in &parts {
            backup::remove(part).await.map_err(failed)?;
        }
        let _ = std::fs::remove_dir(&dir);
        tracing::warn!(wallet = name, force, log = %log.display(), "this member's share is erased, its audit log is kept");
        Ok((Some(log), warnings))
    }

    /// Asks the other members to reshare without this one. Returns true if they had already done so.
    async fn leave(keys: &Keys, warnings: &mut Vec<String>) -> Result<bool, RpcError> {
        if matches!(keys.quorum, Quorum::Embedded(_)) {
            let text = "All shares of a development quorum lie here. Only force erases them";
            return Err(RpcError::invalid_parameter(text));
        }
        let core = keys.quorum.core();
        let holding = core.holding(&keys.holding.wallet()).unwrap_or_else(|| Arc::clone(&keys.holding));
        let public = holding.public();
        let refused = async |text: String| {
            let advice = if redeal::others_can_sign(core, &holding).await { TRY_AGAIN } else { NO_FORCE };
            RpcError::invalid_parameter(format!("{text}. {advice}"))
        };
        let others: Vec<MemberId> = holding.others().collect();
        let roster = match Roster::new(public.roster.threshold(), others, Split::Accepted) {
            Ok(roster) => roster,
            Err(error) => return Err(refused(format!("The others cannot go on without this member: {error}")).await),
        };
        let request = Request { kind: RedealKind::Reshare, roster, unasked: false };
        let error = match redeal::run(core, &holding, &request).await {
            Ok(done) => {
                warnings.extend(self::warnings(&done));
                warnings.extend(departed(&holding, &done.keys.roster));
                return Ok(false);
            }
            // Another member may have left concurrently. Retry with the current roster.
            Err(QuorumError::Overtaken { epoch }) if holding.epoch().0 < epoch => {
                return Box::pin(Self::leave(keys, warnings)).await;
            }
            Err(QuorumError::Out { .. }) if redeal::is_left_behind(core, &holding).await => return Ok(true),
            Err(QuorumError::Out { epoch }) => {
                return Err(RpcError::invalid_parameter(format!(
                    "The others go on without this member in epoch {epoch}, but too few of them are there to show that they \
                     can sign. Try again when they are back"
                )));
            }
            Err(error) => error,
        };
        let text = quorum_error(&error).message;
        if text.contains(&Refusal::NeedsApproval.to_string()) {
            let text = format!("{text}. Ask again once it has (listpendingapprovals there)");
            return Err(RpcError::invalid_parameter(text));
        }
        match error {
            QuorumError::CannotRedeal { missing, .. } if !missing.0.is_empty() => Err(refused(text).await),
            // The failure is transient. Do not suggest force, which would cost the quorum a share.
            _ => Err(quorum_error(&error)),
        }
    }

    /// `verifysharebackup`.
    pub(super) async fn check_backup(&self, file: &Path, passphrase: Option<&str>) -> Result<BackupCheck, RpcError> {
        if !file.is_file() {
            return Err(RpcError::invalid_parameter("Backup file does not exist"));
        }
        let check = self.look_into(file, async |dir| self.check_unpacked(dir, passphrase).await).await;
        Ok(check.unwrap_or_else(|error| refused(&error)))
    }

    /// Unpacks a backup into a private directory and runs `look` on it. The directory is removed on return, or else at
    /// the next start.
    pub(super) async fn look_into<T>(&self, file: &Path, look: impl AsyncFnOnce(&Path) -> T) -> Result<T, BackupError> {
        let dir = self.options.files.new_scratch_dir();
        let seen = match backup::unpack(file, &dir, backup::Unpack::Restore) {
            Ok(()) => Ok(look(&dir).await),
            Err(error) => Err(error),
        };
        if dir.exists()
            && let Err(error) = backup::remove(&dir).await
        {
            tracing::warn!(dir = %dir.display(), %error, "an unpacked backup could not be removed");
        }
        seen
    }

    async fn check_unpacked(&self, dir: &Path, passphrase: Option<&str>) -> BackupCheck {
        let share = match Unpacked::open(dir) {
            Ok(share) => share,
            Err(error) => return refused(&error),
        };
        let epoch = share.keys.epoch;
        let name = match holding::stored_facts(&share.db) {
            Ok(stored) => stored.map(|(_, facts)| facts.name),
            Err(holding::HoldingError::Row(row)) => return refused(&row),
            Err(error) => return refused(&error),
        };
        let newer = async || {
            let core = self.core()?;
            // A stale local share is no evidence of the quorum's current epoch.
            let here = core.holding(&share.keys.wallet).filter(|holding| holding.later_epoch().is_none());
            let now = here.map(|holding| holding.epoch());
            match now.filter(|now| *now >= epoch) {
                Some(now) if now == epoch => None,
                Some(now) => Some(format!("it is of epoch {epoch}, and the quorum is in epoch {now}")),
                // This node may have lost its own share, so ask the other members.
                None => {
                    redeal::restore::admit(core, &share.keys, name.as_deref().unwrap_or_default(), false).await.err()
                }
            }
        };
        let reason = self.same_chain(&share.db).err().map(str::to_owned);
        let reason = reason.or_else(|| share.prove(passphrase).err().map(|error| error.to_string()));
        let reason = if reason.is_none() { newer().await } else { reason };
        BackupCheck { wallet: name, peerid: Some(peer_name(&share.member)), epoch: Some(u64::from(epoch.0)), reason }
    }
}

fn refused(error: &dyn std::fmt::Display) -> BackupCheck {
    BackupCheck { reason: Some(error.to_string()), ..BackupCheck::default() }
}
