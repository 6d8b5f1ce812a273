//! The reports that members publish for each other's operators.

use std::collections::BTreeMap;

use keyless_golden::check;
use keyless_signer::schema::keys::{FREEZES, LAST_SEEN, OBSERVED, PAPER_EPOCH, SUCCESSOR};
use keyless_signer::state::retirement::Successor;
use keyless_signer::wire::freeze::{Freeze, FreezeRecord, ObeyedFreeze};
use keyless_signer::wire::warnings::{
    BackupKeyInUse, DescriptorList, DiskFailure, FormerRosters, Loosening, Loosenings, Report, RetiredFor, ShareCopies,
    ShareCopy, SuspensionList, suspension_subject,
};
use tss_wallet::{Epoch, SigningIdentity, WalletId};

use crate::golden::{member, public_keys};
use crate::share::peers::observed::Observed;
use crate::share::peers::presence::LastSeen;

#[test]
fn warning_reports_keep_their_bytes() {
    check("quorum-warnings", |golden| {
        golden.bytes("suspensions/subject", SuspensionList::SUBJECT);
        golden.value("suspensions", &SuspensionList { entries: 200, members: [(member(2), "stolen".into())].into() });
        golden.bytes("suspension/subject", &suspension_subject(&member(2)));
        golden.bytes("rosters/subject", FormerRosters::SUBJECT);
        golden.value("rosters", &FormerRosters([(Epoch(300), public_keys().roster)].into()));
        golden.bytes("disk/subject", DiskFailure::SUBJECT);
        golden.value("disk", &DiskFailure { cause: "full".into() });
        let freeze = Freeze::new(&WalletId([7; 32]), &SigningIdentity::from_seed(&[1; 32]), 400, Epoch(300), "theft");
        let obeyed = [(member(1), ObeyedFreeze { freeze, is_lifted: true })].into();
        golden.bytes("freezes/key", FREEZES);
        golden.bytes("freezes/subject", FreezeRecord::SUBJECT);
        golden.value("freezes", &FreezeRecord { obeyed, ignored: [(member(2), 500)].into() });
        let list = vec![Loosening { version: 200, effective: 300, changes: vec!["no cap".into()] }];
        golden.bytes("loosenings/subject", Loosenings::SUBJECT);
        golden.value("loosenings", &Loosenings { list, last_is_delayed: true });
        let loosenings = [((member(2), 200, 300), 400)].into();
        golden.bytes("observed/key", OBSERVED);
        golden.value("observed", &Observed { outdated: [member(1)].into(), loosenings });
        let copy = |epoch, threshold| Some(ShareCopy { epoch: Epoch(epoch), threshold });
        golden.bytes("paper/key", PAPER_EPOCH);
        golden.bytes("backup-key/subject", BackupKeyInUse::SUBJECT);
        golden.value("backup-key", &BackupKeyInUse { fingerprint: Some([1, 2, 3, 4, 5, 6, 7, 8]), changed: Some(300) });
        golden.bytes("descriptors/subject", DescriptorList::SUBJECT);
        golden.value("descriptors", &DescriptorList(vec!["first".to_owned(), "second".to_owned()]));
        golden.bytes("copies/subject", ShareCopies::SUBJECT);
        golden.value("copies", &ShareCopies { paper: copy(200, 2), backup: copy(300, 3) });
        let wallet = WalletId([8; 32]);
        golden.bytes("successor/key", SUCCESSOR);
        golden.value("successor", &Successor { wallet, name: "new".into(), effective: Some(300) });
        golden.bytes("retired/subject", RetiredFor::SUBJECT);
        golden.value("retired", &RetiredFor { successor: wallet });
        golden.bytes("last-seen/key", LAST_SEEN);
        golden.value("last-seen", &BTreeMap::from([(member(1), LastSeen { time: 300, was_connected: true })]));
    });
}

#[test]
fn the_records_of_a_busy_service_match_the_golden_bytes() {
    use keyless_signer::wire::facts::{Compaction, Topic};
    use keyless_signer::wire::warnings::UnpaidAddresses;
    keyless_golden::check("busy-service", |golden| {
        golden.value("compaction/topic", &Topic::COMPACTION);
        golden.value("compaction", &Compaction { up_to: 300, kept: [200].into() });
        golden.bytes("unpaid-addresses/subject", UnpaidAddresses::SUBJECT);
        golden.value("unpaid-addresses", &UnpaidAddresses(vec![member(1)]));
        golden.bytes("overflow-shared/key", keyless_signer::schema::keys::OVERFLOW_SHARED);
        golden.bytes("index-omitted/key", keyless_signer::schema::keys::LOG_INDEX_OMITTED);
    });
}
