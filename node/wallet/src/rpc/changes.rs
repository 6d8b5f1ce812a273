//! Builds the RPC views of approval requests, waiting changes of shares and other nodes' wallets.

use bitcoin::hex::DisplayHex;
use keyless_cosigner::protocol::requests::{self, Published};
use keyless_cosigner::protocol::reshare::remote;
use keyless_cosigner::schema::approval::{Approval, KEY_IMPORT_RULE, Membership, Purpose};
use keyless_cosigner::share::changes::{Change, Progress};
use keyless_cosigner::wire::course::{Ask, Ending, Matter, OperatorAnswer};
use keyless_cosigner::{Cosigner, EpochState};
use keyless_p2p::cosigners::peer_id_of;
use keyless_rpc::wallet::backend::{
    ApprovalKind, ApprovalRequest, MemberChange, Payment, RemoteMember, RemoteQuorum, RemoteWallet, RequestAnswer,
    RequestCourse, RequestState, ShareChange, SigningSession,
};
use tss_wallet::{MemberId, PublicKeys};

use crate::rpc::views::pending_approval;

fn peer_id(member: &MemberId) -> String {
    peer_id_of(member.0).to_string()
}

/// An approval request as shown over RPC and the operator's other channels. `wallet` is `None` for a request to join one.
pub fn approval_request(
    wallet: Option<&str>,
    member: &MemberId,
    id: &[u8; 32],
    approval: &Approval,
) -> ApprovalRequest {
    let plain = ApprovalRequest::from(pending_approval(member, id, approval));
    let membership = approval.membership.as_ref();
    let kind = match membership.map(|membership| membership.purpose) {
        Some(Purpose::NewWallet) => ApprovalKind::NewWallet,
        Some(Purpose::TakeShare) => ApprovalKind::TakeShare,
        Some(Purpose::Refresh) => ApprovalKind::Refresh,
        Some(Purpose::Reshare) => ApprovalKind::Reshare,
        Some(Purpose::Repair) => ApprovalKind::Repair,
        Some(Purpose::Replace) => ApprovalKind::Replace,
        None if plain.kind == ApprovalKind::Other && approval.rule == KEY_IMPORT_RULE => ApprovalKind::Import,
        None => plain.kind,
    };
    let change = |membership: &Membership| MemberChange {
        joins: membership.joins().map(peer_id).collect(),
        leaves: membership.leaves().map(peer_id).collect(),
        members: membership.members.iter().map(peer_id).collect(),
        threshold: membership.threshold.into(),
        old_threshold: membership.old_threshold.map(u16::from),
    };
    let wallet = wallet.map(str::to_owned).or_else(|| membership.map(|membership| membership.wallet.clone()));
    ApprovalRequest { wallet, kind, change: membership.map(change), ..plain }
}

/// One entry of `listpaymentrequests` or `listchangerequests`.
pub(crate) fn request_course(share_state: &EpochState, ask: Published<Ask>) -> RequestCourse {
    let Published { id, author, time, value: Ask { matter, asked, expires, mut operators, ending, .. } } = ask;
    let answers = requests::answers(share_state, &id);
    operators.retain(|member| ending.is_none() && answers.iter().all(|answer| answer.author != *member));
    let answer = |answer: Published<OperatorAnswer>| RequestAnswer {
        member: peer_id(&answer.author),
        user: requests::answering_user(share_state, &id, &answer.author),
        time: answer.time,
        rejection: answer.value.rejection,
    };
    let mut course = RequestCourse {
        id: id.to_lower_hex_string(),
        kind: ApprovalKind::Transaction,
        coordinator: peer_id(&author),
        user: requests::asking_user(share_state, &id, &author),
        state: RequestState::Waiting,
        reason: None,
        txid: None,
        payments: Vec::new(),
        fee: None,
        quorum: None,
        waiting_for: operators.iter().map(peer_id).collect(),
        answers: answers.into_iter().map(answer).collect(),
        asked,
        expires,
        ended: ending.as_ref().map(|_| time),
    };
    match matter {
        Matter::Payment { txid, recipients, fee } => {
            course.payments = recipients.into_iter().map(|(script, amount)| Payment { script, amount }).collect();
            (course.txid, course.fee) = (Some(txid), fee);
        }
        Matter::Reshare(_, roster) => {
            course.kind = ApprovalKind::Reshare;
            course.quorum = Some((roster.threshold().into(), roster.members().iter().map(peer_id).collect()));
        }
        Matter::Refresh(_) => course.kind = ApprovalKind::Refresh,
        Matter::Repair => course.kind = ApprovalKind::Repair,
        Matter::Import(_) => course.kind = ApprovalKind::Import,
    }
    (course.state, course.reason) = match ending {
        None => (RequestState::Waiting, None),
        Some(Ending::Paid(txid)) => {
            course.txid = Some(txid);
            (RequestState::Paid, None)
        }
        Some(Ending::Done) if course.txid.is_some() => (RequestState::Signed, None),
        Some(Ending::Done) => (RequestState::Done, None),
        Some(Ending::Rejected(reason)) => (RequestState::Rejected, Some(reason)),
        Some(Ending::Refused(reason)) => (RequestState::Refused, Some(reason)),
        Some(Ending::Expired) => (RequestState::Expired, None),
        Some(Ending::Aborted) => (RequestState::Aborted, None),
        Some(Ending::Failed(reason)) => (RequestState::Failed, Some(reason)),
    };
    course
}

/// The rows of kind "change" of `listsigningsessions`.
pub(crate) fn share_changes(core: &Cosigner) -> Vec<ShareChange> {
    let view = |change: Change| {
        let mut session = SigningSession {
            id: change.id.to_string(),
            kind: "change".to_owned(),
            coordinator: peer_id(&core.me()),
            started: change.started,
            expires: change.expires,
            ..SigningSession::default()
        };
        let (state, warnings) = match change.progress {
            Progress::Waiting(wait) => {
                session.waiting_for = wait.waiting_for().iter().map(peer_id).collect();
                ("under way", Vec::new())
            }
            Progress::Done { result, .. } => {
                session.signers = result.dealers.iter().map(peer_id).collect();
                ("done", result.warnings)
            }
            Progress::Failed(error) => {
                session.error = Some(error);
                ("failed", Vec::new())
            }
        };
        ShareChange { session: SigningSession { state: state.to_owned(), ..session }, wallet: change.name, warnings }
    };
    core.changes().list().into_iter().map(view).collect()
}

/// One entry of `listremotewallets`.
pub(crate) fn remote_wallet(core: &Cosigner, claim: remote::RemoteWallet) -> RemoteWallet {
    let member = |member: &MemberId| {
        let is_self = *member == core.me();
        RemoteMember { peerid: peer_id(member), online: is_self || core.is_member_online(member), is_self }
    };
    let quorum = |keys: PublicKeys| RemoteQuorum {
        epoch: keys.epoch.0.into(),
        threshold: keys.roster.threshold().into(),
        fingerprint: keys.fingerprint(),
        members: keys.roster.members().iter().map(member).collect(),
    };
    let reported_by = claim.reported_by.iter().map(peer_id).collect();
    RemoteWallet { name: claim.name, quorum: claim.keys.map(quorum), reported_by }
}
