//! Replicated facts: their messages, their hashes and their rows.

use std::sync::Arc;

use bitcoin::BlockHash;
use bitcoin::hashes::Hash;
use keyless_golden::{check, variants};
use keyless_signer::wire::facts::{Class, Fact, FactId, Topic};
use tss_wallet::{Family, WalletDb, WalletId};

use super::{identity, member, txid};
use crate::share::replication::facts::{FactKey, FactStore};
use crate::wire::Blob;
use crate::wire::replication::{Digest, Page, Reply, Request};

const WALLET: WalletId = WalletId([9; 32]);

fn fact() -> Fact {
    let fact = Fact {
        author: member(1),
        sequence: 200,
        clock: 300,
        supersedes: vec![FactId([4; 32])],
        time: 500,
        topic: Topic::LABEL,
        subject: vec![6],
        value: Some(vec![7]),
        signature: Blob(Vec::new()),
    };
    fact.signed(&WALLET, &identity(1))
}

#[test]
fn replicated_facts() {
    let dir = tempfile::tempdir().unwrap();
    let db = Arc::new(WalletDb::open(dir.path()).unwrap());
    let store = FactStore::open(&db, WALLET).unwrap();
    store.merge(&[fact()]).unwrap();
    store.set_postponed(&FactKey::new(Topic::NOTES, [8]), true).unwrap();
    let position = fact().position(&WALLET);
    check("facts", |golden| {
        variants!(golden, "request", Request {
            "announce" => Announce { digest: store.digest(), wants_answer: true },
            "push" => Push(vec![fact()]),
            "heads" => Heads { including: Some(txid(1)) },
            "range" => Range(store.describe(fact().log(), None).unwrap()),
            "block" => Block(BlockHash::from_byte_array([2; 32])),
            "offer-payments" => OfferPayments(Digest([3; 32])),
            "ask-payments" => AskPayments,
        });
        variants!(golden, "reply", Reply {
            "heads" => Heads(store.heads()),
            "page" => Page(Page { facts: vec![fact()], resume_after: Some(position) }),
            "block" => Block(Some(Blob(vec![1]))),
        });
        variants!(golden, "class", Class { "settings" => Settings, "history" => History, "requests" => Requests });
        golden.value("quota-bytes", &store.bytes_of(&fact().log()));
        db.rows(Family::Claims).unwrap().iter().for_each(|(key, value)| golden.row("claims", key, value));
    });
}
