//! The part of a wallet's state that a reshare replaces: the public keys, the share, and what holds for one epoch only.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tss_wallet::keys::ImportedKeys;
use tss_wallet::store::{Ban, Batch, Sync};
use tss_wallet::{Epoch, Family, KeyShare, MemberId, PartyIndex, PublicKeys, Roster, ShareStore, WalletDb, WalletId};

use crate::error::Absence;
use crate::error::state::StateError;
use crate::schema::keys::{EPOCH_START, RESTORED};
use crate::share::directory::stored_invitation;
use crate::share::failures::Failures;
use crate::share::later_epochs::LaterEpochs;
use crate::share::nonces::Nonces;
use crate::share::presence::Presence;
use crate::share::rosters::{self, Departed};
use crate::share::sealed::SealedShare;
use crate::share::standby::Standby;
use crate::share::suspensions::Suspension;
use crate::share::wallet::WalletState;
use crate::wire::refusal::{Refusal, peer_name};

/// One wallet of this member in one epoch. It dereferences to the state that all epochs of the wallet share.
pub struct EpochState {
    lasting: Arc<WalletState>,
    public: Arc<PublicKeys>,
    imported: Arc<ImportedKeys>,
    me: PartyIndex,
    secret: SealedShare,
    failures: Failures,
    later: LaterEpochs,
    standby: Standby,
    presence: Presence,
    /// The share was restored from a backup, and other members have not yet confirmed its epoch.
    unconfirmed: AtomicBool,
}

impl Deref for EpochState {
    type Target = WalletState;

    fn deref(&self) -> &WalletState {
        &self.lasting
    }
}

impl EpochState {
    /// Opens the share in a wallet directory whose database is open.
    pub fn open(name: &str, dir: &Path, db: Arc<WalletDb>, seal_key: &Path, me: MemberId) -> Result<Self, StateError> {
        let damaged = |what| StateError::Damaged(dir.to_owned(), what);
        let (_, facts) = stored_invitation(&db)?.ok_or_else(|| damaged("it has no description"))?;
        let store = ShareStore::new(Arc::clone(&db), me);
        let secret = SealedShare::open(&store, &db, seal_key)?;
        let (public, imported) = match secret.share() {
            Some(share) => (Arc::clone(share.public()), Arc::clone(share.imported())),
            None => {
                (Arc::new(store.public()?.ok_or_else(|| damaged("it holds no share"))?), Arc::new(store.imported()?))
            }
        };
        let index = public.roster.index_of(&me).ok_or_else(|| damaged("its share is another member's"))?;
        let lasting = Arc::new(WalletState::open(name, dir, db, store, facts, &public)?);
        rosters::note_roster(lasting.db(), &public)?;
        let unconfirmed = lasting.db().get(Family::Claims, RESTORED)?.is_some();
        if unconfirmed {
            lasting.freezes().begin_recovery();
        }
        Ok(Self::new(lasting, public, imported, index, secret, unconfirmed))
    }

    fn new(
        lasting: Arc<WalletState>,
        public: Arc<PublicKeys>,
        imported: Arc<ImportedKeys>,
        me: PartyIndex,
        secret: SealedShare,
        unconfirmed: bool,
    ) -> Self {
        let (later, unconfirmed) = (LaterEpochs::new(public.epoch), AtomicBool::new(unconfirmed));
        Self {
            lasting,
            public,
            imported,
            me,
            secret,
            failures: Failures::default(),
            later,
            standby: Standby::default(),
            presence: Presence::default(),
            unconfirmed,
        }
    }

    /// The state of the next epoch, whose share is already stored. It must take effect even if the disk has failed since.
    pub(crate) fn renewed(&self, share: KeyShare) -> Self {
        let (public, imported, me) = (Arc::clone(share.public()), Arc::clone(share.imported()), share.me());
        // A share that the others have just dealt needs no confirmation.
        let recorded = self.confirm().and_then(|()| rosters::note_roster(self.db(), &public));
        let pruned = self.removals().update(|removals| removals.enter(&(&*public).into()));
        if let Err(error) = recorded.and(pruned) {
            tracing::warn!(wallet = self.name(), %error, "the new epoch is in force, but its records are incomplete");
        }
        self.warn_of_departed(&public.roster);
        let next = Self::new(Arc::clone(&self.lasting), public, imported, me, self.secret.renewed(share), false);
        Self { standby: self.standby.renewed(), ..next }
    }

    /// Logs the former members that a change of membership leaves able to sign.
    fn warn_of_departed(&self, now: &Roster) {
        if *now == self.public.roster {
            return;
        }
        match self.departed(now) {
            Ok(None) => {}
            Ok(Some(departed)) => tracing::warn!(wallet = self.name(), "{departed}"),
            Err(error) => tracing::warn!(
                wallet = self.name(),
                %error,
                "former members' old shares could not be checked; they may still be able to sign"
            ),
        }
    }

    pub fn secret(&self) -> &SealedShare {
        &self.secret
    }

    pub fn presence(&self) -> &Presence {
        &self.presence
    }

    pub fn later(&self) -> &LaterEpochs {
        &self.later
    }

    pub(crate) fn standby(&self) -> &Standby {
        &self.standby
    }

    /// The key share, or `None` while it is locked.
    pub fn share(&self) -> Option<Arc<KeyShare>> {
        self.secret.share()
    }

    /// The nonces of one-round signatures.
    pub fn nonces(&self) -> &Nonces {
        self.secret.nonces()
    }

    /// Suspends a member for a reason, or with `None` resumes it. Durable on return.
    pub fn suspend(&self, member: MemberId, reason: Option<&str>) -> Result<(), StateError> {
        self.suspensions().set(member, reason)?;
        if reason.is_none() {
            self.standby.dismiss(&member, self.known_suspensions());
            return Ok(());
        }
        if self.index_of(&member) == Some(self.me) {
            self.nonces().clear()
        } else {
            self.nonces().forget(&member)
        }
        self.failures.forget();
        self.leases().forget_reports()
    }

    /// The members of this roster that a later epoch has removed, each with that epoch. This member may be among them.
    pub fn removed(&self) -> BTreeMap<MemberId, Epoch> {
        self.removals().for_share(&self.public).removed()
    }

    /// Whether a peer is in this roster and not known to have been removed since.
    pub fn is_member(&self, peer: &MemberId) -> bool {
        self.index_of(peer).is_some() && !self.removed().contains_key(peer)
    }

    /// The members that this one does not work with, because they are suspended here or were removed.
    pub fn excluded(&self) -> BTreeSet<MemberId> {
        self.suspended().into_iter().chain(self.removed().into_keys()).collect()
    }

    /// Why a member is excluded, if it is.
    pub(crate) fn exclusion(&self, member: &MemberId) -> Option<Absence> {
        if self.suspended().contains(member) {
            return Some(Absence::Suspended);
        }
        self.removed().contains_key(member).then_some(Absence::Removed)
    }

    /// Refuses if one of these members is excluded.
    pub(crate) fn check_participants(&self, members: &[MemberId]) -> Result<(), Refusal> {
        let suspended = self.suspended();
        if let Some(member) = members.iter().find(|member| suspended.contains(member)) {
            return Err(Refusal::Suspended(peer_name(member)));
        }
        let refused = self.removals().for_share(&self.public).refused(members);
        refused.map_or(Ok(()), |member| Err(Refusal::NoMember(peer_name(&member))))
    }

    /// While `-standby` holds this share: the members that have yet to confirm its epoch and send their facts.
    pub fn standby_awaits(&self) -> Option<BTreeSet<MemberId>> {
        let confirmed = self.standby.confirmations()?;
        Some(&(&self.other_holders() - &self.suspended()) - &confirmed)
    }

    /// While `-standby` holds this share: the other members' suspensions that the operator has yet to answer.
    pub fn unanswered_suspensions(&self) -> Vec<Suspension> {
        self.standby.unanswered(self.known_suspensions(), &self.suspended())
    }

    /// Whether a suspension of this peer has any effect: it is or was a member, or its freeze of a successor has arrived.
    pub fn is_suspendable(&self, peer: &MemberId) -> bool {
        self.is_or_was_member(peer) || self.freezes().record().latest(peer) > 0
    }

    /// Whether a peer is a member, or a former one whose facts this member keeps.
    pub fn is_or_was_member(&self, peer: &MemberId) -> bool {
        self.index_of(peer).is_some() || self.facts().authors().contains(peer)
    }

    /// The members, this one included, whose operators are known to have suspended `member`.
    pub fn suspended_by(&self, member: &MemberId) -> Vec<MemberId> {
        let suspensions = self.known_suspensions().into_iter();
        suspensions.filter(|suspension| suspension.member == *member).map(|suspension| suspension.by).collect()
    }

    /// The suspensions by this operator, and those that the other members report.
    pub fn known_suspensions(&self) -> Vec<Suspension> {
        self.suspensions().known(self.facts(), &self.public.roster, self.me)
    }

    /// Former members that can still sign, and the member whose record of an old roster shows it.
    pub fn known_departed(&self, me: &MemberId) -> Result<Option<(Departed, MemberId)>, StateError> {
        rosters::known_departed(self.db(), self.facts(), &self.public, me)
    }

    /// Members of this epoch that this one does not sign ECDSA with.
    pub fn bans(&self) -> BTreeSet<PartyIndex> {
        let banned = self.members().iter().filter(|member| self.pair_bans().applies(member, self.epoch()));
        banned.filter_map(|member| self.index_of(member)).collect()
    }

    /// Bans a member until the pairwise state is set up again and the operator lifts the ban. The ban takes effect even
    /// if it could not be stored.
    pub fn ban(&self, party: PartyIndex, reason: String, now: u64) -> Result<(), StateError> {
        let member = self.public().roster.member(party).copied();
        let member = member.ok_or_else(|| StateError::Damaged(self.dir().to_owned(), "a ban of no member"))?;
        self.pair_bans().keep_ban(Ban { member, epoch: self.epoch(), time_seconds: now, reason })
    }

    /// Signer sets that failed recently.
    pub(crate) fn failures(&self) -> &Failures {
        &self.failures
    }

    /// Whether this share was restored from a backup and waits for others to confirm its epoch.
    pub fn is_unconfirmed(&self) -> bool {
        self.unconfirmed.load(Ordering::Relaxed)
    }

    /// Marks a restored share as confirmed.
    pub(crate) fn confirm(&self) -> Result<(), StateError> {
        if self.is_unconfirmed() {
            let mut batch = Batch::new();
            batch.delete(Family::Claims, RESTORED);
            self.db().write(&batch, Sync::Yes)?;
            self.unconfirmed.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Why this member refuses to take part in anything, if it does.
    pub fn own_refusal(&self, me: &MemberId) -> Option<Refusal> {
        // A partial signature needs a write, which would fail. An approval that is already stored needs none.
        if let Some(damage) = self.db().write_failure().filter(|failure| failure.is_damage()) {
            return Some(Refusal::Storage(damage.to_string()));
        }
        if self.suspended().contains(me) {
            return Some(Refusal::Suspended("its own share".to_owned()));
        }
        if self.is_unconfirmed() {
            return Some(Refusal::Restored);
        }
        self.check_up_to_date().err()
    }

    /// Refuses while the wallet is frozen here. It is no part of [`Self::own_refusal`], because removing a thief takes a reshare.
    pub fn check_not_frozen(&self) -> Result<(), Refusal> {
        if self.freezes().is_frozen() { Err(Refusal::Frozen) } else { Ok(()) }
    }

    /// Whether the rollback check cannot finish, because the members that have answered know this one only from a later epoch.
    pub fn is_incomparable(&self) -> bool {
        let (guard, needed) = (self.enforcer(), usize::from(self.threshold()).saturating_sub(1));
        let has_answers = guard.state().counter_replies.len() >= needed;
        has_answers && guard.comparisons() < needed && guard.outlives(self.epoch()).is_some()
    }

    /// Refuses if this member has signed more than it has a record of, or is a standby that may have missed an epoch or a theft.
    pub(crate) fn check_up_to_date(&self) -> Result<(), Refusal> {
        if self.enforcer().awaits_operator(self.epoch()) {
            return Err(Refusal::NeedsOperator);
        }
        // Before the rollback, because a rolled-back member may still deal.
        if self.standby.is_held() {
            return Err(Refusal::NotCompared);
        }
        if self.is_rolled_back() { Err(Refusal::RolledBack) } else { Ok(()) }
    }

    /// Whether this member was rolled back and has not received a new share since.
    pub fn is_rolled_back(&self) -> bool {
        self.enforcer().is_rolled_back(self.epoch())
    }

    /// When this member entered its current epoch, in Unix seconds. Stores and returns `now` if no time is recorded
    /// yet.
    pub(crate) fn started_at(&self, now: u64) -> Result<u64, StateError> {
        if let Some(row) = self.db().get(Family::Claims, EPOCH_START)?
            && let Some((epoch, time)) = row.split_first_chunk::<4>()
            && u32::from_be_bytes(*epoch) == self.epoch().0
            && let Ok(time) = <[u8; 8]>::try_from(time)
        {
            return Ok(u64::from_be_bytes(time));
        }
        let mut batch = Batch::new();
        batch.put(Family::Claims, EPOCH_START, [self.epoch().0.to_be_bytes().as_slice(), &now.to_be_bytes()].concat());
        self.db().write(&batch, Sync::Yes)?;
        Ok(now)
    }

    pub fn public(&self) -> &Arc<PublicKeys> {
        &self.public
    }

    /// The public half of the imported keys. Also available while the share is locked.
    pub fn imported(&self) -> Arc<ImportedKeys> {
        Arc::clone(&self.imported)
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

    /// The other members that were dealt a share of this epoch.
    pub(crate) fn other_holders(&self) -> BTreeSet<MemberId> {
        let others = self.public.holders().filter(|party| *party != self.me);
        others.filter_map(|party| self.public.roster.member(party).copied()).collect()
    }

    pub fn index_of(&self, member: &MemberId) -> Option<PartyIndex> {
        self.public().roster.index_of(member)
    }
}
