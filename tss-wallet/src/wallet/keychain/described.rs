//! Imported descriptors that a [`ScriptEngine`] reads, and the imported keys that sign for them.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bitcoin::bip32::KeySource;
use bitcoin::secp256k1::{Parity, PublicKey, XOnlyPublicKey};
use bitcoin::{Script, ScriptBuf};
use serde::{Deserialize, Serialize};

use super::imported::{ImportError, Imported, ImportedScript, ScriptId, Spending, StoredDescriptor, kind_of_script};
use super::{AddressType, Keychains, script_of};
use crate::keys::{ChildStep, ImportedKeyRef, KeyRef};
use crate::wallet::descriptors::key_descriptor;
use crate::wallet::engine::{HdKey, PublicDescriptor, ScriptEngine, Solution, Solver};

/// A key of a descriptor that was dealt to the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DealtKey {
    pub key: PublicKey,
    /// Set for the parent of a wildcard.
    pub chain_code: Option<[u8; 32]>,
}

impl DealtKey {
    /// The key that signs at an index of the descriptor.
    pub fn at(&self, index: u32) -> ImportedKeyRef {
        ImportedKeyRef { dealt: self.key, child: self.chain_code.map(|chain_code| ChildStep { chain_code, index }) }
    }
}

/// The public remains of a descriptor's private keys. Empty for a descriptor that was imported without any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescriptorKeys {
    pub dealt: Vec<DealtKey>,
    /// The extended keys as they were given, before normalization.
    pub hd_keys: Vec<HdKey>,
    /// See [`PublicDescriptor::cache`].
    pub cache: Vec<u8>,
    /// The index after the last one in `cache`.
    pub cache_end: Option<u32>,
    /// One signature by a dealt key spends each script.
    pub signs_alone: bool,
}

impl DescriptorKeys {
    /// Whether these keys add nothing to `other`.
    pub fn is_within(&self, other: &Self) -> bool {
        self.cache_end <= other.cache_end && self.dealt.iter().all(|key| other.dealt.binary_search(key).is_ok())
    }

    /// Adds the keys of another import of the same descriptor.
    pub(crate) fn merge(&mut self, other: Self) {
        self.dealt.extend(other.dealt);
        self.dealt.sort_unstable();
        self.dealt.dedup();
        if self.hd_keys.is_empty() {
            self.hd_keys = other.hd_keys;
        } else {
            let is_private = |key: &HdKey| other.hd_keys.iter().any(|new| new.has_private && new.xpub == key.xpub);
            self.hd_keys.iter_mut().for_each(|key| key.has_private |= is_private(key));
        }
        if other.cache_end >= self.cache_end {
            (self.cache, self.cache_end) = (other.cache, other.cache_end);
        }
        self.signs_alone |= other.signs_alone;
    }
}

/// One descriptor as the engine reads it.
#[derive(Debug, Clone)]
pub(super) struct Described {
    engine: Arc<dyn ScriptEngine>,
    descriptor: Arc<PublicDescriptor>,
    pub output_type: Option<AddressType>,
    pub has_scripts: bool,
    pub keys: DescriptorKeys,
    /// By script length, which tells the forms of `combo()` apart. It is the same at every index.
    spending: Arc<Mutex<BTreeMap<usize, Option<Spending>>>>,
}

impl Described {
    pub fn new(
        engine: &Arc<dyn ScriptEngine>,
        stored: &StoredDescriptor,
        mut keys: DescriptorKeys,
    ) -> Result<Self, ImportError> {
        let facts = engine.inspect(&stored.desc).map_err(|error| ImportError::Unsupported(error.message))?;
        let facts = facts.into_iter().next().ok_or_else(|| ImportError::Unsupported(stored.desc.clone()))?;
        if keys.hd_keys.is_empty() {
            keys.hd_keys = facts.hd_keys;
        }
        Ok(Self {
            engine: Arc::clone(engine),
            descriptor: Arc::new(PublicDescriptor { text: stored.desc.clone(), cache: keys.cache.clone() }),
            output_type: facts.output_type,
            has_scripts: facts.has_scripts,
            keys,
            spending: Arc::default(),
        })
    }

    pub fn scripts(&self, range: Range<u32>) -> Vec<Vec<ScriptBuf>> {
        // The engine has parsed this text before.
        self.engine.scripts(&self.descriptor, range).unwrap_or_default()
    }

    fn spending(&self, index: u32, script: &Script, low_r: bool) -> Option<Spending> {
        let mut known = self.spending.lock().unwrap_or_else(PoisonError::into_inner);
        *known.entry(script.len()).or_insert_with(|| {
            let solver = Solver::of(Arc::clone(&self.descriptor), index);
            spending_of(&self.engine.solve(&solver, script, low_r).ok()?, script)
        })
    }
}

/// What spending a solved script takes.
pub(crate) fn spending_of(solution: &Solution, script: &Script) -> Option<Spending> {
    let by_form = kind_of_script(script).filter(|_| solution.segwit);
    let address_type = by_form.unwrap_or(AddressType::Legacy);
    Some(Spending { weight: solution.input_weight?, segwit: solution.segwit, address_type })
}

/// The state that a wallet with an engine adds to its keychains.
#[derive(Debug, Clone, Default)]
pub(super) struct EngineIndex {
    pub engine: Option<Arc<dyn ScriptEngine>>,
    /// The wallet's own ECDSA signatures have a low R.
    pub low_r: bool,
    /// The imported keys of all watched indexes.
    signers: HashMap<PublicKey, ImportedKeyRef>,
    /// The further owners of scripts that several descriptors share.
    pub shared: HashMap<ScriptBuf, Vec<ScriptId>>,
}

impl EngineIndex {
    /// Indexes the keys that sign for a range of a descriptor.
    pub fn add_signers(&mut self, keys: &DescriptorKeys, range: Range<u32>, is_first: bool) {
        for dealt in &keys.dealt {
            let indexes = if dealt.chain_code.is_some() { range.clone() } else { 0..u32::from(is_first) };
            let keys = indexes.map(|index| dealt.at(index));
            self.signers.extend(keys.filter_map(|key| Some((key.public_key()?, key))));
        }
    }
}

impl Imported {
    /// `None` in a wallet without an engine.
    pub fn keys(&self) -> Option<&DescriptorKeys> {
        self.described.as_ref().map(|described| &described.keys)
    }

    /// Its range cannot grow beyond the keys that were dealt.
    pub fn has_hardened_wildcard(&self) -> bool {
        self.keys().is_some_and(|keys| keys.cache_end.is_some())
    }

    /// False for `unused()`.
    pub fn has_scripts(&self) -> bool {
        self.described.as_ref().is_none_or(|described| described.has_scripts)
    }
}

impl Keychains {
    pub fn engine(&self) -> Option<&Arc<dyn ScriptEngine>> {
        self.index.engine.as_ref()
    }

    pub(crate) fn use_engine(&mut self, engine: Option<Arc<dyn ScriptEngine>>, low_r: bool) {
        (self.index.engine, self.index.low_r) = (engine, low_r);
    }

    /// Every key and descriptor that a script belongs to.
    pub fn script_ids(&self, script: &Script) -> Vec<ScriptId> {
        let further = self.index.shared.get(script).into_iter().flatten().copied();
        self.script_id(script).into_iter().chain(further).collect()
    }

    /// The imported descriptors that a script belongs to, each with the script's index.
    pub fn importers(&self, script: &Script) -> Vec<(&Imported, u32)> {
        let importer = |id| match id {
            ScriptId::Imported { descriptor, index } => {
                Some((self.imported.get(usize::try_from(descriptor).ok()?)?, index))
            }
            ScriptId::Key(_) => None,
        };
        self.script_ids(script).into_iter().filter_map(importer).collect()
    }

    /// All that the wallet knows about spending a script. Empty for a script of others.
    pub fn solver(&self, script: &Script) -> Solver {
        let generated =
            self.info_of(script).map(|key| PublicDescriptor { text: key_descriptor(&key), cache: Vec::new() });
        let imported = self.importers(script).into_iter();
        let imported =
            imported.filter_map(|(owner, index)| Some((owner.described.as_ref()?.descriptor.clone(), index)));
        let descriptors = generated.map(|descriptor| (Arc::new(descriptor), 0)).into_iter().chain(imported).collect();
        Solver { descriptors, ..Solver::default() }
    }

    pub(super) fn described_spending(&self, script: &Script) -> Option<Spending> {
        let spending =
            |(owner, index): (&Imported, u32)| owner.described.as_ref()?.spending(index, script, self.index.low_r);
        self.importers(script).into_iter().find_map(spending)
    }

    /// Adds what the engine infers about a script.
    pub(super) fn describe(&self, script: &Script, known: ImportedScript) -> ImportedScript {
        let solution = self.engine().and_then(|engine| engine.solve(&self.solver(script), script, false).ok());
        let Solution { descriptor: desc, origin, redeem_script, witness_script, key, .. } =
            solution.unwrap_or_default();
        ImportedScript { desc, key, origin, redeem_script, witness_script, ..known }
    }

    /// The wallet's key for a public key of 32, 33 or 65 bytes. An origin finds generated keys beyond those watched.
    pub fn signing_key(&self, encoded: &[u8], origin: Option<&KeySource>) -> Option<KeyRef> {
        let candidates = match XOnlyPublicKey::from_slice(encoded) {
            Ok(key) => vec![key.public_key(Parity::Even), key.public_key(Parity::Odd)],
            Err(_) => vec![PublicKey::from_slice(encoded).ok()?],
        };
        if let Some(key) = candidates.iter().find_map(|key| self.index.signers.get(key)) {
            return Some(KeyRef::Imported(*key));
        }
        let by_origin = |key| origin.and_then(|(fingerprint, path)| self.key_by_origin(*fingerprint, path, key));
        let by_script = |key: &PublicKey| {
            let taproot =
                || self.info_of(&script_of(AddressType::Bech32m, *key)).filter(|info| info.public_key == *key);
            self.key_by_public(key).or_else(taproot)
        };
        let found = candidates.iter().find_map(by_origin).or_else(|| candidates.iter().find_map(by_script));
        found.map(|info| KeyRef::Generated(info.id))
    }
}
