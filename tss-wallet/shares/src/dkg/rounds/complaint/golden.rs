//! Golden bytes of complaints. See `keyless_golden`.

use keyless_golden::{check, variants};

use super::{Complaint, Dealt, Misdealt, SignedBroadcast, run_for};
use crate::golden::{identity, party};

#[test]
fn complaint_formats() {
    check("complaints", |golden| {
        let signed = |body: &[u8]| SignedBroadcast::sign(&identity(1), [7; 32], 2, body);
        variants!(golden, "complaint", Complaint {
            "wrong-fragment" => Fragment(Misdealt {
                dealer: party(2),
                at: party(3),
                round: 4,
                told: vec![5; 4],
                dealt: Dealt(vec![6; 4]),
            }),
            "equivocation" => Equivocation(party(2), Box::new([signed(b"one"), signed(b"other")])),
        });
        golden.bytes("fragment-run-id", &run_for(&[7; 32], party(3)));
    });
}
