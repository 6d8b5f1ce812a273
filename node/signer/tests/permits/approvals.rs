//! Questions to the operator, and which answers count.

use std::time::Duration;

use bitcoin::Txid;
use bitcoin::hashes::Hash;
use keyless_signer::env::caller;
use keyless_signer::gate::approve;
use keyless_signer::policy::questions::{MAX_OPEN_PER_ASKER, Questions};
use keyless_signer::schema::approval::{Answer, Question};
use keyless_signer::timeouts::APPROVAL_ABANDONED;
use keyless_signer::wire::refusal::Refusal;
use keyless_signer::wire::request_facts::{ANSWER, ANSWERING_USER, OperatorAnswer};
use tss_wallet::MemberId;
use tss_wallet::policy::{Action, Restrictions};
use tss_wallet::store::Batch;
use tss_wallet::wallet::keychain::AddressType;

use crate::fakes::NOW;
use crate::member::{member_ids, requester, wallet};

const OPEN_SECONDS: u64 = 600;

fn ask(questions: &mut Questions, request: u8, user: &str, now: u64) {
    let mut question = Question::new(MemberId([1; 32]), "rule", now, OPEN_SECONDS);
    question.txid = Some(Txid::all_zeros());
    question.users.asked = vec![user.to_owned()];
    questions.ask(&mut Batch::new(), [request; 32], question).unwrap().unwrap();
}

#[test]
fn the_operator_is_told_why_a_signed_approval_is_wanted() {
    let [member] = &wallet();
    let [_, coordinator, _] = member_ids();
    let checked = member.check(coordinator, &member.payment(AddressType::Bech32));
    let approval = approve(member, &member.signer, &member.identity, &requester(coordinator), &checked);
    assert_eq!(approval.err(), Some(Refusal::NeedsApproval));

    let question = member.signer.enforcer().unanswered_question(&checked.request).unwrap();
    assert_eq!(question.rule, "a member's policy needs your approval");
}

#[tokio::test(start_paused = true)]
async fn a_user_who_has_approved_on_another_member_does_not_count_again() {
    let [member] = &wallet();
    let [_, coordinator, third] = member_ids();
    let enforcer = member.signer.enforcer();
    let mut policy = enforcer.policy().policy.unwrap();
    policy.rules[0].action = Action::Ask;
    let mut restrictions = Restrictions::default();
    restrictions.approvals.distinct_approver = true;
    enforcer.set_policy(policy, restrictions, "", NOW).unwrap();

    for (user_elsewhere, refusal) in [("bob", None), ("alice", Some(Refusal::NeedsApproval))] {
        let checked = member.check(coordinator, &member.payment(AddressType::Bech32));
        assert_eq!(member.decide(coordinator, &checked).await.err(), Some(Refusal::NeedsApproval));
        let answer = async { enforcer.answer(&checked.request, Answer::Approved, NOW) };
        caller::scope(Some("alice".to_owned()), answer).await.unwrap();

        member.learn(third, ANSWER, &checked.request, &OperatorAnswer { rejection: None });
        member.learn(third, ANSWERING_USER, &checked.request, &user_elsewhere);
        assert_eq!(member.decide(coordinator, &checked).await.err(), refusal);
    }
}

#[test]
fn a_reopened_question_keeps_its_asking_users_until_it_expires() {
    for (seconds_later, users) in [(OPEN_SECONDS - 1, vec!["alice", "bob"]), (OPEN_SECONDS, vec!["bob"])] {
        let mut questions = Questions::default();
        ask(&mut questions, 0, "alice", NOW);
        questions.all.get_mut(&[0; 32]).unwrap().answer = Some(Answer::Approved);

        ask(&mut questions, 0, "bob", NOW + seconds_later);
        assert_eq!(questions.all[&[0; 32]].users.asked, users);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_quota_evicts_the_oldest_abandoned_question() {
    let mut questions = Questions::default();
    let quota = MAX_OPEN_PER_ASKER as u8;
    for request in 0..quota {
        ask(&mut questions, request, "alice", NOW + u64::from(request));
    }

    // The oldest question is still polled.
    tokio::time::advance(APPROVAL_ABANDONED).await;
    for request in [0, quota] {
        ask(&mut questions, request, "alice", NOW + OPEN_SECONDS / 2);
    }
    let evicted = (0..=quota).filter(|request| !questions.all.contains_key(&[*request; 32]));
    assert_eq!(Vec::from_iter(evicted), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_polled_question_is_logged_once() {
    let [member] = &wallet();
    let [_, coordinator, _] = member_ids();
    member.edit_policy(|policy| policy.rules[0].action = Action::Ask);
    let checked = member.check(coordinator, &member.payment(AddressType::Bech32));
    let entries_before = member.signer.enforcer().head().entries;

    for _ in 0..2 {
        assert_eq!(member.decide(coordinator, &checked).await.err(), Some(Refusal::NeedsApproval));
        assert_eq!(member.signer.enforcer().head().entries, entries_before + 1);
        // Long enough that the log's rate limit would admit the same entry again.
        tokio::time::advance(Duration::from_secs(300)).await;
    }
}
