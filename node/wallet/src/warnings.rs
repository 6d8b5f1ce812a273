//! The warnings of a wallet. RPC, `-quorum`, the metrics and the console all show this one list.

use std::collections::BTreeMap;

use keyless_cosigner::share::suspensions::Suspension;
use keyless_cosigner::share::warnings::reports;
use keyless_cosigner::wire::refusal::peer_name;
use keyless_cosigner::wire::warnings::{DiskFailure, shortened};
use keyless_cosigner::{Cosigner, EpochState};
use keyless_rpc::wallet::backend::{Warning, WarningKind};
use tss_wallet::MemberId;
use tss_wallet::store::WriteFailure;
use tss_wallet::text::escape_controls;
use tss_wallet::wallet::Wallet;

use crate::backup::automatic::AutomaticBackup;
use crate::backup::{last_backup, paper};
use crate::ledger::SharedLedger;
use crate::quorum::{Keys, Quorum};

/// All warnings of a wallet, the most urgent first. Asks no other member.
pub(crate) fn of_wallet(ledger: &SharedLedger, keys: Option<&Keys>, automatic: &AutomaticBackup) -> Vec<Warning> {
    let own_disk = write_failure(ledger, keys).map(|failure| {
        let mut warning = Warning::new(WarningKind::DiskUnwritable, format!("On this node, {failure}."));
        warning.members.extend(keys.map(|keys| peer_name(&keys.quorum.core().me())));
        warning.reason = Some(failure.cause().to_owned());
        warning
    });
    let Some(Keys { quorum, share_state }) = keys else { return own_disk.into_iter().collect() };
    let me = quorum.core().me();
    let mut warnings: Vec<Warning> = departed(ledger, share_state, me).into_iter().chain(own_disk).collect();
    warnings.extend(failed_disks(share_state).into_iter().map(|(member, cause)| other_disk(&member, cause)));
    warnings.extend(share_state.known_suspensions().into_iter().map(|suspension| suspended(suspension, me)));
    warnings.extend(automatic.problem().map(|message| Warning::new(WarningKind::BackupFailed, message)));
    warnings.extend(backup(share_state));
    warnings.extend(paper::warning(share_state).map(|message| Warning::new(WarningKind::PaperOutdated, message)));
    warnings
}

fn backup(share_state: &EpochState) -> Option<Warning> {
    const UNVERIFIED: &str = "The last backup of this member's share is not verified. Run verifysharebackup";
    match last_backup::status(share_state).warning {
        Some(message) => Some(Warning::new(WarningKind::BackupOutdated, message)),
        None if last_backup::is_verified(share_state) => None,
        None => Some(Warning::new(WarningKind::BackupUnverified, UNVERIFIED.to_owned())),
    }
}

/// Why this node cannot write the wallet's database, or that of one of its embedded co-signers.
pub(crate) fn write_failure(ledger: &SharedLedger, keys: Option<&Keys>) -> Option<WriteFailure> {
    ledger.db().write_failure().or_else(|| {
        let Quorum::Embedded(embedded) = &keys?.quorum else { return None };
        let of_cosigner = |cosigner: &Cosigner| cosigner.states().iter().find_map(|state| state.db().write_failure());
        embedded.cores().iter().find_map(|cosigner| of_cosigner(cosigner))
    })
}

/// The other members that report that they cannot write, each with the cause.
pub(crate) fn failed_disks(share_state: &EpochState) -> BTreeMap<MemberId, String> {
    let mut reported = reports::<DiskFailure>(share_state.facts());
    share_state.others().filter_map(|member| Some((member, printable(&reported.remove(&member)?.cause)))).collect()
}

/// Another member chooses the text.
fn printable(text: &str) -> String {
    escape_controls(&shortened(text)).into_owned()
}

fn other_disk(member: &MemberId, cause: String) -> Warning {
    let member = peer_name(member);
    let message = format!(
        "{member} reports that it cannot write its wallet database (\"{cause}\"), so it signs nothing. Ask its \
         operator to check its disk."
    );
    let mut warning = Warning::new(WarningKind::DiskUnwritable, message);
    (warning.members, warning.reported_by, warning.reason) = (vec![member.clone()], Some(member), Some(cause));
    warning
}

fn suspended(suspension: Suspension, me: MemberId) -> Warning {
    let (member, by) = (peer_name(&suspension.member), peer_name(&suspension.by));
    let reason = suspension.reason.filter(|reason| !reason.is_empty()).map(|reason| printable(&reason));
    let why = reason.as_ref().map(|reason| format!(" (\"{reason}\")")).unwrap_or_default();
    let whom = match suspension.member {
        suspended if suspended == me => "this member",
        suspended if suspended == suspension.by => "its own share",
        _ => &member,
    };
    let message = if suspension.by == me {
        format!("This node's operator has suspended {whom}{why}. End that with resumecosigner.")
    } else if [me, suspension.by].contains(&suspension.member) {
        format!("The operator of {by} has suspended {whom}{why}. Contact that operator.")
    } else {
        format!(
            "The operator of {by} has suspended {whom}{why}. That applies only to their node; to suspend it here too, \
             run suspendcosigner."
        )
    };
    let mut warning = Warning::new(WarningKind::MemberSuspended, message);
    (warning.members, warning.reported_by, warning.reason) =
        (vec![member], (suspension.by != me).then_some(by), reason);
    warning
}

fn departed(ledger: &SharedLedger, share_state: &EpochState, me: MemberId) -> Option<Warning> {
    let found = share_state.known_departed(&me);
    let found = found.inspect_err(|error| tracing::warn!(%error, "it is not known who could still sign"));
    let (departed, author) = found.ok()?.filter(|_| may_have_coins(&ledger.lock()))?;
    let reported_by = (author != me).then(|| peer_name(&author));
    let source = reported_by.as_ref().map(|author| format!(" Reported by {author}.")).unwrap_or_default();
    let mut warning = Warning::new(WarningKind::DepartedMembers, format!("{departed}.{source}"));
    (warning.members, warning.reported_by) = (departed.members.iter().map(peer_name).collect(), reported_by);
    Some(warning)
}

/// A coin has moved only once its spend is confirmed: until then the former members could replace that.
fn may_have_coins(wallet: &Wallet) -> bool {
    wallet.scanning().is_some() || wallet.ledger().open_coins().any(|(_, record)| record.is_live())
}
