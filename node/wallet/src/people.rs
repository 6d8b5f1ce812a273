//! What the console's people mean for a wallet: audit entries, a removed person's approvals, and a warning.

use std::sync::{Arc, OnceLock};

use bitcoin::hex::DisplayHex as _;
use keyless_api::people::{Directory, Removal};
use keyless_cosigner::protocol::requests;
use keyless_rpc::wallet::backend::{Warning, WarningKind};
use keyless_signer::schema::approval::Answer;
use keyless_signer::wire::request_facts::Ending;
use tss_wallet::audit::{Entry, Kind};

use crate::approvals::answer_for_share;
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
pub(crate) fn withdraw_approvals(keys: &Keys, user: &str, removal: &mut Removal) {
    let cosigner = keys.quorum.cosigner();
    let enforcer = keys.share_state.enforcer();
    let now = cosigner.chain().now();
    let rejection = Answer::Rejected(format!("{user} had approved it, and was removed"));

    for (request, approval) in enforcer.approved_by(user, now) {
        let ending = requests::ending(cosigner.latest_requests(), &keys.share_state, &request, now);
        // A message has no record of its end.
        let is_signed_message = approval.txid.is_none() && enforcer.has_released(&request, &approval).unwrap_or(false);
        if is_signed_message || matches!(ending, Some(Ending::Paid(_) | Ending::Done)) {
            continue;
        }

        let id = request.to_lower_hex_string();
        match answer_for_share(None, keys, &id, &rejection) {
            Ok(warnings) => {
                removal.warnings.extend(warnings.iter().map(|warning| format!("Request {id}: {warning}")));
                removal.withdrawn.push(id);
            }
            Err(error) => removal.warnings.push(format!(
                "The approval of request {id} in wallet \"{}\" still stands ({error}). Withdraw it with rejectsigning.",
                keys.share_state.name()
            )),
        }
    }
}
