//! The operator's access to the protections of a wallet's share: signing policy, approvals and audit log.
//!
//! Embedded co-signers share one operator: a policy is set on each of them, and an approval applies to all that wait
//! for it. The audit log shown is that of this node's own co-signer.

use std::path::Path;
use std::sync::Arc;

use bitcoin::hex::{DisplayHex, FromHex};
use bitcoin::{Amount, Psbt, ScriptBuf};
use keyless_cosigner::protocol::signing::authorize;
use keyless_cosigner::protocol::{requests, rollback};
use keyless_cosigner::schema::approval::Answer;
use keyless_cosigner::share::approvals::AnswerError;
use keyless_cosigner::validate::{facts, request};
use keyless_cosigner::wire::course::Ending;
use keyless_cosigner::wire::refusal::{Refusal, peer_name};
use keyless_cosigner::wire::{Message, SessionHeader};
use keyless_cosigner::{Cosigner, EpochState};
use keyless_rpc::json::Value;
use keyless_rpc::wallet::backend::{AuditCheck, AuditEntry, Payment, PolicyAnswer};
use keyless_rpc::wallet::{audit, restricted_policy_text};
use tss_wallet::audit::{Exported, Head};
use tss_wallet::policy::{Policy, Restrictions, Verdict};
use tss_wallet::{MemberId, SessionId};

use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::durable;
use crate::ledger::SharedLedger;
use crate::quorum::{Keys, NoKeysError, Quorum, QuorumAccess};
use crate::signer::{Signer, SigningError};

/// Warning for an operator who rejects a request after this member has released its partial signature.
const TOO_LATE: &str = "This member has already given its part of the signature, so the others may still complete it.";

/// Warning for an operator who rejects a request that other members have signed.
const SIGNED_BY_OTHERS: &str = "Other members have already signed this request. The rejection does not undo that.";

const REJECTION_WITHDRAWN: &str = ". Your rejection is withdrawn, so you will be asked if it is requested again";

/// Why an operation on the signing policy or the audit log failed.
#[derive(Debug, thiserror::Error)]
pub enum PolicyError {
    #[error(transparent)]
    Request(#[from] SigningError),
    #[error("Invalid policy: rule \"{rule}\" needs the approval of {}, which is not a member of this wallet", peer_name(.member))]
    ApproverNotAMember { rule: String, member: MemberId },
    #[error(transparent)]
    NoKeys(#[from] NoKeysError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// Why an operator's answer to an approval request was not applied.
#[derive(Debug, thiserror::Error)]
pub enum ApprovalError {
    #[error("{}", AnswerError::Unknown)]
    UnknownRequest,
    #[error("Error: the request has expired")]
    Expired,
    #[error("Error: {}", AnswerError::OwnRequest(.0.clone()))]
    OwnRequest(String),
    #[error("Error: the request has ended: {ending}{}", if *.is_withdrawn { REJECTION_WITHDRAWN } else { "" })]
    Ended { ending: Ending, is_withdrawn: bool },
    #[error(transparent)]
    NoKeys(#[from] NoKeysError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// The wallet's co-signers that run on this node, each with its share state.
pub(crate) fn local_cosigners(keys: &Keys) -> Vec<(Arc<Cosigner>, Arc<EpochState>)> {
    let wallet = keys.share_state.wallet();
    let own = |cosigner: &Arc<Cosigner>| cosigner.state(&wallet).map(|share_state| (Arc::clone(cosigner), share_state));
    match &keys.quorum {
        Quorum::Network(cosigner) => vec![(Arc::clone(cosigner), Arc::clone(&keys.share_state))],
        Quorum::Embedded(embedded) => embedded.cores().iter().filter_map(own).collect(),
    }
}

/// The signing policy, approvals and audit log of one wallet.
pub(crate) struct PolicyControl {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    signer: Arc<Signer>,
    chain: Arc<dyn ChainView>,
}

impl PolicyControl {
    pub(crate) fn new(
        ledger: Arc<SharedLedger>,
        quorum: Arc<QuorumAccess>,
        signer: Arc<Signer>,
        chain: Arc<dyn ChainView>,
    ) -> Self {
        Self { ledger, quorum, signer, chain }
    }

    /// Sets the policy and returns its version.
    pub(crate) fn set_policy(&self, policy: &Policy, restrictions: &Restrictions) -> Result<u64, PolicyError> {
        let keys = self.quorum.signing_keys()?;
        for (rule, members) in &restrictions.approvals.approvers {
            if let Some(&member) = members.iter().find(|member| keys.share_state.index_of(member).is_none()) {
                return Err(PolicyError::ApproverNotAMember { rule: rule.clone(), member });
            }
        }
        let now = self.chain.now();
        let description = restricted_policy_text(policy, restrictions, &peer_name);
        let mut version = 0;
        for (cosigner, share_state) in local_cosigners(&keys) {
            version = share_state
                .enforcer()
                .set_policy(policy.clone(), restrictions.clone(), &description, now)
                .map_err(DatabaseError::from)?;
            rollback::announce(cosigner.peers(), &share_state);
        }
        tracing::warn!(wallet = self.ledger.name(), version, "signing policy set by the operator");
        Ok(version)
    }

    /// `testsigningpolicy`: the answer, and the other members whose approvals are needed.
    pub(crate) async fn test_policy(
        &self,
        psbt: Psbt,
        coordinator: Option<MemberId>,
    ) -> Result<(PolicyAnswer, Vec<MemberId>), PolicyError> {
        let keys = self.quorum.signing_keys()?;
        let cosigner = keys.quorum.core();
        let subject = self.signer.psbt_subject(&psbt.to_string())?;
        let marks = keys.share_state.leases().high_water_marks();
        let checked = request::check(facts::own(cosigner.chain().as_ref(), &keys.share_state, &marks), &subject, None);
        let mut answer = PolicyAnswer { txid: Some(psbt.unsigned_tx.compute_txid()), ..PolicyAnswer::default() };
        let verdict = async {
            let checked = checked?;
            if let Some(spend) = &checked.spend {
                let shown =
                    |(script, amount): &(ScriptBuf, Amount)| Payment { script: script.clone(), amount: *amount };
                answer.payments = spend.recipients.iter().map(shown).collect();
                answer.fee = spend.fee;
            }
            answer.change = checked.change;
            authorize::dry_run(
                cosigner.transport(),
                &keys.share_state,
                coordinator.unwrap_or_else(|| cosigner.me()),
                &checked,
            )
            .await
        }
        .await;
        let approvers = verdict.as_ref().map(|(_, approvers)| approvers.clone()).unwrap_or_default();
        let (decision, rule, reason) = match verdict.map(|(verdict, _)| verdict) {
            Ok(Verdict::Sign { rule }) if !approvers.is_empty() => {
                ("wait", Some(rule), Some(Refusal::AwaitsApproval(approvers.clone())))
            }
            Ok(Verdict::Sign { rule }) => ("sign", Some(rule), None),
            Ok(Verdict::Ask { rule, why }) => ("ask", Some(rule), why.map(Refusal::Policy)),
            Ok(Verdict::Refuse(denial)) => ("refuse", None, Some(Refusal::Policy(denial))),
            Err(refusal) => ("refuse", None, Some(refusal)),
        };
        decision.clone_into(&mut answer.decision);
        (answer.rule, answer.reason) = (rule, reason.map(|reason| reason.to_string()));
        Ok((answer, approvers))
    }

    /// Applies the operator's answer to an approval request and returns warnings for the operator.
    pub(crate) fn answer(&self, id: &str, answer: &Answer) -> Result<Vec<String>, ApprovalError> {
        let request = <[u8; 32]>::from_hex(id).map_err(|_| ApprovalError::UnknownRequest)?;
        let keys = self.quorum.signing_keys()?;
        let now = self.chain.now();
        let ending = local_cosigners(&keys)
            .iter()
            .find_map(|(cosigner, state)| requests::ending(cosigner.latest_requests(), state, &request));
        // A rejection is still taken: it cancels an approval that the same request could use again.
        if let Some(ending) = ending.clone().filter(|_| *answer == Answer::Approved) {
            let mut is_withdrawn = false;
            for (cosigner, share_state) in local_cosigners(&keys) {
                if share_state.enforcer().withdraw_rejection(&request, now).map_err(DatabaseError::from)? {
                    requests::withdraw_answer(cosigner.publishing(), &share_state, &request);
                    is_withdrawn = true;
                }
            }
            return Err(ApprovalError::Ended { ending, is_withdrawn });
        }
        let is_signed = matches!(ending, Some(Ending::Paid(_) | Ending::Done));
        let (mut applied, mut others) = (Vec::new(), Vec::new());
        for (cosigner, share_state) in local_cosigners(&keys) {
            match share_state.enforcer().answer(&request, answer.clone(), now) {
                Ok(approval) => {
                    tracing::warn!(
                        wallet = self.ledger.name(),
                        request = id,
                        ?answer,
                        "a request answered by the operator"
                    );
                    if approval.txid.is_some() {
                        requests::publish_answer(cosigner.publishing(), &share_state, &request, answer);
                    }
                    prompt_coordinator(&cosigner, &share_state, request, approval.coordinator);
                    applied.push((share_state, approval));
                }
                Err(AnswerError::Unknown) => others.push(share_state),
                Err(AnswerError::Expired) => return Err(ApprovalError::Expired),
                Err(AnswerError::OwnRequest(user)) => return Err(ApprovalError::OwnRequest(user)),
                Err(AnswerError::Holding(error)) => return Err(ApprovalError::Database(error.into())),
            }
        }
        // Embedded co-signers share one operator and may receive the request at different times, so pass the answer on
        // to those that have not seen it.
        let (_, answered) = applied.first().ok_or_else(|| {
            ending.map_or(ApprovalError::UnknownRequest, |ending| ApprovalError::Ended { ending, is_withdrawn: false })
        })?;
        others
            .iter()
            .try_for_each(|share_state| share_state.enforcer().adopt(&request, answered, now))
            .map_err(DatabaseError::from)?;
        let mut too_late = false;
        for (share_state, approval) in applied.iter().filter(|_| *answer != Answer::Approved) {
            too_late |= share_state.enforcer().has_released(&request, approval).map_err(DatabaseError::from)?;
        }
        let warning =
            too_late.then_some(TOO_LATE).or((is_signed && answered.txid.is_some()).then_some(SIGNED_BY_OTHERS));
        Ok(Vec::from_iter(warning.map(str::to_owned)))
    }

    pub(crate) fn audit_log(&self, count: u64, skip: u64) -> Result<Vec<AuditEntry>, PolicyError> {
        Ok(export_entries(&self.quorum.signing_keys()?.share_state, count, skip)?)
    }

    pub(crate) fn verify_audit_log(&self) -> Result<AuditCheck, PolicyError> {
        let keys = self.quorum.signing_keys()?;
        let (head, checked) = keys.share_state.enforcer().verify().map_err(DatabaseError::from)?;
        let signature = head.sign(&keys.share_state.wallet(), keys.quorum.core().identity());
        Ok(AuditCheck {
            entries: head.entries,
            head: head.hash.to_lower_hex_string(),
            signature: signature.to_lower_hex_string(),
            error: checked.err().map(|error| error.to_string()),
        })
    }
}

/// Returns a member's audit log entries in a form that can be verified externally.
fn export_entries(share_state: &EpochState, count: u64, skip: u64) -> Result<Vec<AuditEntry>, DatabaseError> {
    // Read one extra entry: the first exported entry chains to its hash.
    let entries = share_state.enforcer().entries(count.saturating_add(1), skip).map_err(DatabaseError::from)?;
    let mut previous = Head::EMPTY.hash;
    let mut shown = Vec::with_capacity(entries.len());
    for (number, hash, entry) in entries {
        let exported = Exported::new(number, previous, hash, &entry).map_err(DatabaseError::from)?;
        shown.push(AuditEntry::of(&exported, entry));
        previous = hash;
    }
    let beyond = shown.len().saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
    Ok(shown.split_off(beyond))
}

/// Writes a member's whole audit log to a file, in the `getauditlog` format, before its wallet is removed. Durable on
/// return.
pub(crate) fn save_audit_log(share_state: &EpochState, file: &Path) -> Result<(), DatabaseError> {
    let entries = export_entries(share_state, u64::MAX - 1, 0)?;
    let text = Value::arr(entries.into_iter().map(audit::value)).pretty(2);
    let written =
        file.parent().map_or(Ok(()), durable::directory).and_then(|()| durable::write(file, &[text.as_bytes()]));
    written.map_err(|error| DatabaseError::File { path: file.to_owned(), error })
}

/// Prompts the coordinator to repeat its request at once. Otherwise it retries every few seconds.
fn prompt_coordinator(cosigner: &Cosigner, share_state: &EpochState, request: [u8; 32], coordinator: MemberId) {
    let header =
        SessionHeader { wallet: share_state.wallet(), epoch: share_state.epoch(), session: SessionId(request) };
    if coordinator != cosigner.me() {
        cosigner.send(&header, coordinator, &Message::Answered);
    }
}
