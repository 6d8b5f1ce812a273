//! What the console's people mean for a wallet: audit entries, a removed person's approvals, and a warning.

use std::sync::{Arc, OnceLock};

use bitcoin::hex::DisplayHex as _;
use keyless_api::people::{Directory, Removal, Role, WithdrawApprovals};
use keyless_cosigner::protocol::requests::{self, listing};
use keyless_cosigner::protocol::rollback;
use keyless_names::is_same_name;
use keyless_rpc::wallet::backend::{Warning, WarningKind};
use keyless_signer::error::state::StateError;
use keyless_signer::schema::approval::Answer;
use keyless_signer::wire::request_facts::Ending;
use tss_wallet::audit::{Entry, Kind};

use crate::approvals::answer_for_share;
use crate::policy::local_cosigners;
use crate::quorum::Keys;

/// The node's list of people, once its RPC server runs.
pub(crate) type People = Arc<OnceLock<Arc<dyn Directory>>>;

pub(crate) fn warning(people: &People) -> Option<Warning> {
    Some(Warning::new(WarningKind::PasswordCanApprove, people.get()?.password_warning()?))
}

/// Appends a durable entry in the current user's name.
pub(crate) fn log(Keys { quorum, share_state }: &Keys, outcome: &str, detail: &str) {
    let entry = Entry {
        time: quorum.cosigner().chain().now(),
        // Earlier releases could neither open nor verify a log with a new kind.
        kind: Kind::Policy,
        request: None,
        session: None,
        member: None,
        txid: None,
        outcome: outcome.to_owned(),
        detail: detail.to_owned(),
    };

    let enforcer = share_state.enforcer();
    if let Err(error) = enforcer.log(&entry).and_then(|()| enforcer.sync()) {
        tracing::warn!(wallet = share_state.name(), %error, outcome, "an audit entry could not be written");
    }
}

/// Turns a user's unused approvals into rejections. Only a rejection also voids the signed approvals that other members hold.
pub(crate) fn withdraw_approvals(keys: &Keys, change: &WithdrawApprovals, removal: &mut Removal) {
    let cosigner = keys.quorum.cosigner();
    let enforcer = keys.share_state.enforcer();
    let now = cosigner.chain().now();
    let reason = format!("{} had approved it, and {}", change.user, change.cause);

    for (request, approval) in enforcer.approved_by(&change.user, now) {
        let needed = if approval.is_for_signature() { Role::Approver } else { Role::Administrator };
        if needed.is_within(&change.kept_roles) {
            continue;
        }

        let ending = requests::ending(cosigner.latest_requests(), &keys.share_state, &request, now);
        // A message has no record of its end.
        let is_signed_message = approval.txid.is_none() && enforcer.has_released(&request, &approval).unwrap_or(false);
        if is_signed_message || matches!(ending, Some(Ending::Paid(_) | Ending::Done)) {
            continue;
        }

        let id = request.to_lower_hex_string();
        let stands = |error: &dyn std::error::Error| {
            let wallet = keys.share_state.name();
            format!(
                "The approval of request {id} in wallet \"{wallet}\" still stands ({error}). Withdraw it with rejectsigning."
            )
        };
        if ending.is_some() {
            removal.warnings.extend(forget_approval(keys, &request, &reason, now).err().map(|error| stands(&error)));
            continue;
        }

        match answer_for_share(None, keys, &id, &Answer::Rejected(reason.clone())) {
            Ok(warnings) => {
                removal.warnings.extend(warnings.iter().map(|warning| format!("Request {id}: {warning}")));
                removal.withdrawn.push(id);
            }
            Err(error) => removal.warnings.push(stands(&error)),
        }
    }
}

/// The retry of a refused or failed request has the same ID, and would find the approval. The published record stays as it is.
fn forget_approval(keys: &Keys, request: &[u8; 32], reason: &str, now: u64) -> Result<(), StateError> {
    for (cosigner, share_state) in local_cosigners(keys) {
        share_state.enforcer().forget_approval(request, reason, now)?;
        rollback::announce(cosigner.peers(), &share_state);
    }
    Ok(())
}

/// Reports the payments that the user has asked for on this member, and that go on although the user may no longer pay.
pub(crate) fn name_waiting_payments(
    Keys { quorum, share_state }: &Keys,
    change: &WithdrawApprovals,
    removal: &mut Removal,
) {
    if Role::Payer.is_within(&change.kept_roles) {
        return;
    }

    let cosigner = quorum.cosigner();
    let user = &change.user;
    for record in listing::waiting_payments(cosigner.peers(), share_state, cosigner.chain().now()) {
        let id = record.id.to_lower_hex_string();
        let is_of_user = record.user(share_state).is_some_and(|asker| is_same_name(&asker, user));
        // A rejection on the asking member ends the payment.
        if record.asker != cosigner.me() || !is_of_user || removal.withdrawn.contains(&id) {
            continue;
        }

        let Some((txid, _)) = record.payment() else { continue };
        removal.warnings.push(format!(
            "A payment that {user} asked for still waits in wallet \"{}\", and can be paid (transaction {txid}). To stop it, \
             open it on the console's Overview, or end it with listsigningsessions and abortsigningsession.",
            share_state.name()
        ));
        removal.waiting.push(id);
    }
}
