//! Warns every member's operator when one member's recovery key has changed. Whoever has the new words can read that member's
//! later shares from its backup folder.

use keyless_cosigner::share::warnings::reports;
use keyless_cosigner::wire::refusal::peer_name;
use keyless_cosigner::wire::warnings::BackupKeyInUse;
use keyless_recovery_key::KeyFingerprint;
use keyless_rpc::wallet::backend::{Warning, WarningKind};
use tss_wallet::MemberId;

use crate::quorum::Keys;

const SHOWN_SECONDS: u64 = 7 * 86_400;

pub(crate) fn warnings(Keys { quorum, share_state }: &Keys) -> Vec<Warning> {
    let me = quorum.core().me();
    let now = quorum.core().chain().now();
    let describe = |(member, report): (MemberId, BackupKeyInUse)| {
        let changed = report.changed.filter(|changed| now.abs_diff(*changed) < SHOWN_SECONDS)?;
        share_state.index_of(&member)?;
        let peer = peer_name(&member);
        let subject = if member == me { "This member" } else { &peer };
        let change = match report.fingerprint {
            Some(fingerprint) => {
                format!("now encrypts its backups to the recovery key {}", KeyFingerprint(fingerprint))
            }
            None => "no longer encrypts its backups to a recovery key".to_owned(),
        };
        let message = format!("{subject} {change}. If its operator did not intend that, treat the machine as stolen.");
        let mut warning = Warning::new(WarningKind::BackupKeyChanged, message);
        warning.members = vec![peer.clone()];
        warning.reported_by = (member != me).then_some(peer);
        warning.id = Some(changed.to_string());
        Some(warning)
    };
    reports::<BackupKeyInUse>(share_state.facts()).into_iter().filter_map(describe).collect()
}
