//! The rows and facts of required approvals, and of the users behind a request.

use keyless_golden::check;
use tss_wallet::policy::{ApprovalRules, Policy};

use crate::golden::member;
use crate::schema::approval::{Approval, Membership, Users};
use crate::schema::keys::POLICY_WITH_APPROVALS;
use crate::schema::records::VersionedPolicy;
use crate::wire::course::{ANSWERING_USER, ASKING_USER};

#[test]
fn approval_settings_and_users_match_the_golden_bytes() {
    check("approval-settings", |golden| {
        let approvers = [("large".to_owned(), [member(1), member(2)].into())].into();
        let policy = VersionedPolicy { version: 3, policy: Some(Policy::strict()) };
        golden.bytes("policy-key", POLICY_WITH_APPROVALS);
        golden.value("policy", &(policy, ApprovalRules { approvers, distinct_approver: true }));
        golden.bytes("fact-prefixes", &[ASKING_USER, ANSWERING_USER].concat());

        let plain = Approval::new(member(2), "large", 1_700_000_000, 60);
        let users = Users { asked: vec!["ann".to_owned()], answered: Some("ben".to_owned()) };
        let named = Approval { users, ..plain.clone() };
        let row = named.to_row().unwrap();
        golden.bytes("approval-with-users", &row);
        assert_eq!(Approval::from_row(&row), Some(named));
        // Earlier releases read the same request, without a change of members.
        let (read, tail) = postcard::take_from_bytes::<Approval>(&row).unwrap();
        assert_eq!((read, postcard::from_bytes::<Membership>(tail).ok()), (plain, None));
    });
}
