//! RPC access to the protections of a wallet's share: signing policy, approvals, audit log and blame records.
//!
//! Embedded co-signers share one operator: a policy is set on each of them, and an approval applies to all that wait
//! for it. The audit log and blame records shown are those of this node's own co-signer.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use async_trait::async_trait;
use bitcoin::hex::{DisplayHex, FromHex};
use bitcoin::{Amount, Psbt, ScriptBuf, TxOut};
use keyless_cosigner::approvals::{self, Answer, AnswerError, Approval};
use keyless_cosigner::refusal::Refusal;
use keyless_cosigner::wire::{Message, Topic};
use keyless_cosigner::{Core, Holding, blame, check, fence, judge, peer_name};
use keyless_p2p::cosigners::{PeerId, public_key_of};
use keyless_rpc::error::RpcError;
use keyless_rpc::json::Value;
use keyless_rpc::wallet::backend::{
    AuditCheck, AuditEntry, Blame, Guarded, Payment, PendingApproval, PolicyAnswer, PolicyInfo, Result,
};
use keyless_rpc::wallet::{audit, policy_text};
use tss_wallet::audit::{Exported, Head};
use tss_wallet::policy::{Policy, Verdict};
use tss_wallet::wallet::psbt::coins_of;
use tss_wallet::{MemberId, SessionId};

use crate::durable;
use crate::handle::Handle;
use crate::loaded::{Keys, Loaded, Quorum, storage_error};
use crate::sign::psbt_error;

/// Warning for an operator who rejects a request after this member has released its partial signature.
const TOO_LATE: &str =
    "This member has given its part of the signature before. The others may complete it all the same.";

/// The wallet's co-signers that run on this node, each with its share state.
fn guarded(keys: &Keys) -> Vec<(Arc<Core>, Arc<Holding>)> {
    let wallet = keys.holding.wallet();
    let own = |core: &Arc<Core>| core.holding(&wallet).map(|holding| (Arc::clone(core), holding));
    match &keys.quorum {
        Quorum::Network(core) => vec![(Arc::clone(core), Arc::clone(&keys.holding))],
        Quorum::Embedded(embedded) => embedded.cores().iter().filter_map(own).collect(),
    }
}

impl Loaded {
    fn set_policy(&self, policy: &Policy) -> Result<u64> {
        let keys = self.signing_keys()?;
        let now = self.chain.now();
        let description = policy_text(policy, &peer_name);
        let mut version = 0;
        for (core, holding) in guarded(&keys) {
            version = holding.guard().set_policy(policy.clone(), &description, now).map_err(storage_error)?;
            fence::announce(&core, &holding);
        }
        tracing::warn!(wallet = self.name, version, "signing policy set by the operator");
        Ok(version)
    }

    /// `testsigningpolicy`.
    async fn try_policy(&self, mut psbt: Psbt, coordinator: Option<MemberId>) -> Result<PolicyAnswer> {
        let keys = self.signing_keys()?;
        let core = keys.quorum.core();
        let items = {
            let wallet = self.wallet();
            wallet.fill_psbt(&mut psbt, false).map_err(psbt_error)?;
            wallet.psbt_items(&mut psbt, None).map_err(psbt_error)?
        };
        let coins: Vec<Option<TxOut>> = match coins_of(&psbt).map_err(psbt_error)? {
            Some(coins) => coins.into_iter().map(Some).collect(),
            None => psbt.iter_funding_utxos().map(|utxo| utxo.ok().cloned()).collect(),
        };
        let subject = self.subject(&psbt.unsigned_tx, &coins, &items, &psbt.inputs)?;
        let marks = keys.holding.marks();
        let checked = check::check(judge::own(core, &keys.holding, &marks), &subject, None);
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
            judge::would(core, &keys.holding, coordinator.unwrap_or_else(|| core.me()), &checked).await
        }
        .await;
        let (decision, rule, reason) = match verdict {
            Ok(Verdict::Sign { rule }) => ("sign", Some(rule), None),
            Ok(Verdict::Ask { rule, why }) => ("ask", Some(rule), why.map(Refusal::Policy)),
            Ok(Verdict::Refuse(denial)) => ("refuse", None, Some(Refusal::Policy(denial))),
            Err(refusal) => ("refuse", None, Some(refusal)),
        };
        decision.clone_into(&mut answer.decision);
        (answer.rule, answer.reason) = (rule, reason.map(|reason| reason.to_string()));
        Ok(answer)
    }

    /// Applies the operator's answer to an approval request and returns warnings for the operator.
    fn answer(&self, id: &str, answer: &Answer) -> Result<Vec<String>> {
        let unknown = || RpcError::invalid_address_or_key(AnswerError::Unknown.to_string());
        let request = <[u8; 32]>::from_hex(id).map_err(|_| unknown())?;
        let keys = self.signing_keys()?;
        let now = self.chain.now();
        let (mut taken, mut others) = (Vec::new(), Vec::new());
        for (core, holding) in guarded(&keys) {
            match holding.guard().answer(&request, answer.clone(), now) {
                Ok(approval) => {
                    tracing::warn!(wallet = self.name, request = id, ?answer, "a request answered by the operator");
                    tell(&core, &holding, request, approval.coordinator);
                    taken.push((holding, approval));
                }
                Err(AnswerError::Unknown) => others.push(holding),
                Err(AnswerError::Expired) => return Err(RpcError::wallet("Error: the request has expired")),
                Err(AnswerError::Holding(error)) => return Err(storage_error(error)),
            }
        }
        // Embedded co-signers share one operator and may receive the request at different times, so pass the answer on
        // to those that have not seen it.
        let (_, answered) = taken.first().ok_or_else(unknown)?;
        others.iter().try_for_each(|holding| holding.guard().adopt(&request, answered, now)).map_err(storage_error)?;
        let mut too_late = false;
        for (holding, approval) in taken.iter().filter(|_| *answer != Answer::Approved) {
            too_late |= holding.guard().has_given(&request, approval).map_err(storage_error)?;
        }
        Ok(Vec::from_iter(too_late.then(|| TOO_LATE.to_owned())))
    }

    fn audit(&self, count: u64, skip: u64) -> Result<Vec<AuditEntry>> {
        exported(&self.signing_keys()?.holding, count, skip)
    }

    fn check_audit(&self) -> Result<AuditCheck> {
        let keys = self.signing_keys()?;
        let (head, checked) = keys.holding.guard().verify().map_err(storage_error)?;
        let signature = head.sign(&keys.holding.wallet(), keys.quorum.core().identity());
        Ok(AuditCheck {
            entries: head.entries,
            head: head.hash.to_lower_hex_string(),
            signature: signature.to_lower_hex_string(),
            error: checked.err().map(|error| error.to_string()),
        })
    }
}

/// Returns a member's audit log entries in a form that can be verified externally.
fn exported(holding: &Holding, count: u64, skip: u64) -> Result<Vec<AuditEntry>> {
    // Read one extra entry: the first exported entry chains to its hash.
    let entries = holding.guard().entries(count.saturating_add(1), skip).map_err(storage_error)?;
    let mut previous = Head::EMPTY.hash;
    let mut shown = Vec::with_capacity(entries.len());
    for (number, hash, entry) in entries {
        let exported = Exported::new(number, previous, hash, &entry).map_err(storage_error)?;
        shown.push(AuditEntry::of(&exported, entry));
        previous = hash;
    }
    let beyond = shown.len().saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
    Ok(shown.split_off(beyond))
}

/// Writes a member's whole audit log to a file, in the `getauditlog` format, before its wallet is removed. Durable on
/// return.
pub(super) fn save_log(holding: &Holding, file: &Path) -> Result<()> {
    let entries = exported(holding, u64::MAX - 1, 0)?;
    let text = Value::arr(entries.into_iter().map(audit::value)).pretty(2);
    let written =
        file.parent().map_or(Ok(()), durable::directory).and_then(|()| durable::write(file, &[text.as_bytes()]));
    written.map_err(|error| storage_error(format!("{}: {error}", file.display())))
}

/// Prompts the coordinator to repeat its request at once. Otherwise it retries every few seconds.
fn tell(core: &Core, holding: &Holding, request: [u8; 32], coordinator: MemberId) {
    let topic = Topic { wallet: holding.wallet(), epoch: holding.epoch(), session: SessionId(request) };
    if coordinator != core.me() {
        core.tell(&topic, coordinator, &Message::Answered);
    }
}

#[async_trait]
impl Guarded for Handle {
    fn signing_policy(&self) -> Result<PolicyInfo> {
        let keys = self.0.signing_keys()?;
        let set = keys.holding.guard().policy();
        let members = u8::try_from(keys.holding.members().len()).unwrap_or(u8::MAX);
        Ok(PolicyInfo { version: set.version, policy: set.policy, members, threshold: keys.holding.threshold() })
    }

    async fn set_signing_policy(&self, policy: Policy) -> Result<u64> {
        self.run(async move |loaded| loaded.set_policy(&policy)).await
    }

    async fn test_signing_policy(&self, psbt: Psbt, coordinator: Option<MemberId>) -> Result<PolicyAnswer> {
        self.run(async move |loaded| loaded.try_policy(psbt, coordinator).await).await
    }

    fn pending_approvals(&self) -> Result<Vec<PendingApproval>> {
        let keys = self.0.signing_keys()?;
        let now = self.0.chain.now();
        let mut rows = Vec::new();
        for (core, holding) in guarded(&keys) {
            let open = holding.guard().open_questions(now);
            rows.extend(open.iter().map(|(id, approval)| pending_approval(&core.me(), id, approval)));
        }
        rows.sort_by(|one, other| (one.asked, &one.id).cmp(&(other.asked, &other.id)));
        Ok(rows)
    }

    async fn answer_approval(&self, id: &str, rejection: Option<&str>) -> Result<Vec<String>> {
        let id = id.to_owned();
        let answer = rejection.map_or(Answer::Approved, |reason| Answer::Rejected(reason.to_owned()));
        self.run(async move |loaded| loaded.answer(&id, &answer)).await
    }

    async fn audit_log(&self, count: u64, skip: u64) -> Result<Vec<AuditEntry>> {
        self.run(async move |loaded| loaded.audit(count, skip)).await
    }

    async fn verify_audit_log(&self) -> Result<AuditCheck> {
        self.run(async |loaded| loaded.check_audit()).await
    }

    fn blames(&self, count: u64, skip: u64) -> Result<Vec<Blame>> {
        let keys = self.0.signing_keys()?;
        let holding = &keys.holding;
        let bans = holding.bans();
        let banned = |member: &MemberId| holding.index_of(member).is_some_and(|party| bans.contains(&party));
        let mut all = blame::accusations(holding).map_err(storage_error)?;
        let before = |end: usize, number: u64| end.saturating_sub(usize::try_from(number).unwrap_or(usize::MAX));
        let end = before(all.len(), skip);
        let shown = all.drain(before(end, count)..end).map(|row| Blame {
            peerid: peer_name(&row.member),
            kind: row.kind,
            session: row.session.to_string(),
            time: row.time,
            reason: row.reason,
            evidence: row.evidence.iter().map(|envelope| envelope.to_lower_hex_string()).collect(),
            banned: banned(&row.member),
        });
        Ok(shown.collect())
    }

    fn member_of(&self, peerid: &str) -> Result<MemberId> {
        let key = PeerId::from_str(peerid).ok().and_then(|peer| public_key_of(&peer));
        key.map(MemberId).ok_or_else(|| RpcError::invalid_parameter(format!("Invalid peerid \"{peerid}\"")))
    }

    fn peerid_of(&self, member: &MemberId) -> String {
        peer_name(member)
    }
}

/// An approval request as shown over RPC and the operator's other channels.
pub fn pending_approval(member: &MemberId, id: &[u8; 32], approval: &Approval) -> PendingApproval {
    let shown = |payment: &approvals::Payment| Payment {
        script: ScriptBuf::from_bytes(payment.script.clone()),
        amount: Amount::from_sat(payment.sat),
    };
    PendingApproval {
        id: id.to_lower_hex_string(),
        member: peer_name(member),
        coordinator: peer_name(&approval.coordinator),
        txid: approval.txid,
        transaction: approval.transaction.clone(),
        text: approval.txid.is_none().then(|| approval.text.clone()),
        signer: approval.signer.clone().map(ScriptBuf::from_bytes),
        payments: approval.payments.iter().map(shown).collect(),
        change: Amount::from_sat(approval.change_sat),
        fee: approval.fee_sat.map(Amount::from_sat),
        agreed: approval.agreed.iter().map(peer_name).collect(),
        rule: approval.rule.clone(),
        asked: approval.asked,
        expires: approval.expires,
    }
}
