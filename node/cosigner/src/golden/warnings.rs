//! The reports that members publish for each other's operators.

use keyless_golden::check;
use tss_wallet::Epoch;

use crate::golden::{member, public_keys};
use crate::wire::warnings::{DiskFailure, FormerRosters, Report, SuspensionList};

#[test]
fn warning_reports_keep_their_bytes() {
    check("quorum-warnings", |golden| {
        golden.bytes("suspensions/subject", SuspensionList::SUBJECT);
        golden.value("suspensions", &SuspensionList { entries: 200, members: [(member(2), "stolen".into())].into() });
        golden.bytes("rosters/subject", FormerRosters::SUBJECT);
        golden.value("rosters", &FormerRosters([(Epoch(300), public_keys().roster)].into()));
        golden.bytes("disk/subject", DiskFailure::SUBJECT);
        golden.value("disk", &DiskFailure { cause: "full".into() });
    });
}
