//! Computes the hash that each requested signature signs, and tells which amounts those hashes commit to.
//!
//! Source: BIP143, BIP341, BIP342.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};

use bitcoin::hashes::Hash;
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::{EcdsaSighashType, Network, ScriptBuf, TapLeafHash, TapSighashType, Transaction, TxOut};
use tss_wallet::sign::any_key::{AnyKeyItem, SignMethod};

use crate::validate::prevouts::Prevout;
use crate::validate::scripts::{Lock, Place, Signing, SingleKey};
use crate::wire::refusal::Refusal;
use crate::wire::script_input::ScriptInput;

/// Maximum bytes hashed for the legacy signatures of one transaction. The largest standard transaction has 100,000
/// bytes and up to 680 inputs.
pub const MAX_HASHED_BYTES: usize = 200_000_000;

const ANYONECANPAY: u8 = 0x80;
const SINGLE: u8 = 3;

/// What the quorum signs for each request, in the same order. Keys that sign in the same script share one hash.
pub(super) fn items(
    tx: &Transaction,
    prevouts: &[Prevout],
    signings: &[Signing<'_>],
) -> Result<Vec<AnyKeyItem>, Refusal> {
    limit_legacy_hashing(tx, signings)?;

    let coins = prevouts.iter().zip(0..).map(|(prevout, number)| prevout.output.as_ref().ok_or(number)).collect();
    let mut hasher = Hasher { cache: SighashCache::new(tx), coins };
    let mut hashes = HashMap::new();

    let item = |signing: &Signing<'_>| {
        let ScriptInput { input, key, path, sighash } = signing.request;
        let message = match hashes.entry((input, path, sighash)) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(vacant) => *vacant.insert(hasher.hash(signing)?),
        };
        Ok(AnyKeyItem { key, method: signing.method, message })
    };
    signings.iter().map(item).collect()
}

/// Bounds the hashing work before any is done: each legacy sighash covers the whole transaction.
fn limit_legacy_hashing(tx: &Transaction, signings: &[Signing<'_>]) -> Result<(), Refusal> {
    let legacy = signings.iter().filter(|signing| signing.is_legacy());
    let hashes: HashSet<(u32, u8)> = legacy.map(|signing| (signing.request.input, signing.request.sighash)).collect();
    if tx.base_size().saturating_mul(hashes.len()) > MAX_HASHED_BYTES {
        return Err(Refusal::Malformed(format!("more than {MAX_HASHED_BYTES} bytes to hash for its signatures")));
    }
    Ok(())
}

struct Hasher<'a> {
    cache: SighashCache<&'a Transaction>,
    /// Every spent output, or else the first input whose output is unknown.
    coins: Result<Vec<&'a TxOut>, u32>,
}

impl Hasher<'_> {
    fn hash(&mut self, signing: &Signing<'_>) -> Result<[u8; 32], Refusal> {
        let ScriptInput { input, sighash, .. } = signing.request;
        // Without a matching output, a legacy SIGHASH_SINGLE signs the constant 1, which is valid for any transaction.
        if sighash & !ANYONECANPAY == SINGLE && input as usize >= self.cache.transaction().output.len() {
            return Err(Refusal::SighashType(input));
        }

        let index = input as usize;
        let TxOut { value, script_pubkey: coin } = signing.coin;
        let kind = EcdsaSighashType::from_standard(u32::from(sighash)).map_err(|_| Refusal::SighashType(input));
        let cache = &mut self.cache;
        let hash = match signing.lock {
            Lock::SingleKey(SingleKey::TaprootKey) => self.taproot(signing, None)?,
            Lock::Script { place: Place::Leaf(leaf), .. } => self.taproot(signing, Some(leaf))?,
            Lock::SingleKey(SingleKey::Pk | SingleKey::Pkh(_)) | Lock::Script { place: Place::Bare, .. } => {
                cache.legacy_signature_hash(index, coin, kind?.to_u32()).ok().map(Hash::to_byte_array)
            }
            Lock::Script { place: Place::Sh(script), .. } => {
                cache.legacy_signature_hash(index, script, kind?.to_u32()).ok().map(Hash::to_byte_array)
            }
            Lock::SingleKey(SingleKey::Wpkh(key) | SingleKey::ShWpkh(key)) => {
                let program = ScriptBuf::new_p2wpkh(&key.wpubkey_hash());
                cache.p2wpkh_signature_hash(index, &program, *value, kind?).ok().map(Hash::to_byte_array)
            }
            Lock::Script { place: Place::Wsh(script, _), .. } => {
                cache.p2wsh_signature_hash(index, script, *value, kind?).ok().map(Hash::to_byte_array)
            }
        };
        hash.ok_or(Refusal::SighashType(input))
    }

    /// `None` for a sighash type that taproot does not have.
    fn taproot(&mut self, signing: &Signing<'_>, leaf: Option<TapLeafHash>) -> Result<Option<[u8; 32]>, Refusal> {
        let index = signing.request.input as usize;
        let sighash = signing.request.sighash;
        let Ok(kind) = TapSighashType::from_consensus_u8(sighash) else { return Ok(None) };
        let coins = if sighash & ANYONECANPAY == 0 {
            Prevouts::All(self.coins.as_ref().map_err(|unknown| Refusal::UnknownPrevout(*unknown))?)
        } else {
            Prevouts::One(index, signing.coin)
        };

        let hash = match leaf {
            Some(leaf) => self.cache.taproot_script_spend_signature_hash(index, &coins, leaf, kind),
            None => self.cache.taproot_key_spend_signature_hash(index, &coins, kind),
        };
        Ok(hash.ok().map(Hash::to_byte_array))
    }
}

/// Finds an input whose amount the request could misstate: the coin is unknown locally, no parent transaction in the
/// request proves it, and not every requested signature commits to its amount. A BIP341 signature commits to all input
/// amounts, a BIP143 signature to its own, and a legacy signature to none. On regtest the request is trusted, as
/// bitcoind users expect.
pub(super) fn unproven(network: Network, prevouts: &[Prevout], signings: &[Signing<'_>]) -> Option<u32> {
    let covers_all =
        |signing: &Signing<'_>| signing.method != SignMethod::Ecdsa && signing.request.sighash & ANYONECANPAY == 0;
    if network == Network::Regtest || signings.iter().all(covers_all) {
        return None;
    }

    // With signatures for two or more inputs, one of them does not commit to this coin's amount.
    let is_covered = |input| signings.iter().all(|signing| signing.request.input == input && !signing.is_legacy());
    let mut numbered = prevouts.iter().zip(0_u32..);
    numbered.find(|(prevout, number)| !prevout.is_certain && !is_covered(*number)).map(|(_, number)| number)
}
