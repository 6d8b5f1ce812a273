//! Describes a checked request for the audit log and for the operator.

use std::collections::BTreeSet;

use bitcoin::hex::DisplayHex;
use bitcoin::psbt::PsbtSighashType;
use bitcoin::{Psbt, Transaction};
use tss_wallet::audit::{Entry, Kind};
use tss_wallet::{MemberId, PartyIndex, SessionId};

use crate::env::Chain;
use crate::schema::approval::{Details, Payment, Question};
use crate::state::epoch::EpochSigner;
use crate::validate::request::Findings;
use crate::wire::approval::Provenance;
use crate::wire::refusal::peer_name;

/// Maximum number of payments listed in an audit log entry.
pub(crate) const MAX_LOGGED_PAYMENTS: usize = 20;

/// Maximum number of bytes logged of a script that has no address.
pub(crate) const MAX_LOGGED_SCRIPT: usize = 100;

/// Maximum number of characters logged of a message, after escaping.
pub(crate) const MAX_LOGGED_TEXT: usize = 1_000;

/// The context of a request: its coordinator, its session and the members that have agreed to it.
#[derive(Debug, Clone)]
pub struct Requester {
    /// The member that asks, as the transport has authenticated it.
    pub coordinator: MemberId,
    /// The session, for the audit log.
    pub session: Option<SessionId>,
    /// The members that are said to have agreed. This is only shown to the operator.
    pub agreed: Vec<PartyIndex>,
    /// How long an operator approval request stays open.
    pub approval_seconds: u64,
    /// Who is behind the request, and the signed approvals.
    pub provenance: Provenance,
}

/// A request's audit entry, still without its outcome.
pub fn entry(chain: &dyn Chain, requester: &Requester, checked: &Findings) -> Entry {
    let mut detail = described(chain, checked);
    if let Some(origin) = requester.provenance.origin.filter(|origin| *origin != requester.coordinator) {
        detail.push_str(&format!("; on behalf of {}", peer_name(&origin)));
    }

    Entry {
        time: chain.now(),
        kind: Kind::Request,
        request: Some(checked.request),
        session: requester.session,
        member: Some(requester.coordinator),
        txid: checked.txid,
        outcome: String::new(),
        detail,
    }
    .by_user(requester.provenance.user.as_deref())
}

/// Describes the request for the audit log.
pub(crate) fn described(chain: &dyn Chain, checked: &Findings) -> String {
    let named = |script: &bitcoin::ScriptBuf| {
        let address = bitcoin::Address::from_script(script, chain.network());
        let shortened = || match script.as_bytes().get(..MAX_LOGGED_SCRIPT) {
            Some(begin) => format!("{}... ({} bytes)", begin.as_hex(), script.len()),
            None => script.to_hex_string(),
        };
        address.map_or_else(|_| shortened(), |address| address.to_string())
    };

    let Some(spend) = &checked.spend else {
        let signer = checked.signing_address.as_ref().map(named).unwrap_or_default();
        let text = checked.text.as_deref().unwrap_or_default();
        // Escape the text so that it stays on one line.
        let shown: String = text.escape_debug().take(MAX_LOGGED_TEXT).collect();
        let funds = checked.proof.as_ref().map(|proof| proof.amount.display_in(bitcoin::Denomination::Bitcoin));
        let form = funds.map(|funds| format!(", as a proof with coins of {funds} BTC")).unwrap_or_default();
        return format!("a message of {} bytes by {signer}{form}: \"{shown}\"", text.len());
    };

    let mut out = String::from("pays ");
    for (position, (script, amount)) in spend.recipients.iter().take(MAX_LOGGED_PAYMENTS).enumerate() {
        if position > 0 {
            out.push_str(", ");
        }
        out.push_str(&format!("{} to {}", amount.display_in(bitcoin::Denomination::Bitcoin), named(script)));
    }
    if spend.recipients.is_empty() {
        out.push_str("nobody");
    }
    if let Some(more) = spend.recipients.len().checked_sub(MAX_LOGGED_PAYMENTS).filter(|more| *more > 0) {
        out.push_str(&format!(" and {more} more"));
    }

    match spend.fee {
        Some(fee) => out.push_str(&format!("; fee {}", fee.display_in(bitcoin::Denomination::Bitcoin))),
        None => out.push_str("; fee unknown"),
    }
    if let Some(descriptor) = &checked.descriptor {
        out.push_str(&format!("; from the descriptor #{}", descriptor.rsplit('#').next().unwrap_or_default()));
    }

    let types: BTreeSet<String> = checked.odd_sighashes.iter().map(|(_, byte)| format!("{byte:#04x}")).collect();
    if !types.is_empty() {
        let exposed = spend.exposed.display_in(bitcoin::Denomination::Bitcoin);
        out.push_str(&format!(
            "; by sighash type {} others can pay {exposed} to anyone",
            Vec::from_iter(types).join(", ")
        ));
    }
    out
}

/// What the operator is shown of a request. The enforcer adds the rule and the concerns.
pub(crate) fn question_for(
    chain: &dyn Chain,
    signer: &EpochSigner,
    requester: &Requester,
    checked: &Findings,
) -> Question {
    let payments = checked.spend.iter().flat_map(|spend| &spend.recipients);
    Question {
        txid: checked.txid,
        transaction: checked.dummy.as_ref().map(|dummy| unsigned(dummy, &checked.odd_sighashes)).unwrap_or_default(),
        text: checked.text.clone().unwrap_or_default(),
        signing_address: checked.signing_address.as_ref().map(|script| script.to_bytes()),
        payments: payments
            .map(|(script, amount)| Payment { script: script.to_bytes(), sat: amount.to_sat() })
            .collect(),
        change_sat: checked.change.to_sat(),
        fee_sat: checked.spend.as_ref().and_then(|spend| spend.fee).map(bitcoin::Amount::to_sat),
        agreed: requester.agreed.iter().filter_map(|party| signer.public().roster.member(*party).copied()).collect(),
        details: Details {
            proven_sat: checked.proof.as_ref().map(|proof| proof.amount.to_sat()),
            has_unknown_text: checked.spend.as_ref().is_some_and(|spend| spend.may_sign_text),
            descriptor: checked.descriptor.clone(),
        },
        ..Question::new(requester.coordinator, "", chain.now(), requester.approval_seconds)
    }
}

/// Serializes the transaction without its dummy signatures; as a PSBT if its sighash types let others change it.
pub fn unsigned(dummy: &Transaction, odd_sighashes: &[(u32, u8)]) -> Vec<u8> {
    let mut tx = dummy.clone();
    for input in &mut tx.input {
        input.script_sig = bitcoin::ScriptBuf::new();
        input.witness = bitcoin::Witness::new();
    }
    let bare = bitcoin::consensus::serialize(&tx);
    if odd_sighashes.is_empty() {
        return bare;
    }

    let Ok(mut psbt) = Psbt::from_unsigned_tx(tx) else { return bare };
    for (input, sighash) in odd_sighashes {
        if let Some(input) = psbt.inputs.get_mut(*input as usize) {
            input.sighash_type = Some(PsbtSighashType::from_u32(u32::from(*sighash)));
        }
    }
    psbt.serialize()
}
