//! Descriptors with imported keys: their stored records, and their text with the private keys put back.

use std::collections::{BTreeMap, BTreeSet};

use bitcoin::bip32::{DerivationPath, Xpriv, Xpub};
use bitcoin::secp256k1::{Parity, PublicKey, Secp256k1, SecretKey, XOnlyPublicKey};
use bitcoin::{Network, PrivateKey};
use serde::Deserialize;

use crate::epoch::Epoch;
use crate::ledger::{Extent, Ledger};

/// What separates the key expressions of a descriptor from the rest.
const SEPARATORS: [char; 5] = ['(', ')', ',', '{', '}'];
/// The length of a BIP32 key without its version.
const CACHED_KEY_BYTES: usize = 74;

#[derive(Debug, thiserror::Error)]
#[error(
    "the record of an imported descriptor cannot be read. Use the keyless-recover of the release that wrote the backup"
)]
pub struct UnreadableRecord;

/// A descriptor without its checksum.
#[derive(Debug, PartialEq, Eq)]
pub struct Import {
    pub descriptor: String,
    pub extent: Extent,
    pub is_internal: bool,
}

/// The start of a record.
#[derive(Deserialize)]
struct Record<'a> {
    version: u8,
    descriptor: &'a str,
    range: Option<(u32, u32)>,
    timestamp: u64,
    is_internal: bool,
    _is_dormant: bool,
    dealt: Vec<(PublicKey, Option<[u8; 32]>)>,
    _hd_keys: Vec<(&'a str, bool)>,
    /// The children of hardened wildcards, which cannot be derived from the descriptor.
    cache: &'a [u8],
}

/// The children of each hardened wildcard, by its position among the descriptor's keys and by index.
fn hardened_children(mut cache: &[u8]) -> Option<BTreeMap<u32, BTreeMap<u32, PublicKey>>> {
    let mut children: BTreeMap<u32, BTreeMap<u32, PublicKey>> = BTreeMap::new();
    while let Some((position, rest)) = cache.split_first_chunk() {
        let (is_child, rest) = rest.split_first()?;
        let (index, rest) = rest.split_at_checked(if *is_child == 1 { 4 } else { 0 })?;
        let (xpub, rest) = rest.split_at_checked(CACHED_KEY_BYTES)?;
        if let Ok(index) = index.try_into() {
            let key = PublicKey::from_slice(&xpub[CACHED_KEY_BYTES - 33..]).ok()?;
            children.entry(u32::from_le_bytes(*position)).or_default().insert(u32::from_le_bytes(index), key);
        }
        cache = rest;
    }
    Some(children)
}

/// Replaces each part between two separators for which `replacement` gives a text.
fn replace_keys(descriptor: &str, mut replacement: impl FnMut(&str) -> Option<String>) -> String {
    let replace = |piece: &str| {
        let expression = piece.trim_end_matches(SEPARATORS);
        replacement(expression).map_or_else(|| piece.to_owned(), |text| text + &piece[expression.len()..])
    };
    descriptor.split_inclusive(SEPARATORS).map(replace).collect()
}

/// A key expression, split into its origin without the brackets, its key, and the steps after that.
fn split_expression(expression: &str) -> (Option<&str>, &str, &str) {
    let with_origin = expression.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let (origin, rest) = with_origin.map_or((None, expression), |(origin, rest)| (Some(origin), rest));
    let (key, steps) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (origin, key, steps)
}

impl Record<'_> {
    /// One descriptor, or one for each index if there is a hardened wildcard.
    fn imports(&self, ledger: &Ledger) -> Option<Vec<Import>> {
        let descriptor = self.descriptor.split('#').next()?;
        // A record is written when keys are dealt. Only the ledger knows of later imports, and of the range's growth.
        let mut extent = Extent { timestamp: self.timestamp, range: self.range };
        if let Some(latest) = ledger.descriptors.get(descriptor) {
            extent.include(*latest);
        }
        let import = |descriptor, range| Import {
            descriptor,
            extent: Extent { range, ..extent },
            is_internal: self.is_internal,
        };
        let children = hardened_children(self.cache)?;
        let Some(first) = children.values().next() else {
            return Some(vec![import(descriptor.to_owned(), extent.range)]);
        };
        let at = |index: &u32| {
            let mut wildcards = children.values();
            replace_keys(descriptor, |expression| match expression.strip_suffix('*') {
                Some(parent) => Some(format!("{parent}{index}")),
                None if expression.contains('*') => Some(wildcards.next()?.get(index)?.to_string()),
                None => None,
            })
        };
        Some(first.keys().map(|index| import(at(index), None)).collect())
    }
}

fn records(epoch: &Epoch) -> impl Iterator<Item = Result<Record<'_>, UnreadableRecord>> {
    epoch.imported.records.iter().map(|bytes| {
        postcard::from_bytes::<Record<'_>>(bytes).ok().filter(|record| record.version == 0).ok_or(UnreadableRecord)
    })
}

/// The descriptors of all records. One that was imported several times has its widest range and earliest time.
pub fn public_descriptors(epoch: &Epoch) -> Result<Vec<Import>, UnreadableRecord> {
    let mut all: BTreeMap<String, Import> = BTreeMap::new();
    for record in records(epoch) {
        let record = record?;
        // The root of `unused()` is not dealt. Its accounts have records of their own.
        for mut import in
            record.imports(&epoch.ledger).ok_or(UnreadableRecord)?.into_iter().filter(|_| !record.dealt.is_empty())
        {
            if let Some(known) = all.get(&import.descriptor) {
                import.extent.include(known.extent);
            }
            all.insert(import.descriptor.clone(), import);
        }
    }
    Ok(all.into_values().collect())
}

pub fn xpriv(xpub: &Xpub, private_key: SecretKey) -> Xpriv {
    let Xpub { network, depth, parent_fingerprint, child_number, chain_code, .. } = *xpub;
    Xpriv { network, depth, parent_fingerprint, child_number, private_key, chain_code }
}

/// The private form of a key expression, and the key that it uses. `None` if it is no key, or another party's.
fn private_expression(
    expression: &str,
    secrets: &BTreeMap<PublicKey, SecretKey>,
    network: Network,
) -> Option<(PublicKey, String)> {
    let (origin, key, steps) = split_expression(expression);
    if let Ok(xpub) = key.parse::<Xpub>() {
        // The dealt key is the wildcard's parent, so the steps before it move into the origin.
        let (steps, wildcard) = steps.strip_suffix("/*").map_or((steps, ""), |steps| (steps, "/*"));
        let path: DerivationPath = format!("m{steps}").parse().ok()?;
        let dealt = xpub.derive_pub(&Secp256k1::verification_only(), &path).ok()?;
        let origin = origin.map_or_else(|| xpub.fingerprint().to_string(), str::to_owned);
        let private = xpriv(&dealt, *secrets.get(&dealt.public_key)?);
        return Some((dealt.public_key, format!("[{origin}{steps}]{private}{wildcard}")));
    }
    let (candidates, compressed) = match key.parse::<XOnlyPublicKey>() {
        Ok(key) => (vec![key.public_key(Parity::Even), key.public_key(Parity::Odd)], true),
        Err(_) => key.parse::<bitcoin::PublicKey>().ok().map(|key| (vec![key.inner], key.compressed))?,
    };
    let (key, secret) = candidates.iter().find_map(|key| secrets.get_key_value(key))?;
    let wif = PrivateKey { compressed, network: network.into(), inner: *secret };
    Some((*key, format!("{}{wif}", origin.map(|origin| format!("[{origin}]")).unwrap_or_default())))
}

/// Every descriptor with its private keys. A key that fits no descriptor is not lost: it gets a `combo()`.
pub fn private_descriptors(
    epoch: &Epoch,
    secrets: &BTreeMap<PublicKey, SecretKey>,
) -> Result<Vec<Import>, UnreadableRecord> {
    let (mut imports, mut placed, network) = (public_descriptors(epoch)?, BTreeSet::new(), epoch.network);
    for import in &mut imports {
        import.descriptor = replace_keys(&import.descriptor, |expression| {
            let (key, private) = private_expression(expression, secrets, network)?;
            placed.insert(key);
            Some(private)
        });
    }
    imports.extend(secrets.iter().filter(|(key, _)| !placed.contains(*key)).map(|(_, secret)| Import {
        descriptor: format!("combo({})", PrivateKey::new(*secret, network)),
        extent: Extent { timestamp: 0, range: None },
        is_internal: false,
    }));
    Ok(imports)
}
