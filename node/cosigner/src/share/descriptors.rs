//! The descriptors that a policy registers: which are acceptable, and which scripts are theirs.
//!
//! Whole scripts are compared, since key origins are only hints. Nobody leases these addresses, so only a fixed range counts: a
//! coordinator could otherwise hide change at an index that no wallet looks at.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bitcoin::{Script, ScriptBuf};
use parking_lot::Mutex;
use tss_wallet::wallet::engine::{DescriptorFacts, EngineError, PublicDescriptor, ScriptEngine};
use tss_wallet::wallet::keychain::{AccountXpub, AddressType, Keychains};

/// The indexes of each branch that count: as many as Core watches after an import.
const RANGE: u32 = 1_000;
/// The most descriptors of one policy.
pub const MAX_DESCRIPTORS: usize = 16;

/// Why a descriptor cannot be registered. No message repeats it, because it may hold a private key.
#[derive(Debug, thiserror::Error)]
pub enum DescriptorError {
    #[error("Core cannot read it ({0}). Check it with getdescriptorinfo, which also gives its checksum")]
    Unreadable(String),
    #[error("it has a private key. Use its public form, and treat that key as exposed")]
    PrivateKey,
    #[error("it needs a receiving and a change branch of addresses. End each extended key with /<0;1>/*")]
    Branches,
    #[error("it has a hardened step after a public key, which only that key's owner can derive")]
    Hardened,
    #[error(
        "it contains no key of this wallet. Copy one from listdescriptors with its origin, and end it with /<0;1>/*"
    )]
    NoOwnKey,
}

impl From<EngineError> for DescriptorError {
    fn from(error: EngineError) -> Self {
        let has_secret = ["xprv", "tprv"].iter().any(|prefix| error.message.contains(prefix));
        if has_secret { Self::PrivateKey } else { Self::Unreadable(error.message) }
    }
}

/// The receiving branch and the change branch.
fn branches(engine: &dyn ScriptEngine, text: &str) -> Result<[DescriptorFacts; 2], DescriptorError> {
    let found = engine.inspect(text)?;
    if found.iter().any(|branch| branch.has_private_keys) {
        return Err(DescriptorError::PrivateKey);
    }
    if found.iter().any(|branch| !branch.expands) {
        return Err(DescriptorError::Hardened);
    }
    let are_ranged = found.iter().all(|branch| branch.ranged && branch.single_type);
    found.try_into().ok().filter(|_| are_ranged).ok_or(DescriptorError::Branches)
}

/// Checks that a wallet with these keys can register a descriptor.
pub fn check(engine: &dyn ScriptEngine, keys: &Keychains, text: &str) -> Result<(), DescriptorError> {
    let branches = branches(engine, text)?;
    // The wallet finds its key in a PSBT by this origin and these branches, and could not sign for any other.
    let is_in_both = |AccountXpub { fingerprint, path, xpub, .. }: &AccountXpub| {
        let key = |number| format!("[{fingerprint}/{path}]{xpub}/{number}/*");
        (0..).zip(&branches).all(|(number, branch): (u8, _)| branch.normalized.contains(&key(number)))
    };
    let has_own_key = AddressType::ALL.into_iter().filter_map(|kind| keys.account(kind)).any(is_in_both);
    if has_own_key { Ok(()) } else { Err(DescriptorError::NoOwnKey) }
}

/// The scripts of one registered descriptor.
pub struct Registered {
    pub text: String,
    /// Whether each is of the change branch.
    scripts: HashMap<ScriptBuf, bool>,
}

impl Registered {
    fn derive(engine: &dyn ScriptEngine, text: &str) -> Result<Self, DescriptorError> {
        let mut scripts = HashMap::new();
        for (branch, is_change) in branches(engine, text)?.into_iter().zip([false, true]) {
            let derived = engine.scripts(&PublicDescriptor { text: branch.normalized, cache: Vec::new() }, 0..RANGE)?;
            scripts.extend(derived.into_iter().flatten().map(|script| (script, is_change)));
        }
        Ok(Self { text: text.to_owned(), scripts })
    }

    pub fn contains(&self, script: &Script) -> bool {
        self.scripts.contains_key(script)
    }

    pub fn is_change(&self, script: &Script) -> bool {
        self.scripts.get(script) == Some(&true)
    }
}

/// The derived scripts of the descriptors in force. `None` stands for one that cannot be derived, whose change counts as a payment.
#[derive(Default)]
pub(crate) struct DescriptorCache(Mutex<BTreeMap<String, Option<Arc<Registered>>>>);

impl DescriptorCache {
    /// Whether some descriptor is neither derived nor being derived.
    pub fn lacks(&self, texts: &[String]) -> bool {
        self.0.try_lock().is_some_and(|cache| texts.iter().any(|text| !cache.contains_key(text)))
    }

    /// Derives those that it lacks, which takes a fraction of a second each.
    pub fn of(&self, engine: &dyn ScriptEngine, texts: &[String]) -> Vec<Arc<Registered>> {
        let derive = |text: &str| {
            let derived = Registered::derive(engine, text);
            derived.inspect_err(|error| tracing::warn!(%error, "a registered descriptor is ignored")).ok().map(Arc::new)
        };
        let mut cache = self.0.lock();
        cache.retain(|text, _| texts.contains(text));
        texts.iter().filter_map(|text| cache.entry(text.clone()).or_insert_with(|| derive(text)).clone()).collect()
    }
}
