#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use bitcoin::hashes::Hash;
use bitcoin::{Network, Txid};
use tempfile::TempDir;
use tss_wallet::audit::{self, Entry, Kind};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId, WalletDb};

use crate::env::caller;
use crate::error::state::StateError;
use crate::policy::enforcer::PolicyEnforcer;
use crate::policy::questions::{AnswerError, Asked, MAX_OPEN_PER_ASKER, OperatorReply};
use crate::schema::approval::{Answer, OPEN_SECONDS, Question, Users};
use crate::timeouts::APPROVAL_ABANDONED;
use crate::wire::consent::Consent;

const REQUEST: [u8; 32] = [0xa1; 32];
const OTHER_REQUEST: [u8; 32] = [0xa2; 32];
const ASKER: MemberId = MemberId([1; 32]);
const OTHER_MEMBER: MemberId = MemberId([2; 32]);
const ASKED: u64 = 1_000;
const EXPIRES: u64 = ASKED + 60;

fn enforcer() -> (PolicyEnforcer, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let db = Arc::new(WalletDb::open(dir.path()).unwrap());
    (PolicyEnforcer::open(db, Network::Regtest).unwrap(), dir)
}

/// The request as the next start would load it.
fn stored(enforcer: &PolicyEnforcer, request: &[u8; 32]) -> Option<Question> {
    let reopened = PolicyEnforcer::open(Arc::clone(&enforcer.db), Network::Regtest).unwrap();
    reopened.stored_question(request)
}

fn txid(byte: u8) -> Txid {
    Txid::from_byte_array([byte; 32])
}

fn question_at(now: u64) -> Question {
    Question { text: "add a member".to_owned(), ..Question::new(ASKER, "roster", now, EXPIRES - ASKED) }
}

fn payment(byte: u8) -> Question {
    Question { txid: Some(txid(byte)), transaction: vec![byte], ..question_at(ASKED) }
}

fn open(enforcer: &PolicyEnforcer, request: [u8; 32], question: Question) {
    let opened = Asked { expires: question.expires, opened: true };
    assert_eq!(enforcer.ask_operator(request, question).unwrap(), OperatorReply::Waits(opened));
}

fn rejection() -> Answer {
    Answer::Rejected("too much".to_owned())
}

fn entry(time: u64, kind: Kind, outcome: &str, detail: &str) -> Entry {
    let (outcome, detail) = (outcome.to_owned(), detail.to_owned());
    Entry { time, kind, request: Some(REQUEST), session: None, member: Some(ASKER), txid: None, outcome, detail }
}

/// An entry about the operator's answer to `payment(1)`.
fn answer_entry(time: u64, outcome: &str, detail: &str) -> Entry {
    Entry { txid: Some(txid(1)), ..entry(time, Kind::Approval, outcome, detail) }
}

fn log(enforcer: &PolicyEnforcer) -> Vec<Entry> {
    enforcer.entries(u64::MAX, 0).unwrap().into_iter().map(|(_, _, entry)| entry).collect()
}

fn log_unrelated(enforcer: &PolicyEnforcer, count: u64, time: u64) {
    (0..count).for_each(|_| enforcer.log(&entry(time, Kind::Request, "refuse", "")).unwrap());
}

#[test]
fn a_request_is_stored_and_logged_once_until_it_expires() {
    let (enforcer, _dir) = enforcer();
    open(&enforcer, REQUEST, question_at(ASKED));
    let waits = OperatorReply::Waits(Asked { expires: EXPIRES, opened: false });
    assert_eq!(enforcer.ask_operator(REQUEST, question_at(EXPIRES - 1)).unwrap(), waits);
    assert_eq!(stored(&enforcer, &REQUEST), Some(question_at(ASKED)));
    assert_eq!(log(&enforcer), [entry(ASKED, Kind::Shares, "ask", "add a member")]);

    open(&enforcer, REQUEST, question_at(EXPIRES));
    assert_eq!(stored(&enforcer, &REQUEST), Some(question_at(EXPIRES)));
    assert_eq!(log(&enforcer).len(), 2);
}

#[test]
fn the_asker_gets_the_answer_until_the_answer_expires() {
    let (enforcer, _dir) = enforcer();
    for (request, answer, expected) in
        [(REQUEST, Answer::Approved, Ok(())), (OTHER_REQUEST, rejection(), Err("too much".to_owned()))]
    {
        open(&enforcer, request, question_at(ASKED));
        let expires = enforcer.answer(&request, answer, ASKED).unwrap().expires;
        let reply = enforcer.ask_operator(request, question_at(expires - 1)).unwrap();
        assert_eq!(reply, OperatorReply::Answered(expected));
        open(&enforcer, request, question_at(expires));
    }
}

#[test]
fn a_request_beyond_the_askers_quota_is_neither_stored_nor_logged() {
    let (enforcer, _dir) = enforcer();
    for number in 0..MAX_OPEN_PER_ASKER {
        open(&enforcer, [u8::try_from(number).unwrap(); 32], question_at(ASKED));
    }
    // Withdrawing makes no room.
    enforcer.note_asker_withdrew(&[0; 32], &ASKER);
    assert_eq!(enforcer.ask_operator(REQUEST, question_at(ASKED)).unwrap(), OperatorReply::Crowded);
    assert_eq!((stored(&enforcer, &REQUEST), log(&enforcer).len()), (None, MAX_OPEN_PER_ASKER));
    open(&enforcer, REQUEST, Question { coordinator: OTHER_MEMBER, ..question_at(ASKED) });
}

#[test]
fn the_views_of_a_request_follow_its_answer_and_its_expiry() {
    let (enforcer, _dir) = enforcer();
    assert_eq!((enforcer.unanswered_question(&REQUEST), enforcer.question_with_askers(&REQUEST)), (None, None));
    assert_eq!(enforcer.consent(&REQUEST, ASKED), Consent::NotAsked);

    open(&enforcer, REQUEST, question_at(ASKED));
    assert_eq!(enforcer.unanswered_question(&REQUEST), Some(question_at(ASKED)));
    assert_eq!(enforcer.question_with_askers(&REQUEST), Some((question_at(ASKED), [ASKER].into())));
    assert_eq!(enforcer.pending_approvals(EXPIRES - 1), [(REQUEST, question_at(ASKED))]);
    assert_eq!(enforcer.consent(&REQUEST, EXPIRES - 1), Consent::Pending);
    assert_eq!(enforcer.pending_approvals(EXPIRES), []);
    assert_eq!(enforcer.consent(&REQUEST, EXPIRES), Consent::NotAsked);

    let answered = enforcer.answer(&REQUEST, Answer::Approved, ASKED).unwrap();
    assert_eq!((enforcer.unanswered_question(&REQUEST), enforcer.pending_approvals(ASKED)), (None, Vec::new()));
    assert_eq!(enforcer.question_with_askers(&REQUEST), Some((answered, [ASKER].into())));
    assert_eq!(enforcer.consent(&REQUEST, ASKED), Consent::Approved);
    enforcer.answer(&REQUEST, rejection(), ASKED).unwrap();
    assert_eq!(enforcer.consent(&REQUEST, ASKED), Consent::Rejected("too much".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_payment_that_nobody_repeats_is_unpolled_and_a_roster_request_is_not() {
    let (enforcer, _dir) = enforcer();
    open(&enforcer, REQUEST, payment(1));
    open(&enforcer, OTHER_REQUEST, question_at(ASKED));
    let instant = Duration::from_millis(1);
    tokio::time::advance(APPROVAL_ABANDONED.saturating_sub(instant)).await;
    assert_eq!(enforcer.unpolled_approvals(ASKED), []);

    tokio::time::advance(instant).await;
    assert_eq!(enforcer.unpolled_approvals(EXPIRES - 1), [(REQUEST, payment(1))]);
    assert_eq!(enforcer.pending_approvals(ASKED), [(OTHER_REQUEST, question_at(ASKED))]);
    assert_eq!(enforcer.unpolled_approvals(EXPIRES), []);
}

#[test]
fn only_its_asker_withdraws_a_request() {
    let (enforcer, _dir) = enforcer();
    open(&enforcer, REQUEST, payment(1));
    enforcer.note_asker_withdrew(&REQUEST, &OTHER_MEMBER);
    enforcer.note_asker_withdrew(&OTHER_REQUEST, &ASKER);
    assert_eq!(enforcer.pending_approvals(ASKED), [(REQUEST, payment(1))]);

    enforcer.note_asker_withdrew(&REQUEST, &ASKER);
    assert_eq!(enforcer.pending_approvals(ASKED), []);
    assert_eq!(enforcer.question_with_askers(&REQUEST), Some((payment(1), [].into())));
    assert!(matches!(enforcer.answer(&REQUEST, Answer::Approved, ASKED), Err(AnswerError::Unknown)));
}

#[test]
fn only_a_rejection_that_is_in_force_is_withdrawn() {
    let (enforcer, _dir) = enforcer();
    assert!(!enforcer.withdraw_rejection(&REQUEST, ASKED).unwrap(), "unknown");
    open(&enforcer, REQUEST, payment(1));
    assert!(!enforcer.withdraw_rejection(&REQUEST, ASKED).unwrap(), "unanswered");
    enforcer.answer(&REQUEST, Answer::Approved, ASKED).unwrap();
    assert!(!enforcer.withdraw_rejection(&REQUEST, ASKED).unwrap(), "approved");
    let rejected = enforcer.answer(&REQUEST, rejection(), ASKED).unwrap();
    // It counts against repeats of its payment for a day after its request has expired.
    let last_second = rejected.expires + crate::policy::questions::KEEP_SECONDS - 1;
    assert!(!enforcer.withdraw_rejection(&REQUEST, last_second + 1).unwrap(), "expired");
    assert_eq!(stored(&enforcer, &REQUEST), Some(rejected));

    assert!(enforcer.withdraw_rejection(&REQUEST, last_second).unwrap());
    assert_eq!((enforcer.question_with_askers(&REQUEST), stored(&enforcer, &REQUEST)), (None, None));
    assert_eq!(log(&enforcer)[3..], [answer_entry(last_second, "withdraw", "the rejection no longer applies")]);
    open(&enforcer, REQUEST, Question { coordinator: OTHER_MEMBER, ..payment(1) });
    assert_eq!(
        enforcer.question_with_askers(&REQUEST).unwrap().1,
        [OTHER_MEMBER].into(),
        "the first asker is forgotten"
    );
}

#[test]
fn closing_removes_only_the_unanswered_request_for_that_transaction() {
    let (enforcer, _dir) = enforcer();
    open(&enforcer, REQUEST, payment(1));
    open(&enforcer, OTHER_REQUEST, payment(2));
    let answered = enforcer.answer(&OTHER_REQUEST, rejection(), ASKED).unwrap();
    enforcer.close_question(&[2]).unwrap();
    enforcer.close_question(&[3]).unwrap();
    assert_eq!(
        (enforcer.unanswered_question(&REQUEST), stored(&enforcer, &REQUEST)),
        (Some(payment(1)), Some(payment(1)))
    );

    enforcer.close_question(&[1]).unwrap();
    assert_eq!((enforcer.question_with_askers(&REQUEST), stored(&enforcer, &REQUEST)), (None, None));
    assert_eq!(stored(&enforcer, &OTHER_REQUEST), Some(answered));
    open(&enforcer, REQUEST, Question { coordinator: OTHER_MEMBER, ..payment(1) });
    assert_eq!(
        enforcer.question_with_askers(&REQUEST).unwrap().1,
        [OTHER_MEMBER].into(),
        "the first asker is forgotten"
    );
}

#[test]
fn a_release_is_a_signed_entry_of_that_request() {
    let (enforcer, _dir) = enforcer();
    let has_released = |request| enforcer.has_released(request, &question_at(ASKED)).unwrap();
    assert!(!has_released(&REQUEST), "the log is empty");
    log_unrelated(&enforcer, 1, ASKED);
    assert!(!has_released(&REQUEST), "the entry is of another kind");
    enforcer.log(&entry(ASKED, Kind::Signed, "share", "")).unwrap();
    assert_eq!((has_released(&REQUEST), has_released(&OTHER_REQUEST)), (true, false));
}

#[test]
fn a_transaction_is_signed_only_by_an_entry_for_its_partial_signature() {
    let (enforcer, _dir) = enforcer();
    for (byte, kind, outcome) in [(1, Kind::Signed, "share"), (2, Kind::Signed, "done"), (3, Kind::Request, "share")] {
        enforcer.log(&Entry { txid: Some(txid(byte)), ..entry(0, kind, outcome, "") }).unwrap();
    }
    let signed = || [1, 2, 3, 4].map(|byte| enforcer.has_signed(&txid(byte)).unwrap());
    assert_eq!(signed(), [true, false, false, false]);
    log_unrelated(&enforcer, 200, 0);
    assert_eq!(signed(), [true, false, false, false], "however old the entry is");

    log_unrelated(&enforcer, 200, 0);
    enforcer.index_releases().unwrap();
    enforcer.db.write(Batch::new().delete(Family::Audit, audit::key(300)), Sync::No).unwrap();
    enforcer.log(&Entry { txid: Some(txid(4)), ..entry(0, Kind::Signed, "share", "") }).unwrap();
    assert_eq!(signed(), [true, false, false, true], "indexed entries are not read again");
}

#[test]
fn the_search_finds_an_entry_on_either_side_of_a_page_boundary() {
    let (enforcer, _dir) = enforcer();
    enforcer.log(&entry(ASKED, Kind::Signed, "share", "")).unwrap();
    for newer in [99, 100, 101, 199, 200, 201] {
        log_unrelated(&enforcer, newer + 1 - enforcer.head().entries, ASKED);
        assert!(enforcer.has_signed_since(ASKED, |_| true).unwrap(), "behind {newer} entries");
        assert!(!enforcer.has_signed_since(ASKED, |_| false).unwrap(), "behind {newer} entries");
    }
}

#[test]
fn the_search_ends_at_the_first_page_that_begins_before_the_request() {
    let (enforcer, _dir) = enforcer();
    enforcer.log(&entry(ASKED, Kind::Signed, "share", "")).unwrap();
    log_unrelated(&enforcer, 1, ASKED);
    log_unrelated(&enforcer, 99, EXPIRES);
    let released_since = |time| enforcer.has_released(&REQUEST, &question_at(time)).unwrap();
    assert_eq!([ASKED - 1, ASKED, ASKED + 1].map(released_since), [true, true, false]);
}

#[test]
fn a_gap_in_the_log_fails_the_search() {
    let (enforcer, _dir) = enforcer();
    log_unrelated(&enforcer, 2, ASKED);
    enforcer.db.write(Batch::new().delete(Family::Audit, audit::key(0)), Sync::No).unwrap();
    assert!(matches!(enforcer.has_signed(&txid(1)), Err(StateError::Enforcer(..))));
}

#[test]
fn an_answer_is_stored_with_its_audit_entry_and_can_be_reversed() {
    let (enforcer, _dir) = enforcer();
    let answer = |answer, now| enforcer.answer(&REQUEST, answer, now);
    assert!(matches!(answer(Answer::Approved, ASKED), Err(AnswerError::Unknown)));
    open(&enforcer, REQUEST, payment(1));
    assert!(matches!(answer(Answer::Approved, EXPIRES), Err(AnswerError::Expired)));

    for (given, now) in [(Answer::Approved, EXPIRES - 1), (rejection(), EXPIRES)] {
        let expected = Question { answer: Some(given.clone()), expires: now + OPEN_SECONDS, ..payment(1) };
        assert_eq!(answer(given.clone(), now).unwrap(), expected);
        assert_eq!(stored(&enforcer, &REQUEST), Some(expected));
        assert!(matches!(answer(given, now), Err(AnswerError::Unknown)), "the same answer again");
    }
    let entries = [answer_entry(EXPIRES - 1, "approve", ""), answer_entry(EXPIRES, "reject", "too much")];
    assert_eq!(log(&enforcer)[1..], entries);
}

#[test]
fn an_answer_does_not_shorten_a_request() {
    let (enforcer, _dir) = enforcer();
    let expires = ASKED + OPEN_SECONDS + 1;
    open(&enforcer, REQUEST, Question { expires, ..payment(1) });
    assert_eq!(enforcer.answer(&REQUEST, Answer::Approved, ASKED).unwrap().expires, expires);
}

#[tokio::test]
async fn a_distinct_approver_bars_only_approval_by_a_user_who_asked() {
    let (enforcer, _dir) = enforcer();
    let asked = vec!["payer".to_owned(), "clerk".to_owned()];
    let cases = [
        (true, Some("payer"), Answer::Approved, false),
        (true, Some("clerk"), Answer::Approved, false),
        (true, Some("payer"), rejection(), true),
        (true, Some("auditor"), Answer::Approved, true),
        (true, None, Answer::Approved, true),
        (false, Some("payer"), Answer::Approved, true),
    ];
    for (byte, (is_distinct, user, answer, is_accepted)) in (0..).zip(cases) {
        let (request, user) = ([byte; 32], user.map(str::to_owned));
        enforcer.state().policy.as_mut().unwrap().restrictions.approvals.distinct_approver = is_distinct;
        open(&enforcer, request, Question { users: Users { asked: asked.clone(), answered: None }, ..payment(byte) });
        let result = caller::scope(user.clone(), async { enforcer.answer(&request, answer.clone(), ASKED) }).await;
        let row = stored(&enforcer, &request).unwrap();
        if is_accepted {
            assert_eq!(result.unwrap(), row, "case {byte}");
            assert_eq!((row.answer, row.users), (Some(answer), Users { asked: asked.clone(), answered: user }));
        } else {
            assert!(
                matches!(result, Err(AnswerError::OwnRequest(name)) if Some(&name) == user.as_ref()),
                "case {byte}"
            );
            assert_eq!(row.answer, None, "case {byte}");
        }
    }
}

#[test]
fn an_adopted_answer_keeps_the_rules_that_had_the_same_answer() {
    let (enforcer, _dir) = enforcer();
    let answered = |rule: &str, answer| Question { rule: rule.to_owned(), answer: Some(answer), ..payment(1) };
    for (rule, answer, kept) in [
        ("large", Answer::Approved, "large"),
        ("late", Answer::Approved, "large; late"),
        ("stranger", rejection(), "stranger"),
    ] {
        enforcer.adopt(&REQUEST, &answered(rule, answer.clone()), ASKED).unwrap();
        assert_eq!(enforcer.question_with_askers(&REQUEST), Some((answered(kept, answer.clone()), [].into())));
        assert_eq!(stored(&enforcer, &REQUEST), Some(answered(kept, answer)));
    }
    let approval = answer_entry(ASKED, "approve", "");
    assert_eq!(log(&enforcer), [approval.clone(), approval, answer_entry(ASKED, "reject", "too much")]);
}

#[test]
fn a_request_without_an_answer_is_not_adopted() {
    let (enforcer, _dir) = enforcer();
    assert!(matches!(enforcer.adopt(&REQUEST, &payment(1), ASKED), Err(AnswerError::Unknown)));
    assert_eq!((enforcer.question_with_askers(&REQUEST), log(&enforcer)), (None, Vec::new()));
}
