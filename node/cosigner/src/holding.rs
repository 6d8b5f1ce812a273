//! This member's share state for one wallet: the share and the commitments made with it.
//!
//! Owns the share in memory, the wallet's completion marker and description, the address leases granted, the payments
//! signed under idempotency keys, operators' suspensions, this member's bans, and past rosters. A commitment is durable
//! before it is sent to anyone.

mod bans;
mod directory;
pub mod marks;
mod promises;
mod rosters;
mod sealed;
mod suspensions;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use bitcoin::{OutPoint, Txid};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tss_wallet::seal::{Protection, SealKey};
use tss_wallet::store::{Batch, StoreError, Sync};
use tss_wallet::wallet::keychain::Keychains;
use tss_wallet::{Epoch, Family, KeyShare, MemberId, PartyIndex, PublicKeys, ShareStore, WalletDb, WalletId};

use crate::coins::CoinClaims;
use crate::env::entropy;
use crate::guard::{Guard, GuardError};
use crate::hearsay::Hearsay;
use crate::holding::bans::Bans;
use crate::holding::marks::Marks;
use crate::holding::sealed::Share;
use crate::holding::suspensions::Suspensions;
use crate::names::Holds;
use crate::nonces::Nonces;
use crate::pairs::PairLocks;
use crate::refusal::Refusal;
use crate::signing::failures::Failures;
use crate::wire::Invitation;
pub use directory::{
    adopt_share, has_share, is_complete, is_ours, is_vacant, set_complete, set_forced, set_unconfirmed, store_facts,
    stored_facts, unset_complete, wallet_of,
};

const PAYMENT_PREFIX: &[u8] = b"payment/";
/// Present while a restored share awaits confirmation by other members.
const RESTORED_KEY: &[u8] = b"restored";
/// Stores the current epoch and the time at which this member first observed it.
const DEALT_KEY: &[u8] = b"dealt";

/// Why a share could not be opened or a commitment could not be stored.
#[derive(Debug, thiserror::Error)]
pub enum HoldingError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Share(#[from] tss_wallet::store::ShareStoreError),
    #[error(transparent)]
    Seal(#[from] tss_wallet::seal::SealError),
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: std::io::Error },
    #[error("the wallet in {0} is damaged: {1}. {next}", next = super::rows::RECOVERY)]
    Damaged(PathBuf, &'static str),
    #[error("the wallet in {0} is damaged: {1}. {next}", next = super::rows::RECOVERY)]
    Guard(PathBuf, GuardError),
    #[error("{0}. {next}", next = super::rows::RECOVERY)]
    Row(#[from] super::rows::UnreadableRow),
}

impl HoldingError {
    /// Whether the wallet's database is already open elsewhere.
    pub const fn is_in_use(&self) -> bool {
        matches!(self, Self::Store(StoreError::InUse(_)))
    }
}

/// This member's share state for one wallet.
pub struct Holding {
    name: String,
    dir: PathBuf,
    facts: Invitation,
    public: Arc<PublicKeys>,
    me: PartyIndex,
    seal_key: PathBuf,
    share: Mutex<Share>,
    keys: Keychains,
    db: Arc<WalletDb>,
    store: ShareStore,
    marks: Arc<Mutex<Marks>>,
    /// Serializes all changes to the idempotency records.
    payments: Arc<Mutex<()>>,
    names: Arc<Mutex<Holds>>,
    hearsay: Arc<Mutex<Hearsay>>,
    /// Nonces of the current epoch only.
    nonces: Nonces,
    failures: Failures,
    coins: Arc<Mutex<CoinClaims>>,
    suspensions: Arc<Mutex<Suspensions>>,
    guard: Arc<Guard>,
    /// The highest epoch that another member claims to be in. Used only to explain failures, never for decisions.
    claimed: AtomicU32,
    /// Whether the quorum has moved to an epoch without this member.
    out: AtomicBool,
    unconfirmed: AtomicBool,
    /// How many refreshes missed by the locked share have been reported to the operator.
    told_missed: AtomicU64,
    /// The latest quorum epoch that has been logged as ahead of this share.
    told_later: AtomicU32,
    /// The later epoch that enough other members show the quorum to be in, or 0 if none.
    shown_later: AtomicU32,
    bans: Arc<Mutex<Bans>>,
    pairs: Arc<PairLocks>,
}

#[derive(Serialize, Deserialize)]
struct Payment {
    txid: Txid,
    /// The inputs common to every transaction signed under the idempotency key.
    inputs: Vec<OutPoint>,
}

pub(super) fn nonce() -> [u8; 24] {
    entropy::bytes()
}

impl Holding {
    /// Opens the share in a directory whose database is open.
    pub fn open(
        name: &str,
        dir: &Path,
        db: Arc<WalletDb>,
        seal_key: &Path,
        me: MemberId,
    ) -> Result<Self, HoldingError> {
        let damaged = |what| HoldingError::Damaged(dir.to_owned(), what);
        let (_, facts) = stored_facts(&db)?.ok_or_else(|| damaged("it has no description"))?;
        let store = ShareStore::new(Arc::clone(&db), me);
        let encrypted = matches!(store.protection()?, Protection::Passphrase(_));
        let share = if encrypted { None } else { Some(Arc::new(store.unlock(&SealKey::load(seal_key)?)?)) };
        let public = match &share {
            Some(share) => Arc::clone(share.public()),
            None => Arc::new(store.public()?.ok_or_else(|| damaged("it holds no share"))?),
        };
        let index = public.roster.index_of(&me).ok_or_else(|| damaged("its share is another member's"))?;
        let accounts = public.accounts().map_err(|_| damaged("its accounts cannot be derived"))?;
        let keys = Keychains::new(public.network, &accounts).map_err(|_| damaged("its accounts do not fit"))?;
        let marks = Marks::open(&db)?.ok_or_else(|| damaged("a lease cannot be read"))?;
        let suspensions = Suspensions::open(&db)?.ok_or_else(|| damaged("a suspension cannot be read"))?;
        let hearsay = Hearsay::open(&db)?.ok_or_else(|| damaged("names of others' payments cannot be read"))?;
        Self::note_roster(&db, &public)?;
        // Read only to refuse a share whose pending epochs are unreadable.
        promises::PendingEpochs::read(&store, dir)?;
        let bans = Bans::of(store.bans()?, store.ended_bans()?);
        let guard = Arc::new(Guard::open(Arc::clone(&db), public.network)?);
        let unconfirmed = db.get(Family::Claims, RESTORED_KEY)?.is_some();
        Ok(Self {
            name: name.to_owned(),
            dir: dir.to_owned(),
            facts,
            public,
            me: index,
            seal_key: seal_key.to_owned(),
            share: Mutex::new(Share { open: share, encrypted, key: None }),
            keys,
            db,
            store,
            marks: Arc::new(Mutex::new(marks)),
            payments: Arc::default(),
            names: Arc::default(),
            hearsay: Arc::new(Mutex::new(hearsay)),
            nonces: Nonces::default(),
            failures: Failures::default(),
            suspensions: Arc::new(Mutex::new(suspensions)),
            coins: Arc::default(),
            guard,
            claimed: AtomicU32::new(0),
            out: AtomicBool::new(false),
            unconfirmed: AtomicBool::new(unconfirmed),
            told_missed: AtomicU64::new(0),
            told_later: AtomicU32::new(0),
            shown_later: AtomicU32::new(0),
            bans: Arc::new(Mutex::new(bans)),
            pairs: Arc::default(),
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn facts(&self) -> &Invitation {
        &self.facts
    }

    pub fn db(&self) -> &Arc<WalletDb> {
        &self.db
    }

    /// This member's policy enforcer: its policy, record of signed spends and audit log.
    pub fn guard(&self) -> &Arc<Guard> {
        &self.guard
    }

    /// Nonces of one-round signatures.
    pub fn nonces(&self) -> &Nonces {
        &self.nonces
    }

    /// Signer sets that failed recently.
    pub(super) fn failures(&self) -> &Failures {
        &self.failures
    }

    /// Records that another member claims to be in `epoch`.
    pub fn heard_of_epoch(&self, epoch: Epoch) {
        self.claimed.fetch_max(epoch.0, Ordering::Relaxed);
    }

    /// The highest epoch claimed by another member, if it is later than this share's.
    pub fn later_epoch(&self) -> Option<Epoch> {
        let claimed = Epoch(self.claimed.load(Ordering::Relaxed));
        (claimed > self.epoch()).then_some(claimed)
    }

    /// Whether this share was restored from a backup and waits for others to confirm its epoch.
    pub fn is_unconfirmed(&self) -> bool {
        self.unconfirmed.load(Ordering::Relaxed)
    }

    /// Whether members that await confirmation themselves may confirm this share, because all were restored at once.
    pub fn is_forced(&self) -> bool {
        directory::is_forced(&self.db)
    }

    /// Marks a restored share as confirmed.
    pub(super) fn confirm(&self) -> Result<(), HoldingError> {
        if self.is_unconfirmed() {
            let mut batch = Batch::new();
            batch.delete(Family::Claims, RESTORED_KEY);
            self.db.write(&batch, Sync::Yes)?;
            self.unconfirmed.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Why this member refuses to take part in anything, if it does.
    pub fn own_refusal(&self, me: &MemberId) -> Option<Refusal> {
        if self.suspended().contains(me) {
            return Some(Refusal::Suspended("its own share".to_owned()));
        }
        if self.is_unconfirmed() {
            return Some(Refusal::Restored);
        }
        self.remembers().err()
    }

    /// Refuses if this member has signed more than it has a record of.
    pub(super) fn remembers(&self) -> Result<(), Refusal> {
        if self.guard.waits_for_word(self.epoch()) {
            return Err(Refusal::NeedsWord);
        }
        if self.is_fenced() { Err(Refusal::Fenced) } else { Ok(()) }
    }

    /// Whether this member was rolled back and has not received a new share since.
    pub fn is_fenced(&self) -> bool {
        self.guard.is_fenced(self.epoch())
    }

    pub(super) fn set_out(&self, out: bool) {
        self.out.store(out, Ordering::Relaxed);
    }

    /// Whether the quorum has moved to an epoch without this member.
    pub fn is_out(&self) -> bool {
        self.out.load(Ordering::Relaxed)
    }

    /// When this member entered its current epoch, in Unix seconds. Stores and returns `now` if no time is recorded
    /// yet.
    pub(super) fn dealt_at(&self, now: u64) -> Result<u64, HoldingError> {
        if let Some(row) = self.db.get(Family::Claims, DEALT_KEY)?
            && let Some((epoch, time)) = row.split_first_chunk::<4>()
            && u32::from_be_bytes(*epoch) == self.epoch().0
            && let Ok(time) = <[u8; 8]>::try_from(time)
        {
            return Ok(u64::from_be_bytes(time));
        }
        let mut batch = Batch::new();
        batch.put(Family::Claims, DEALT_KEY, [self.epoch().0.to_be_bytes().as_slice(), &now.to_be_bytes()].concat());
        self.db.write(&batch, Sync::Yes)?;
        Ok(now)
    }

    /// Returns true once for each scheduled refresh missed in this epoch. `missed` is the total so far.
    pub(super) fn tells_missed(&self, missed: u64) -> bool {
        self.told_missed.fetch_max(missed, Ordering::Relaxed) < missed
    }

    /// Returns true once for each later epoch that the quorum is seen in.
    pub(super) fn tells_later(&self, epoch: Epoch) -> bool {
        self.told_later.fetch_max(epoch.0, Ordering::Relaxed) < epoch.0
    }

    pub(super) fn set_shown_later(&self, later: Option<Epoch>) {
        self.shown_later.store(later.map_or(0, |epoch| epoch.0), Ordering::Relaxed);
    }

    /// The later epoch that the quorum is in, as shown by enough other members when they were last queried.
    pub fn shown_later(&self) -> Option<Epoch> {
        let shown = Epoch(self.shown_later.load(Ordering::Relaxed));
        (shown > self.epoch()).then_some(shown)
    }

    /// The idempotency keys of payments in progress.
    pub(super) fn names(&self) -> &Mutex<Holds> {
        &self.names
    }

    pub fn store(&self) -> &ShareStore {
        &self.store
    }

    /// Builds the wallet's state for the share of a new epoch, which is already stored. The old and new states share
    /// their commitments, so that sessions still using the old share cannot make commitments that conflict with those
    /// of new sessions.
    pub(super) fn renewed(&self, share: KeyShare) -> Result<Self, HoldingError> {
        // A share that the other members have just dealt needs no confirmation.
        self.confirm()?;
        let held = self.held();
        let public = Arc::clone(share.public());
        Self::note_roster(&self.db, &public)?;
        self.warn_of_departed(&public.roster);
        Ok(Self {
            name: self.name.clone(),
            dir: self.dir.clone(),
            facts: self.facts.clone(),
            me: share.me(),
            seal_key: self.seal_key.clone(),
            keys: self.keys.clone(),
            db: Arc::clone(&self.db),
            store: self.store.clone(),
            marks: Arc::clone(&self.marks),
            payments: Arc::clone(&self.payments),
            names: Arc::clone(&self.names),
            hearsay: Arc::clone(&self.hearsay),
            nonces: Nonces::default(),
            failures: Failures::default(),
            suspensions: Arc::clone(&self.suspensions),
            coins: Arc::clone(&self.coins),
            guard: Arc::clone(&self.guard),
            claimed: AtomicU32::new(0),
            out: AtomicBool::new(false),
            unconfirmed: AtomicBool::new(false),
            told_missed: AtomicU64::new(0),
            told_later: AtomicU32::new(0),
            shown_later: AtomicU32::new(0),
            bans: Arc::clone(&self.bans),
            pairs: Arc::clone(&self.pairs),
            share: Mutex::new(Share {
                // If the share was locked in the meantime, the new one is locked too.
                open: (!held.encrypted || held.key.is_some()).then(|| Arc::new(share)),
                encrypted: held.encrypted,
                key: held.key.clone(),
            }),
            public,
        })
    }

    pub fn public(&self) -> &Arc<PublicKeys> {
        &self.public
    }

    pub fn keys(&self) -> &Keychains {
        &self.keys
    }

    pub fn wallet(&self) -> WalletId {
        self.public().wallet
    }

    pub fn epoch(&self) -> Epoch {
        self.public().epoch
    }

    pub fn me(&self) -> PartyIndex {
        self.me
    }

    pub fn threshold(&self) -> u8 {
        self.public().roster.threshold()
    }

    pub fn members(&self) -> &[MemberId] {
        self.public().roster.members()
    }

    /// All members but this one.
    pub fn others(&self) -> impl Iterator<Item = MemberId> + '_ {
        let me = self.public().roster.member(self.me()).copied();
        self.members().iter().copied().filter(move |member| Some(*member) != me)
    }

    pub fn index_of(&self, member: &MemberId) -> Option<PartyIndex> {
        self.public().roster.index_of(member)
    }
}
