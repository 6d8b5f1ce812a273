//! Which imported keys a ceremony deals: those that the wallet holds, and those that one dealer adds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use secp256k1::PublicKey;
use thiserror::Error;

use super::params::RedealParams;
use crate::ids::{MemberId, tagged_hash};
use crate::keys::{ImportRecord, ImportedKeys};

/// The limit on a wallet's imported keys times its members. A dealer broadcasts one point for each.
pub const MAX_IMPORTED_SHARES: usize = 60_000;
/// The limit on the number of a wallet's import records.
pub const MAX_IMPORT_RECORDS: usize = 30_000;
/// The limit on their total size.
pub const MAX_IMPORT_RECORD_BYTES: usize = 2 << 20;

/// A request to import keys and records, without its secrets. It may name some that the wallet already holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyImport {
    /// The member that knows the private keys.
    pub importer: MemberId,
    pub keys: BTreeSet<PublicKey>,
    pub records: Vec<ImportRecord>,
}

impl KeyImport {
    /// Identifies the keys and records, whoever imports them and in whichever epoch.
    #[must_use]
    pub fn id(&self) -> [u8; 32] {
        let keys: Vec<u8> = self.keys.iter().flat_map(PublicKey::serialize).collect();
        let records = self.records.iter().map(|record| record.0.as_slice());
        tagged_hash("keyless/import/v1", &[keys.as_slice()].into_iter().chain(records).collect::<Vec<_>>())
    }

    /// The part of the request that a wallet lacks. `None` if it lacks nothing.
    #[must_use]
    pub fn missing_from(&self, held: &ImportedKeys) -> Option<Self> {
        let keys: BTreeSet<PublicKey> = self.keys.iter().filter(|key| !held.contains(key)).copied().collect();
        let mut known: BTreeSet<&[u8]> = held.records().iter().map(|record| record.0.as_slice()).collect();
        let records: Vec<_> = self.records.iter().filter(|record| known.insert(&record.0)).cloned().collect();
        (!keys.is_empty() || !records.is_empty()).then_some(Self { importer: self.importer, keys, records })
    }
}

/// Why a ceremony cannot deal these imported keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ImportRefusal {
    #[error(
        "the wallet would hold {keys} imported keys, and a quorum of {members} members holds at most {}. Use another \
         wallet, fewer keys or fewer members",
        MAX_IMPORTED_SHARES / .members
    )]
    TooManyKeys { keys: usize, members: usize },
    #[error(
        "the wallet would hold {count} descriptors of imported keys with {bytes} bytes, and holds at most \
         {MAX_IMPORT_RECORDS} with {MAX_IMPORT_RECORD_BYTES} bytes. Use another wallet"
    )]
    TooManyRecords { count: usize, bytes: usize },
    #[error("the imported keys are not those that the epoch's certificate covers")]
    NotCertified,
    #[error("the member that imports keys must hold a share and take part")]
    ImporterDoesNotDeal,
}

/// The imported keys of one ceremony. All participants must agree on them, as on the [`RedealParams`].
#[derive(Debug, Clone, Default)]
pub struct RedealImports {
    pub(super) held: Arc<ImportedKeys>,
    /// Only what `held` lacks.
    pub(super) added: Option<KeyImport>,
}

impl RedealImports {
    /// `held` is what the wallet holds in the present epoch.
    ///
    /// # Errors
    /// Names the rule or the limit that is broken.
    pub fn new(
        params: &RedealParams,
        held: Arc<ImportedKeys>,
        import: Option<&KeyImport>,
    ) -> Result<Self, ImportRefusal> {
        if !held.is_empty() && held.transcript() != params.old.transcript {
            return Err(ImportRefusal::NotCertified);
        }
        if import.is_some_and(|import| !params.dealers.contains(&import.importer)) {
            return Err(ImportRefusal::ImporterDoesNotDeal);
        }
        let imports = Self { added: import.and_then(|import| import.missing_from(&held)), held };
        let (keys, members) = (imports.key_count(), usize::from(params.roster.count()));
        if keys * members > MAX_IMPORTED_SHARES {
            return Err(ImportRefusal::TooManyKeys { keys, members });
        }
        let (count, bytes) = (imports.records().count(), imports.records().map(|record| record.0.len()).sum());
        if count > MAX_IMPORT_RECORDS || bytes > MAX_IMPORT_RECORD_BYTES {
            return Err(ImportRefusal::TooManyRecords { count, bytes });
        }
        Ok(imports)
    }

    /// The number of imported keys in the next epoch.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.held.keys().len() + self.added.as_ref().map_or(0, |added| added.keys.len())
    }

    /// The keys and records that the ceremony adds to the wallet.
    #[must_use]
    pub fn added(&self) -> Option<&KeyImport> {
        self.added.as_ref()
    }

    /// Whether the next epoch has neither imported keys nor records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.held.is_empty() && self.added.is_none()
    }

    fn records(&self) -> impl Iterator<Item = &ImportRecord> {
        self.held.records().iter().chain(self.added.iter().flat_map(|added| &added.records))
    }

    /// The new keys that a dealer deals: none, unless it is the importer.
    pub(super) fn added_by(&self, dealer: &MemberId) -> impl Iterator<Item = &PublicKey> {
        self.added.iter().filter(move |added| added.importer == *dealer).flat_map(|added| &added.keys)
    }

    /// The keys that a dealer deals, in the order in which its messages list them.
    pub(super) fn dealt_by(&self, dealer: &MemberId) -> impl Iterator<Item = &PublicKey> {
        self.held.keys().chain(self.added_by(dealer))
    }

    /// Extends the hash of a ceremony's parameters. A ceremony without imported keys keeps it.
    pub(super) fn bind(&self, params_hash: [u8; 32]) -> [u8; 32] {
        if self.is_empty() {
            return params_hash;
        }
        let added = self.added.as_ref().map(|added| [added.importer.0, added.id()].concat()).unwrap_or_default();
        tagged_hash("keyless/redeal/imports/v1", &[&params_hash, &self.held.transcript(), &added])
    }

    /// The imported keys of the next epoch, from their new public shares and the hash of the ceremony's broadcasts.
    pub(super) fn next(&self, shares: BTreeMap<PublicKey, Vec<PublicKey>>, broadcasts: [u8; 32]) -> ImportedKeys {
        if self.is_empty() {
            return ImportedKeys::default();
        }
        ImportedKeys::new(shares, self.records().cloned().collect()).of_ceremony(broadcasts)
    }
}
