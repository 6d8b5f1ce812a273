//! Pending shares: stored and sealed, but this member did not see key generation finish, so the wallet is not yet
//! active.
//!
//! The outcome of each is queried whenever a member connects. The wallet is activated once all n commit
//! acknowledgements are known, regardless of which member supplies them. The share is dropped if all other members
//! report holding nothing. While this member lacks the complete certificate it has promised nothing, so it also drops
//! the share if all others answer and none has the certificate.

use std::path::Path;
use std::sync::Arc;

use futures::future::join_all;
use tss_wallet::store::LET_GO;
use tss_wallet::{Epoch, MemberId, SessionId, ShareStore};

use crate::context::Core;
use crate::env::{Instant, open_when_free};
use crate::error::state::HoldingError;
use crate::protocol::reshare::{join, note_once};
use crate::session::channel::Link;
use crate::session::gather::Reply;
use crate::session::table::{SessionInfo, SessionKind};
use crate::share::directory;
use crate::share::epoch::Holding;
use crate::share::joins::{self, Join};
use crate::share::pending::{Fate, Pending, store_acknowledgements, stored_acknowledgements};
use crate::timeouts::OUTCOME_REPLY;
use crate::wire::acknowledgement::Kept;
use crate::wire::refusal::Refusal;
use crate::wire::{Making, Message, Outcome, Topic};

/// Maximum number of unfinished wallets per coordinator. Each keeps a database open.
const MAX_PENDING: usize = 8;

/// Removes the database of a wallet that was never activated, and its directory if that is then empty.
pub fn remove_unfinished(dir: &Path) {
    if directory::is_complete(dir) {
        return;
    }
    match std::fs::remove_dir_all(dir.join("db")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            tracing::warn!(dir = %dir.display(), %error, "an unfinished wallet could not be removed");
        }
        _ => drop(std::fs::remove_dir(dir)),
    }
}

/// Activates a wallet for which all members have sent commit acknowledgements.
pub(crate) fn activate(core: &Core, pending: &Pending) -> Result<Arc<Holding>, HoldingError> {
    // Keep the acknowledgements as proof for members that do not yet know that the wallet is active.
    pending.kept().iter().try_for_each(|kept| store_acknowledgements(kept, &pending.db))?;
    let holding =
        Holding::open(&pending.name, &pending.dir, Arc::clone(&pending.db), &core.layout.seal_key(), core.me())?;
    let holding = Arc::new(holding);
    let (keys, roster) = (holding.public().fingerprint(), &holding.public().roster);
    let detail = format!("key generation: {} of {}, fingerprint {keys}", roster.threshold(), roster.count());
    note_once(core, &holding, "made", detail)?;
    directory::set_complete(&pending.dir)?;
    core.hold(Arc::clone(&holding));
    tracing::info!(wallet = holding.name(), id = %holding.wallet(), %keys, "wallet made by the quorum");
    Ok(holding)
}

/// Refuses a new wallet if its coordinator already has the maximum number of other wallets in key generation or
/// pending. The new wallet's session must already be open.
pub(crate) fn has_room(core: &Core, coordinator: &MemberId) -> Result<(), Refusal> {
    let of_it = |pending: &&Arc<Pending>| pending.coordinator == Some(*coordinator);
    let made = |row: &&SessionInfo| row.kind == SessionKind::KeyGeneration && row.coordinator == *coordinator;
    let count = core.sessions.list().iter().filter(made).count() + core.shares.pending().iter().filter(of_it).count();
    let others = count.saturating_sub(1);
    if others < MAX_PENDING { Ok(()) } else { Err(Refusal::Unfinished(others)) }
}

/// Drops a pending share on the operator's request. Members that keep their shares then have one signer fewer. Returns
/// false if there is no such share.
pub fn give_up(core: &Core, name: &str) -> bool {
    let pending = core.shares.pending().into_iter().find(|pending| pending.name == name);
    let Some(pending) = pending.filter(|pending| pending.decide(Fate::Dropped)) else { return false };
    remove_unfinished(&pending.dir);
    core.shares.end_pending(&pending);
    true
}

/// Whether a wallet with this name is pending.
pub(crate) fn is_pending(core: &Core, name: &str) -> bool {
    core.shares.pending().iter().any(|pending| pending.name == name)
}

/// Answers an outcome query from a member that did not see key generation finish.
pub fn asked(core: &Arc<Core>, from: MemberId, topic: Topic, ceremony: SessionId) {
    // Look in lifecycle order (running, pending, active), so that a wallet that advances concurrently is found by the
    // next lookup.
    let running = core.sessions.is_open(&ceremony) || !core.knows_its_shares();
    let pending = core.shares.pending().into_iter().find(|pending| pending.wallet == topic.wallet);
    let making = match (pending, core.shares.holding(&topic.wallet)) {
        (Some(pending), _) => pending.making(),
        (None, Some(holding)) => living(core, &holding),
        // A member drops its share if all others answer "unknown", so never give that answer while an unopened share
        // may be on disk.
        (None, None) if running => Making::Running,
        (None, None) => Making::Unknown,
    };
    let making = match making {
        Making::Kept(kept) if kept.keys.roster.index_of(&from).is_none() => Making::Running,
        other => other,
    };
    core.peers.send(&topic, 0, from, &Message::Making(making));
}

/// Returns the proof that a wallet is active on this member.
fn living(core: &Core, holding: &Holding) -> Making {
    let keys = || (holding.epoch() == Epoch(0)).then(|| (**holding.public()).clone());
    let kept = stored_acknowledgements(holding.db()).or_else(|| Some(Kept::new(keys()?, core.identity())));
    kept.map_or(Making::Running, |kept| Making::Kept(Box::new(kept)))
}

/// Queries the other members about every pending wallet, then activates it, drops it or leaves it pending.
pub async fn resolve_pending(core: &Arc<Core>) {
    // Query concurrently, so that an unresponsive member costs only one timeout.
    let all = core.shares.pending();
    let fates = join_all(all.iter().map(|pending| decide(core, pending))).await;
    for (pending, fate) in all.into_iter().zip(fates) {
        let Some(fate) = fate else { continue };
        if fate == Fate::Dropped {
            tracing::info!(wallet = pending.name, "a wallet whose making never ended is dropped");
            remove_unfinished(&pending.dir);
            core.shares.end_pending(&pending);
            continue;
        }
        match activate(core, &pending) {
            Ok(holding) => {
                core.shares.end_pending(&pending);
                if let Some(host) = core.host() {
                    host.wallet_made(&holding).await;
                }
            }
            Err(error) => {
                tracing::error!(wallet = pending.name, %error, "a wallet could not be opened");
                pending.undecided();
            }
        }
    }
}

/// Queries the other members once for a wallet's outcome, and adopts any proof that they return.
pub(crate) async fn ask(core: &Core, pending: &Pending) -> Vec<Making> {
    let topic = core.peers.fresh_topic(pending.wallet, Epoch(0));
    let read = |message: &Message| match message {
        Message::Making(making) => Some(making.clone()),
        _ => None,
    };
    let said = answers(core, topic, &pending.members, &Message::AskOutcome(pending.ceremony), read, |_| false).await;
    for making in &said {
        if let Making::Kept(shown) = making {
            pending.learn(shown);
        }
    }
    said
}

/// Decides how the caller must resolve a pending share. Returns `None` if the outcome is still unknown or another
/// caller is resolving it.
pub(crate) async fn decide(core: &Core, pending: &Pending) -> Option<Fate> {
    let said = ask(core, pending).await;
    let others = pending.members.iter().filter(|member| **member != core.me()).count();
    let all_say = |is: fn(&Making) -> bool| said.len() == others && said.iter().all(is);
    // Hold the lock so that no acknowledgement is signed for a share that is being dropped.
    let kept = pending.kept();
    let fate = match &*kept {
        Some(kept) if kept.waiting().is_empty() => Some(Fate::Live),
        Some(_) => all_say(|making| *making == Making::Unknown).then_some(Fate::Dropped),
        None => all_say(|making| matches!(making, Making::Unknown | Making::Signed)).then_some(Fate::Dropped),
    };
    fate.filter(|fate| pending.decide(*fate))
}

/// Collects the members' reports on the outcome of an epoch, until there are enough or every reachable member has
/// answered.
pub async fn outcomes(
    core: &Core,
    topic: Topic,
    members: &[MemberId],
    question: &Message,
    is_enough: impl Fn(&[Outcome]) -> bool,
) -> Vec<Outcome> {
    let read = |message: &Message| match message {
        Message::Outcome(outcome) => Some(*outcome),
        _ => None,
    };
    answers(core, topic, members, question, read, is_enough).await
}

async fn answers<T>(
    core: &Core,
    topic: Topic,
    members: &[MemberId],
    question: &Message,
    read: impl Fn(&Message) -> Option<T>,
    is_enough: impl Fn(&[T]) -> bool,
) -> Vec<T> {
    let info = core.session_info(&topic, SessionKind::Probe, core.me());
    let Ok(inbox) = core.sessions.open(info) else { return Vec::new() };
    let link = Link::new(&core.peers, topic, inbox, members.iter().copied());
    let mut replies = link.gather(question);
    let mut said = Vec::new();
    let deadline = Instant::now() + OUTCOME_REPLY;
    while !is_enough(&said)
        && let Ok(Some(reply)) = replies.next(deadline, |message| read(message).is_some()).await
    {
        if let Reply::Answer(_, message) = reply {
            said.extend(read(&message));
        }
    }
    said
}

/// Opens the wallets on disk. Complete wallets are loaded, shares from unfinished key generations become pending, and
/// other leftovers of those are removed. A wallet that cannot be opened is logged and left untouched.
pub async fn open_all(core: &Core, names: &[String]) {
    for name in names {
        let dir = core.layout.wallet_dir(name);
        if !directory::is_ours(&dir) {
            continue;
        }
        if let Err(error) = open_one(core, name, &dir).await {
            core.shares.note_unopened(name);
            tracing::error!(wallet = name, %error, "the share of a wallet cannot be opened");
        }
    }
}

/// Opens one wallet's share.
pub async fn open_one(core: &Core, name: &str, dir: &Path) -> Result<(), HoldingError> {
    let db = open_when_free(core.env().store.as_ref(), &dir.join("db"), LET_GO).await?;
    let store = ShareStore::new(Arc::clone(&db), core.me());
    // A crash may have interrupted an erasure. If the scrub fails, it is retried once the wallet is open.
    if let Err(error) = store.scrub_if_due() {
        tracing::error!(wallet = name, %error, "erased shares may still be in the files");
    }
    let complete = directory::is_complete(dir);
    let making = |wallet| -> Result<(), HoldingError> {
        if let Some((ceremony, facts)) = directory::stored_facts(&db)? {
            let made_by = (SessionId(ceremony), &facts);
            core.shares.add_pending(Arc::new(Pending::new(
                core.identity(),
                core.layout.seal_key(),
                name,
                dir,
                Arc::clone(&db),
                wallet,
                made_by,
            )?));
        }
        Ok(())
    };
    if directory::has_share(&db, core.me())? && store.has_share()? {
        let wallet = directory::wallet_of(&db, core.me())?;
        let is_made = store.public()?.is_some_and(|keys| keys.epoch > Epoch(0));
        if complete && !joins::is_unfinished(&db)? {
            core.hold(Arc::new(Holding::open(name, dir, db, &core.layout.seal_key(), core.me())?));
        } else if is_made {
            // A share that this member received in a reshare took effect just before the process exited. Activate it
            // without waiting for the outcome of any later epoch that this member has signed for.
            join::live(&Join { name: name.to_owned(), wallet, dir: dir.to_owned(), db }, core)?;
        } else {
            making(wallet)?;
        }
    } else if let Some(promised) = store.promised()?.first() {
        if promised.epoch == Epoch(0) {
            making(promised.wallet)?;
            core.shares.note_opened(name);
            return Ok(());
        }
        // The other members may still certify a share that this member received in a reshare.
        core.shares.add_join(Arc::new(Join {
            name: name.to_owned(),
            wallet: promised.wallet,
            dir: dir.to_owned(),
            db,
        }));
    } else if complete {
        tracing::info!(wallet = name, "this node has left the quorum of this wallet, or has lost its share");
    } else {
        drop((store, db));
        remove_unfinished(dir);
    }
    core.shares.note_opened(name);
    Ok(())
}
