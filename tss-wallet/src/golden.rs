//! Golden-byte tests of the signing policy, its denials and reservations, and the audit log. See `keyless_golden`.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;

use bitcoin::hashes::Hash;
use bitcoin::{Amount, Network, OutPoint, Txid};
use keyless_golden::{check, variants};

use crate::audit::{self, Entry, Head, Kind};
use crate::policy::{Action, Conditions, Denial, Destination, Hours, Limit, Policy, Reservation, Rule};
use crate::{MemberId, SessionId, SigningIdentity, WalletId};

fn identity(seed: u8) -> SigningIdentity {
    SigningIdentity::from_seed(&[seed; 32])
}

fn member(seed: u8) -> MemberId {
    identity(seed).member_id()
}

/// A policy with only the named flag set.
fn policy(flag: &str) -> Policy {
    let destination = Destination::parse("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", Network::Bitcoin).unwrap();
    let conditions = Conditions {
        max_amount: Some(Amount::from_sat(6_000)),
        recipients: Some(vec![destination]),
        coordinators: Some(BTreeSet::from([member(1)])),
        hours: Some(Hours { from_minute: 480, to_minute: 1_020 }),
        limit: Some(Limit { amount: Amount::from_sat(7_000), window_seconds: 8_000 }),
    };
    Policy {
        max_fee: Some(Amount::from_sat(1_000)),
        max_fee_rate_sat_kvb: Some(2_000),
        limits: vec![Limit { amount: Amount::from_sat(3_000), window_seconds: 4_000 }],
        any_sighash: flag == "any-sighash",
        unknown_prevouts: flag == "unknown-prevouts",
        test_acceptance: flag == "test-acceptance",
        resign: flag == "resign",
        messages: flag == "messages",
        max_tip_age_seconds: Some(5_000),
        rules: vec![Rule { name: "office".into(), conditions, action: Action::Refuse }],
    }
}

#[test]
fn policy_formats() {
    check("policy", |golden| {
        for flag in ["any-sighash", "unknown-prevouts", "test-acceptance", "resign", "messages"] {
            golden.value(&format!("policy/{flag}"), &policy(flag));
        }
        variants!(golden, "action", Action { "sign" => Sign, "ask" => Ask, "refuse" => Refuse });
        variants!(golden, "denial", Denial {
            "no-policy" => NoPolicy,
            "fee" => Fee { fee: 1_000, cap: 900 },
            "fee-rate" => FeeRate { rate: 2_000, cap: 1_900 },
            "missing" => Missing { what: "fee".into() },
            "limit" => Limit { total: 3_000, limit: 2_900, seconds: 600 },
            "sighash" => Sighash(300),
            "unknown-prevout" => UnknownPrevout(301),
            "resign" => Resign("coin".into()),
            "messages" => Messages,
            "not-current" => NotCurrent,
            "no-rule" => NoRule,
            "rule" => Rule("office".into()),
            "rejected" => Rejected("no".into()),
            "unproven-prevout" => UnprovenPrevout(302),
            "signed-too-often" => Often("coin".into(), 303),
            "too-many-coins" => ManyCoins(304),
        });
        let reservation = Reservation {
            inputs: vec![OutPoint { txid: Txid::from_byte_array([1; 32]), vout: 200 }],
            outflow: Amount::from_sat(3_000),
            recipients: [4; 32],
            block_time: 5_000,
            is_loose: true,
        };
        golden.value("reservation", &reservation);
    });
}

#[test]
fn audit_log_formats() {
    check("audit", |golden| {
        variants!(golden, "kind", Kind {
            "request" => Request,
            "signed" => Signed,
            "approval" => Approval,
            "policy" => Policy,
            "blame" => Blame,
            "shares" => Shares,
            "rollback" => Fence,
            "suspension" => Suspension,
        });
        let entry = Entry {
            time: 1_700_000_000,
            kind: Kind::Blame,
            request: Some([1; 32]),
            session: Some(SessionId([2; 32])),
            member: Some(member(3)),
            txid: Some(Txid::from_byte_array([4; 32])),
            outcome: "outcome".into(),
            detail: "detail".into(),
        };
        let (head, key, value) = audit::row(&Head { entries: 300, hash: [5; 32] }, &entry).unwrap();
        golden.row("entry", &key, &value);
        assert_eq!(audit::read(300, &value), Ok((head.hash, entry)));
        golden.value("head", &head);
        golden.bytes("head-signature", &head.sign(&WalletId([6; 32]), &identity(1)));
    });
}
