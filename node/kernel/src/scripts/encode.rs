//! Requests to the script engine, in Bitcoin's serialization. Read by `shim/solver.cpp` and `shim/satisfy.cpp`.

use bitcoin::consensus::encode::{Encodable, VarInt};
use bitcoin::hashes::Hash;
use bitcoin::{TapLeafHash, Transaction};
use tss_wallet::wallet::engine::Solver;
use tss_wallet::wallet::engine::satisfy::{PsbtJob, SlotKind, TransactionJob, WalletInput};

#[derive(Default)]
struct Request(Vec<u8>);

impl Request {
    fn put(&mut self, value: &impl Encodable) {
        // Writing to a vector cannot fail.
        let _ = value.consensus_encode(&mut self.0);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.put(&VarInt::from(bytes.len()));
        self.0.extend_from_slice(bytes);
    }

    fn list<T>(&mut self, items: &[T], mut put: impl FnMut(&mut Self, &T)) {
        self.put(&VarInt::from(items.len()));
        items.iter().for_each(|item| put(self, item));
    }

    fn option(&mut self, value: Option<&impl Encodable>) {
        self.put(&value.is_some());
        value.into_iter().for_each(|value| self.put(value));
    }

    /// The plain encoding is ambiguous for a transaction without inputs, so the parts are written one by one.
    fn transaction(&mut self, tx: &Transaction) {
        self.put(&tx.version);
        self.put(&tx.lock_time);
        self.put(&tx.input);
        self.put(&tx.output);
        tx.input.iter().for_each(|input| self.put(&input.witness));
    }

    fn solver(&mut self, solver: &Solver) {
        self.list(&solver.descriptors, |out, (descriptor, index)| {
            out.bytes(descriptor.text.as_bytes());
            out.bytes(&descriptor.cache);
            out.put(index);
        });
        self.list(&solver.keys, |out, key| out.bytes(&key.to_bytes()));
        self.list(&solver.scripts, |out, script| out.put(script));
    }

    fn input(&mut self, input: &WalletInput) {
        self.solver(&input.solver);
        self.list(&input.signatures, |out, (slot, signature)| {
            let (kind, leaf): (u8, _) = match slot.kind {
                SlotKind::Ecdsa => (0, None),
                SlotKind::TaprootKey => (1, None),
                SlotKind::UntweakedKey => (2, None),
                SlotKind::TaprootLeaf(leaf) => (3, Some(leaf)),
                SlotKind::Musig2 => (4, None),
            };
            out.put(&kind);
            out.bytes(&slot.key);
            out.put(&leaf.unwrap_or_else(TapLeafHash::all_zeros).to_byte_array());
            out.bytes(signature);
        });
    }
}

fn request(write: impl FnOnce(&mut Request)) -> Vec<u8> {
    let mut out = Request::default();
    write(&mut out);
    out.0
}

pub(super) fn solver(solver: &Solver) -> Vec<u8> {
    request(|out| out.solver(solver))
}

pub(super) fn transaction(tx: &Transaction) -> Vec<u8> {
    request(|out| out.transaction(tx))
}

pub(super) fn psbt_job(job: &PsbtJob<'_>) -> Vec<u8> {
    request(|out| {
        out.bytes(job.base64.as_bytes());
        out.option(job.sighash.as_ref());
        [job.bip32_derivs, job.finalize, job.updates_inputs].iter().for_each(|flag| out.put(flag));
        out.list(&job.parents, |out, parent| out.transaction(parent));
        job.inputs.iter().for_each(|input| out.input(input));
        job.outputs.iter().for_each(|solver| out.solver(solver));
    })
}

pub(super) fn transaction_job(job: &TransactionJob<'_>) -> Vec<u8> {
    request(|out| {
        out.transaction(job.tx);
        out.put(&job.sighash);
        for (coin, input) in job.coins.iter().zip(&job.inputs) {
            out.option(coin.as_ref());
            out.input(input);
        }
    })
}
