//! A share of a wallet that is not active here yet: it was dealt to this member, which has not seen the complete
//! certificate.
//!
//! Such a member is new to the quorum, or is returning after it left or lost all its data. The wallet directory is
//! kept, because the other members may already hold the certificate and rely on this member. When the certificate
//! arrives, the wallet becomes active. Once the dealers confirm that it will never be completed, the share is erased
//! and the wallet name is free again.

use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tss_wallet::seal::SealKey;
use tss_wallet::store::{Batch, StoreError, Sync};
use tss_wallet::{Epoch, Family, MemberId, PublicKeys, RedealParams, ShareStore, WalletDb, WalletId};

use crate::core::Core;
use crate::error::QuorumError;
use crate::holding::{self, Holding, HoldingError, nonce};
use crate::keygen::remove_unfinished;
use crate::redeal::note_once;
use crate::{lease, rows};

/// Key prefix for the members that dealt this member a share when it was new to the wallet, indexed by the statement it
/// signed.
const DEALERS_PREFIX: &[u8] = b"dealers/";
const DEALERS: &str = "the dealers of a share";
/// Present from before this member signs the certificate for a share until the wallet is loaded with that share.
/// Neither the wallet's completion marker nor its ledger can serve this purpose, because an earlier membership leaves
/// both behind.
const JOINING_KEY: &[u8] = b"joining";

/// The wallet's directory with its open database.
pub struct Join {
    pub name: String,
    pub wallet: WalletId,
    pub dir: PathBuf,
    pub db: Arc<WalletDb>,
}

impl Join {
    pub(super) fn store(&self, core: &Core) -> ShareStore {
        ShareStore::new(Arc::clone(&self.db), core.me())
    }

    /// Activates the share that belongs to a complete certificate, and the wallet with it.
    pub(super) fn come_true(&self, core: &Arc<Core>, keys: &PublicKeys) -> Result<Arc<Holding>, HoldingError> {
        let key = SealKey::load(&core.layout.seal_key())?;
        let store = self.store(core);
        store.take_up(keys)?;
        store.switch(keys.certificate.clone(), &key, &nonce())?;
        let holding = self.live(core)?;
        tracing::info!(wallet = self.name, epoch = %keys.epoch, "the certificate has turned up; the wallet lives here");
        Ok(holding)
    }

    /// Logs that this member has joined, marks the wallet directory as complete, and loads the share.
    pub(crate) fn live(&self, core: &Core) -> Result<Arc<Holding>, HoldingError> {
        let db = Arc::clone(&self.db);
        let made = Arc::new(Holding::open(&self.name, &self.dir, db, &core.layout.seal_key(), core.me())?);
        let (epoch, roster) = (made.epoch(), &made.public().roster);
        let detail = format!("joined in epoch {epoch}: {} of {}", roster.threshold(), roster.count());
        note_once(core, &made, "dealt", detail)?;
        holding::set_complete(&self.dir)?;
        core.hold(Arc::clone(&made));
        Ok(made)
    }

    /// Records that this member is joining, and who the dealers are. Must be called before this member releases its
    /// signature.
    pub(crate) fn note_dealers(&self, keys: &PublicKeys, params: &RedealParams) -> Result<(), HoldingError> {
        let threshold = params.old.roster.threshold();
        let dealers = Dealers { threshold, members: params.dealers.iter().copied().collect() };
        let encoded = postcard::to_allocvec(&dealers)
            .map_err(|_| HoldingError::Damaged(self.dir.clone(), "the dealers of a share cannot be written"))?;
        let mut batch = Batch::new();
        batch.put(Family::Claims, dealers_key(keys), encoded).put(Family::Claims, JOINING_KEY, []);
        Ok(self.db.write(&batch, Sync::Yes)?)
    }

    /// Also returns `None` if the row is unreadable. The share is then never considered void, so it is kept.
    pub(super) fn dealers(&self, keys: &PublicKeys) -> Option<Dealers> {
        rows::or_warn(&self.db, rows::get(&self.db, DEALERS, &dealers_key(keys)))?
    }
}

/// The dealers of one reshare ceremony.
#[derive(Serialize, Deserialize)]
pub(super) struct Dealers {
    /// The signing threshold of the dealers' epoch.
    pub threshold: u8,
    pub members: Vec<MemberId>,
}

fn dealers_key(keys: &PublicKeys) -> Vec<u8> {
    [DEALERS_PREFIX, keys.statement().as_slice()].concat()
}

/// Whether this member has started to join and the wallet has not been loaded since.
pub fn is_unfinished(db: &WalletDb) -> Result<bool, StoreError> {
    Ok(db.get(Family::Claims, JOINING_KEY)?.is_some())
}

/// Ends the join as the wallet is loaded. From now on the operator decides whether it is loaded, as for any other
/// wallet.
pub fn finish(db: &WalletDb) -> Result<(), StoreError> {
    if is_unfinished(db)? {
        db.write(Batch::new().delete(Family::Claims, JOINING_KEY), Sync::Yes)?;
    }
    Ok(())
}

/// Whether `member` dealt this member a share when this member was new to the wallet.
pub(crate) fn was_dealt_by(db: &WalletDb, member: &MemberId) -> bool {
    let all: Vec<Dealers> = rows::or_warn(db, rows::readable(db, DEALERS, DEALERS_PREFIX)).unwrap_or_default();
    all.iter().any(|dealers| dealers.members.contains(member))
}

/// Abandons a join that will never complete: erases the dealt shares and removes the directory if it was created for
/// the join. Data from an earlier membership is kept.
pub(super) fn give_up(core: &Core, join: Arc<Join>) {
    let (name, dir) = (join.name.clone(), join.dir.clone());
    if let Err(error) = join.store(core).erase_all() {
        tracing::error!(wallet = name, %error, "a share that is void could not be erased");
        return;
    }
    core.end_join(&join);
    // Closes the database.
    drop(join);
    remove_unfinished(&dir);
    let name_is_free = !dir.exists();
    tracing::warn!(
        wallet = name,
        name_is_free,
        "the share dealt to this new member is void: the others do not go on with it"
    );
}

/// Opens a new member's wallet after fetching the address high-water marks, so that the wallet sees all its coins.
/// Opening scans the whole chain since the wallet's birthday, so no other work on the wallet may depend on this call.
pub(super) async fn open(core: &Arc<Core>, keys: &PublicKeys) {
    for member in keys.roster.members().iter().filter(|member| **member != core.me()) {
        lease::compare_marks(core, *member).await;
    }
    if let (Some(holding), Some(host)) = (core.holding(&keys.wallet), core.host()) {
        host.wallet_made(&holding).await;
    }
}

/// Returns the storage for a share dealt to this member in a wallet that is not active here: the directory of an
/// earlier attempt or membership, or a new one.
pub(super) fn place(core: &Core, name: &str, wallet: WalletId) -> Result<Arc<Join>, QuorumError> {
    if let Some(join) = core.join(name) {
        return Ok(join);
    }
    let dir = core.layout.wallet_dir(name);
    let db = core.env().store.open(&dir.join("db")).map_err(|error| QuorumError::Storage(error.to_string()))?;
    let join = Arc::new(Join { name: name.to_owned(), wallet, dir, db });
    core.add_join(Arc::clone(&join));
    Ok(join)
}

/// The database in the directory with this name, which holds no active wallet.
pub(super) fn begun(core: &Core, name: &str) -> Option<Arc<WalletDb>> {
    if let Some(join) = core.join(name) {
        return Some(Arc::clone(&join.db));
    }
    let dir = core.layout.wallet_dir(name);
    let db = holding::is_ours(&dir).then(|| core.env().store.open(&dir.join("db")))?;
    db.inspect_err(|error| tracing::warn!(wallet = name, %error, "an existing wallet database cannot be opened")).ok()
}

/// Whether the directory can be reused for a new share. It must hold no active share, and only the result of an earlier
/// attempt, the remains of an earlier membership in the same wallet, or nothing (an attempt ended before it wrote
/// anything).
pub(super) fn is_resumable(core: &Core, name: &str, store: &ShareStore, keys: &PublicKeys) -> bool {
    let of_this_wallet = || -> Result<bool, HoldingError> {
        let mut known = store.promised()?;
        known.extend(store.public()?);
        let begun = !known.is_empty() || !holding::is_complete(&core.layout.wallet_dir(name));
        Ok(!store.has_share()? && begun && known.iter().all(|mine| mine.same_wallet(keys)))
    };
    of_this_wallet().unwrap_or_else(|error| {
        tracing::warn!(wallet = name, %error, "an unreadable wallet directory is not reused for a new share");
        false
    })
}

/// The wallets that this member is joining, each with the highest epoch it has signed for. Reported only to members
/// that may deal it another share.
pub(crate) fn promised_to(core: &Core, asker: &MemberId) -> Vec<(WalletId, Epoch)> {
    let joins = core.joins().into_iter();
    let of = |join: Arc<Join>| {
        let promised = rows::or_warn(&join.db, join.store(core).promised())?;
        let concerns =
            promised.iter().any(|keys| keys.roster.index_of(asker).is_some()) || was_dealt_by(&join.db, asker);
        promised.iter().map(|keys| keys.epoch).max().filter(|_| concerns).map(|epoch| (join.wallet, epoch))
    };
    joins.filter_map(of).collect()
}
