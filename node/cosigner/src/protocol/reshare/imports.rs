//! Imported keys in a ceremony: what a proposal says about them, each participant's checks, and the operator's consent.

use std::sync::Arc;
use std::time::Duration;

use bitcoin::Network;
use bitcoin::secp256k1::constants::{PUBLIC_KEY_SIZE, SCHNORR_SIGNATURE_SIZE};
use keyless_signer::schema::approval::{KEY_IMPORT_RULE, OPEN_SECONDS_UNATTENDED, Question};
use keyless_signer::wire::refusal::{Refusal, peer_name};
use tss_wallet::keys::{ImportRecord, ImportedKeys, PrivateKeyToDeal};
use tss_wallet::redeal::{ImportRefusal, KeyImport, RedealImports};
use tss_wallet::text::escape_controls;
use tss_wallet::{MemberId, RedealParams};

use crate::context::config::Settings;
use crate::context::host::{HostSlot, list_keys};
use crate::context::parts::Vetting;
use crate::env::Chain;
use crate::protocol::operator;
use crate::session::channel::Session;
use crate::session::clock::slowest_transfer;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::timeouts::{
    CEREMONY_BYTES_PER_MEMBER, DEALING_PER_IMPORTED_POINT, IMPORT_REPLY, PROPOSAL_PER_DESCRIPTOR_BYTE,
    PROPOSAL_PER_IMPORTED_KEY,
};
use crate::wire::imports::ProposedImports;
use crate::wire::{Blob, Proposal, ReshareKind};

/// An import that this member coordinates.
pub(crate) struct Import {
    pub public: KeyImport,
    pub secrets: Vec<PrivateKeyToDeal>,
}

impl Import {
    /// Whether the wallet already has all of its keys and records.
    pub fn is_held(&self, share_state: &EpochState) -> bool {
        self.public.missing_from(&share_state.imported()).is_none()
    }
}

/// Whether this member takes part in key imports.
pub(crate) fn are_allowed(chain: &dyn Chain, settings: &Settings) -> bool {
    chain.network() == Network::Regtest || settings.membership().allows_key_import
}

/// Has the wallet service check an import. Returns its description for the operator, or what is wrong with it.
pub(crate) fn describe(host: &HostSlot, import: &KeyImport) -> Result<String, String> {
    let keys: Vec<_> = import.keys.iter().copied().collect();
    host.get().map_or_else(|| Ok(list_keys(&keys)), |host| host.describe_import(&keys, &import.records))
}

/// The coordinator's side: the ceremony's imported keys, and what the proposal must say about them.
pub(crate) fn propose(
    share_state: &EpochState,
    params: &RedealParams,
    import: Option<&KeyImport>,
) -> Result<(RedealImports, ProposedImports), ImportRefusal> {
    let held = share_state.imported();
    let all_deal = params.holders().all(|member| params.dealers.contains(&member));
    let proposed = ProposedImports {
        held: (!all_deal && !held.is_empty()).then(|| Blob(held.to_bytes())),
        keys: import.iter().flat_map(|import| &import.keys).copied().collect(),
        records: import.iter().flat_map(|import| &import.records).map(|record| Blob(record.0.clone())).collect(),
    };
    Ok((RedealImports::new(params, held, import)?, proposed))
}

fn requested(from: &MemberId, proposal: &Proposal) -> Option<KeyImport> {
    (proposal.kind == ReshareKind::Import).then(|| KeyImport {
        importer: *from,
        keys: proposal.imports.keys.iter().copied().collect(),
        records: proposal.imports.records.iter().map(|record| ImportRecord(record.0.clone())).collect(),
    })
}

/// A participant's side: the ceremony's imported keys. A member without a share of the current epoch takes them from the
/// proposal. If the coordinator withholds them, that member's parameters differ from the dealers', and the ceremony fails.
pub(crate) fn accept(
    shares: &Shares,
    from: &MemberId,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<RedealImports, Refusal> {
    let invalid = |refusal: ImportRefusal| Refusal::InvalidImport(refusal.to_string());
    let current = shares.get(&params.old.wallet).filter(|mine| mine.public().statement() == params.old.statement());
    let held = match (current, &proposal.imports.held) {
        (Some(share_state), _) => share_state.imported(),
        (None, Some(bytes)) => Arc::new(
            ImportedKeys::from_bytes(&bytes.0, &params.old).ok_or_else(|| invalid(ImportRefusal::NotCertified))?,
        ),
        (None, None) => Arc::default(),
    };
    RedealImports::new(params, held, requested(from, proposal).as_ref()).map_err(invalid)
}

/// Checks a proposed import, and requires the operator's approval except on regtest and among embedded co-signers.
pub(crate) fn consents(
    cx: Vetting<'_>,
    from: &MemberId,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<(), Refusal> {
    let Some(import) = requested(from, proposal) else { return Ok(()) };
    if proposal.invitation.fallback.is_some() {
        return Err(Refusal::InvalidImport("the wallet's fallback keys could not spend their coins".to_owned()));
    }
    if !are_allowed(cx.chain, cx.settings) {
        return Err(Refusal::KeyImportDisabled);
    }
    let mut holders = params.old.holders().filter_map(|party| params.old.roster.member(party));
    if holders.any(|member| params.absent.contains(member)) {
        return Err(Refusal::InvalidImport("it leaves out a member that holds a share".to_owned()));
    }
    let description = describe(cx.host, &import).map_err(Refusal::InvalidImport)?;
    if operator::asks_nobody(cx.chain, cx.settings) {
        return Ok(());
    }
    let share_state = cx.shares.get(&params.old.wallet).ok_or(Refusal::UnknownWallet)?;
    let text = format!(
        "Import private keys from {}. That member, and every old copy of these keys, can still spend their coins alone, \
         without the quorum or its policy. The import: {}",
        peer_name(from),
        escape_controls(&description)
    );
    let question = Question { text, ..Question::new(*from, KEY_IMPORT_RULE, cx.chain.now(), OPEN_SECONDS_UNATTENDED) };
    operator::asked(cx.env, cx.me(), &share_state, import.id(), question)
}

fn times(each: Duration, count: usize) -> Duration {
    each.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}

/// The extra time that participants get to answer a proposal.
pub(crate) fn reply_time(proposal: &Proposal, imports: &RedealImports) -> Duration {
    let of_import = if proposal.kind == ReshareKind::Import { IMPORT_REPLY } else { Duration::ZERO };
    let bytes = imports.added().into_iter().flat_map(|added| &added.records).map(|record| record.0.len()).sum();
    of_import + times(PROPOSAL_PER_IMPORTED_KEY, imports.key_count()) + times(PROPOSAL_PER_DESCRIPTOR_BYTE, bytes)
}

/// The extra time that participants get for a round. Each reads every dealer's point for every key and member.
pub(crate) fn dealing_time(params: &RedealParams, imports: &RedealImports) -> Duration {
    times(DEALING_PER_IMPORTED_POINT, imports.key_count() * params.dealers.len() * usize::from(params.roster.count()))
}

/// Allows for the data of imported keys on a slow link: points, fragments and proofs in both directions, and the proposal.
pub(crate) fn allow_transfer(channel: &Session<'_>, params: &RedealParams, imports: &RedealImports) {
    let of_key = usize::from(params.roster.count()) * PUBLIC_KEY_SIZE + SCHNORR_SIGNATURE_SIZE;
    let of_member = CEREMONY_BYTES_PER_MEMBER + (3 * imports.key_count() * of_key) as u64;
    channel.allow_transfer(slowest_transfer(of_member * channel.others().len() as u64));
}
