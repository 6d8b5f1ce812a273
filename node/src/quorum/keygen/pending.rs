//! Shares whose ceremony did not end here: stored, sealed, and of a wallet that does not live yet.
//!
//! Each is asked about whenever a member connects. It becomes live when all n have signed that they keep theirs, whoever
//! shows that. It is dropped when all others say that they hold nothing; and while this member has not the complete
//! certificate, so has promised nothing, also when all others have answered and none of them has it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tss_wallet::keys::Certificate;
use tss_wallet::seal::SealKey;
use tss_wallet::store::LET_GO;
use tss_wallet::{Epoch, MemberId, SessionId, ShareStore, WalletDb, WalletId};

use super::super::core::Core;
use super::super::holding::{self, Holding, HoldingError, nonce};
use super::super::link::{Heard, Link};
use super::super::redeal::join::{self, Join};
use super::super::redeal::note_once;
use super::super::refusal::Refusal;
use super::super::sessions::{SessionInfo, SessionKind};
use super::super::wire::{Invitation, Making, Message, Outcome, Topic};
use super::Kept;

const OUTCOME_DEADLINE: Duration = Duration::from_millis(1_500);
/// Wallets of one coordinator that may wait for their end at a time: each has a database open.
const MAX_PENDING: usize = 8;

/// A share that is stored and sealed, in a wallet that does not live yet.
pub struct Pending {
    pub name: String,
    pub dir: PathBuf,
    pub(super) wallet: WalletId,
    pub(super) ceremony: SessionId,
    /// Who coordinated that.
    coordinator: Option<MemberId>,
    pub(super) members: Vec<MemberId>,
    pub(super) db: Arc<WalletDb>,
    /// Who keeps a share, once this member does.
    kept: Mutex<Option<Kept>>,
    /// What is being done with it: whoever asks meanwhile must not take it for a share that was never stored.
    fate: Mutex<Option<Fate>>,
}

/// What becomes of a pending share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Live,
    Dropped,
}

impl Pending {
    /// A share that lies in this database, with its certificate or without.
    pub(super) fn new(
        core: &Core,
        name: &str,
        dir: &Path,
        db: Arc<WalletDb>,
        wallet: WalletId,
        (ceremony, facts): (SessionId, &Invitation),
    ) -> Result<Self, HoldingError> {
        let keys = ShareStore::new(Arc::clone(&db), core.me()).public()?;
        Ok(Self {
            name: name.to_owned(),
            dir: dir.to_owned(),
            wallet,
            ceremony,
            coordinator: facts.members.iter().copied().find(|member| ceremony.is_opened_by(member)),
            members: facts.members.clone(),
            db,
            kept: Mutex::new(keys.map(|keys| Kept::new(keys, core.identity()))),
            fate: Mutex::default(),
        })
    }

    /// Whose word this member has that they keep their shares; none while it does not itself.
    pub(super) fn kept(&self) -> MutexGuard<'_, Option<Kept>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts the share under its complete certificate. Durable when this returns: from now on it is kept.
    pub(super) fn certify(&self, core: &Core, certificate: Certificate) -> Result<(), HoldingError> {
        let mut kept = self.kept();
        if kept.is_none() && self.decided() != Some(Fate::Dropped) {
            let store = ShareStore::new(Arc::clone(&self.db), core.me());
            let share = store.switch(certificate, &SealKey::load(&core.layout.seal_key())?, &nonce())?;
            *kept = Some(Kept::new((**share.public()).clone(), core.identity()));
        }
        Ok(())
    }

    /// Takes over what another member shows: the certificate, and whose word it has.
    fn learn(&self, core: &Core, shown: &Kept) {
        if shown.keys.wallet != self.wallet || shown.keys.verify().is_err() {
            return;
        }
        if let Err(error) = self.certify(core, shown.keys.certificate.clone()) {
            tracing::warn!(wallet = self.name, %error, "a certificate that a member shows does not complete the share");
        }
        self.kept().iter_mut().for_each(|kept| kept.learn(shown));
    }

    fn decided(&self) -> Option<Fate> {
        *self.fate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True for the one caller that carries it out.
    fn decide(&self, fate: Fate) -> bool {
        let mut decided = self.fate.lock().unwrap_or_else(PoisonError::into_inner);
        let first = decided.is_none();
        decided.get_or_insert(fate);
        first
    }

    fn undecided(&self) {
        *self.fate.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    fn making(&self) -> Making {
        match (self.decided(), self.kept().clone()) {
            (Some(Fate::Dropped), _) => Making::Unknown,
            (_, Some(kept)) => Making::Kept(Box::new(kept)),
            (_, None) => Making::Signed,
        }
    }
}

/// Removes what was made of a wallet that never lived. Its directory goes with it, unless other things lie there.
pub fn remove_unfinished(dir: &Path) {
    if holding::is_complete(dir) {
        return;
    }
    match std::fs::remove_dir_all(dir.join("db")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            tracing::warn!(dir = %dir.display(), %error, "an unfinished wallet could not be removed");
        }
        _ => drop(std::fs::remove_dir(dir)),
    }
}

/// Makes the wallet of a share live that all others keep theirs of.
pub(super) fn activate(core: &Core, pending: &Pending) -> Result<Arc<Holding>, HoldingError> {
    // Whoever does not know yet that the wallet lives is shown why.
    pending.kept().iter().try_for_each(|kept| kept.store(&pending.db))?;
    let holding =
        Holding::open(&pending.name, &pending.dir, Arc::clone(&pending.db), &core.layout.seal_key(), core.me())?;
    let holding = Arc::new(holding);
    let (keys, roster) = (holding.public().fingerprint(), &holding.public().roster);
    let detail = format!("key generation: {} of {}, fingerprint {keys}", roster.threshold(), roster.count());
    note_once(core, &holding, "made", detail)?;
    holding::set_complete(&pending.dir)?;
    core.hold(Arc::clone(&holding));
    tracing::info!(wallet = holding.name(), id = %holding.wallet(), %keys, "wallet made by the quorum");
    Ok(holding)
}

/// Refuses a wallet for which a session was opened while as many others as may that this coordinator began are being made, or
/// wait for their end.
pub(super) fn has_room(core: &Core, coordinator: &MemberId) -> Result<(), Refusal> {
    let of_it = |pending: &&Arc<Pending>| pending.coordinator == Some(*coordinator);
    let made = |row: &&SessionInfo| row.kind == SessionKind::KeyGeneration && row.coordinator == *coordinator;
    let count = core.sessions.list().iter().filter(made).count() + core.pending().iter().filter(of_it).count();
    let others = count.saturating_sub(1);
    if others < MAX_PENDING { Ok(()) } else { Err(Refusal::Unfinished(others)) }
}

/// Drops a share whose wallet does not live yet, by its operator's word: whoever of the others keeps theirs has one fewer to
/// sign with. False if there is none.
pub fn give_up(core: &Core, name: &str) -> bool {
    let pending = core.pending().into_iter().find(|pending| pending.name == name);
    let Some(pending) = pending.filter(|pending| pending.decide(Fate::Dropped)) else { return false };
    remove_unfinished(&pending.dir);
    core.end_pending(&pending);
    true
}

/// Whether a wallet of this name waits for its end.
pub(super) fn is_pending(core: &Core, name: &str) -> bool {
    core.pending().iter().any(|pending| pending.name == name)
}

/// What became of a ceremony, for a member that did not see its end.
pub fn asked(core: &Arc<Core>, from: MemberId, topic: Topic, ceremony: SessionId) {
    // In this order: what ends meanwhile is found in the next place.
    let running = core.sessions.is_open(&ceremony) || !core.knows_its_shares();
    let pending = core.pending().into_iter().find(|pending| pending.wallet == topic.wallet);
    let making = match (pending, core.holding(&topic.wallet)) {
        (Some(pending), _) => pending.making(),
        (None, Some(holding)) => living(core, &holding),
        // Whoever hears "unknown" of all others drops its share: not said of one that may lie here unopened.
        (None, None) if running => Making::Running,
        (None, None) => Making::Unknown,
    };
    let making = match making {
        Making::Kept(kept) if kept.keys.roster.index_of(&from).is_none() => Making::Running,
        other => other,
    };
    core.send(&topic, 0, from, &Message::Making(making));
}

/// Why a wallet lives here.
fn living(core: &Core, holding: &Holding) -> Making {
    let keys = || (holding.epoch() == Epoch(0)).then(|| (**holding.public()).clone());
    let kept = Kept::stored(holding.db()).or_else(|| Some(Kept::new(keys()?, core.identity())));
    kept.map_or(Making::Running, |kept| Making::Kept(Box::new(kept)))
}

/// Asks the others about every pending wallet; makes it live, drops it, or keeps it pending.
pub fn resolve_pending(core: &Arc<Core>) {
    // All at once: a silent member costs its time once.
    let all = core.pending();
    let fates: Vec<Option<Fate>> = std::thread::scope(|scope| {
        let asked: Vec<_> = all.iter().map(|pending| scope.spawn(|| decide(core, pending))).collect();
        asked.into_iter().map(|asked| asked.join().ok().flatten()).collect()
    });
    for (pending, fate) in all.into_iter().zip(fates) {
        let Some(fate) = fate else { continue };
        if fate == Fate::Dropped {
            tracing::info!(wallet = pending.name, "a wallet whose making never ended is dropped");
            remove_unfinished(&pending.dir);
            core.end_pending(&pending);
            continue;
        }
        match activate(core, &pending) {
            Ok(holding) => {
                core.end_pending(&pending);
                if let Some(host) = core.host() {
                    host.wallet_made(&holding);
                }
            }
            Err(error) => {
                tracing::error!(wallet = pending.name, %error, "a wallet could not be opened");
                pending.undecided();
            }
        }
    }
}

/// Asks the others once what became of a wallet, and takes over what they show.
pub(super) fn ask(core: &Core, pending: &Pending) -> Vec<Making> {
    let topic = core.fresh_topic(pending.wallet, Epoch(0));
    let read = |message| match message {
        Message::Making(making) => Some(making),
        _ => None,
    };
    let said = answers(core, topic, &pending.members, &Message::AskOutcome(pending.ceremony), read, |_| false);
    for making in &said {
        if let Making::Kept(shown) = making {
            pending.learn(core, shown);
        }
    }
    said
}

/// What the caller is to do with a pending share. None: that is not known yet, or another one's affair.
fn decide(core: &Core, pending: &Pending) -> Option<Fate> {
    let said = ask(core, pending);
    let others = pending.members.iter().filter(|member| **member != core.me()).count();
    let all_say = |is: fn(&Making) -> bool| said.len() == others && said.iter().all(is);
    // Held, so that nothing is promised for a share that is being dropped.
    let kept = pending.kept();
    let fate = match &*kept {
        Some(kept) if kept.waiting().is_empty() => Some(Fate::Live),
        Some(_) => all_say(|making| *making == Making::Unknown).then_some(Fate::Dropped),
        None => all_say(|making| matches!(making, Making::Unknown | Making::Signed)).then_some(Fate::Dropped),
    };
    fate.filter(|fate| pending.decide(*fate))
}

/// What members say became of an epoch, until that is enough or all who are there have had their say.
pub fn outcomes(
    core: &Core,
    topic: Topic,
    members: &[MemberId],
    question: &Message,
    is_enough: impl Fn(&[Outcome]) -> bool,
) -> Vec<Outcome> {
    let read = |message| match message {
        Message::Outcome(outcome) => Some(outcome),
        _ => None,
    };
    answers(core, topic, members, question, read, is_enough)
}

fn answers<T>(
    core: &Core,
    topic: Topic,
    members: &[MemberId],
    question: &Message,
    read: impl Fn(Message) -> Option<T>,
    is_enough: impl Fn(&[T]) -> bool,
) -> Vec<T> {
    let info = core.session_info(&topic, SessionKind::Probe, core.me());
    let Ok(inbox) = core.sessions.open(info) else { return Vec::new() };
    let link = Link::new(core, topic, inbox, members.iter().copied());
    let mut waiting = link.others().clone();
    for unreachable in link.send_all(0, question) {
        waiting.remove(&unreachable);
    }
    let mut said = Vec::new();
    let deadline = Instant::now() + OUTCOME_DEADLINE;
    while !waiting.is_empty() && !is_enough(&said) {
        match link.next(deadline) {
            Heard::Message(from, message) => {
                if let Some(answer) = read(message).filter(|_| waiting.remove(&from)) {
                    said.push(answer);
                }
            }
            Heard::Down(member) => {
                waiting.remove(&member);
            }
            Heard::Stop | Heard::Deadline => break,
        }
    }
    said
}

/// Opens what lies on the disk: complete wallets are held, shares of unfinished ceremonies are pending, the rest of
/// such a ceremony is removed. A wallet that cannot be opened is logged and left alone.
pub fn open_all(core: &Core, names: &[String]) {
    for name in names {
        let dir = core.layout.wallet_dir(name);
        if !holding::is_ours(&dir) {
            continue;
        }
        if let Err(error) = open_one(core, name, &dir) {
            core.note_unopened(name);
            tracing::error!(wallet = name, %error, "the share of a wallet cannot be opened");
        }
    }
}

/// Opens one wallet's share.
pub fn open_one(core: &Core, name: &str, dir: &Path) -> Result<(), HoldingError> {
    let db = Arc::new(WalletDb::open_when_free(&dir.join("db"), LET_GO)?);
    let store = ShareStore::new(Arc::clone(&db), core.me());
    // A crash may have come between an erasure and its end. Where that fails, it is tried again once the wallet is open.
    if let Err(error) = store.scrub_if_due() {
        tracing::error!(wallet = name, %error, "erased shares may still be in the files");
    }
    let complete = holding::is_complete(dir);
    let making = |wallet| -> Result<(), HoldingError> {
        if let Some((ceremony, facts)) = holding::stored_facts(&db)? {
            let made_by = (SessionId(ceremony), &facts);
            core.add_pending(Arc::new(Pending::new(core, name, dir, Arc::clone(&db), wallet, made_by)?));
        }
        Ok(())
    };
    if holding::has_share(&db, core.me())? && store.has_share()? {
        let wallet = holding::wallet_of(&db, core.me())?;
        let is_made = store.public()?.is_some_and(|keys| keys.epoch > Epoch(0));
        if complete && !join::is_unfinished(&db)? {
            core.hold(Arc::new(Holding::open(name, dir, db, &core.layout.seal_key(), core.me())?));
        } else if is_made {
            // A share dealt to this member came into force just before its process ended. It waits for nothing that
            // was signed for since.
            Join { name: name.to_owned(), wallet, dir: dir.to_owned(), db }.live(core)?;
        } else {
            making(wallet)?;
        }
    } else if let Some(promised) = store.promised()?.first() {
        if promised.epoch == Epoch(0) {
            making(promised.wallet)?;
            core.note_opened(name);
            return Ok(());
        }
        // A share dealt to this member may yet be certified by the others.
        core.add_join(Arc::new(Join { name: name.to_owned(), wallet: promised.wallet, dir: dir.to_owned(), db }));
    } else if complete {
        tracing::info!(wallet = name, "this node has left the quorum of this wallet, or has lost its share");
    } else {
        drop((store, db));
        remove_unfinished(dir);
    }
    core.note_opened(name);
    Ok(())
}
