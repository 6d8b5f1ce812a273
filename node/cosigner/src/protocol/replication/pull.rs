//! Fetches the facts that another member has and this one lacks.
//!
//! For each log that differs, a pull first asks for the facts after this member's latest. If the log still differs, a fact
//! was skipped, lost or sent in two versions, and the pull compares the log chunk by chunk.

use std::sync::Arc;

use bitcoin::Txid;
use keyless_signer::error::facts::FactError;
use keyless_signer::wire::facts::{Fact, LogId, MAX_VALUE_BYTES, Position};
use tss_wallet::{MemberId, WalletId};

use crate::context::host::HostSlot;
use crate::context::parts::{Replication, Transport};
use crate::env::sleep;
use crate::protocol::replication::authors::is_author;
use crate::protocol::replication::{freezes, retirement, suspensions};
use crate::session::channel::{Received, Session};
use crate::session::clock::slowest_transfer;
use crate::session::table::SessionKind;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::timeouts::{FACT_PULL_INTERVAL, FACT_REPLY, FACT_TURN, Timeout};
use crate::wire::Message;
use crate::wire::replication::{Digest, Head, PAGE_BYTES, Range, Reply, Request};

#[derive(Debug)]
enum PullError {
    /// The member did not answer as the protocol requires, or has left, or this member is stopping.
    Interrupted,
    Facts(FactError),
}

impl From<FactError> for PullError {
    fn from(error: FactError) -> Self {
        Self::Facts(error)
    }
}

pub(super) fn report(share_state: &EpochState, member: MemberId, error: &FactError) {
    match error {
        FactError::State(_) => tracing::warn!(wallet = share_state.name(), %member, %error, "replication failed"),
        _ => tracing::debug!(wallet = share_state.name(), %member, %error, "shared records not accepted"),
    }
}

/// Stores facts of known authors, and has the ledger apply them.
pub(super) fn merge(host: &HostSlot, share_state: &EpochState, facts: &[Fact]) -> Result<usize, FactError> {
    let new = share_state.facts().merge(facts)?;
    if let Some(host) = host.get().filter(|_| new > 0) {
        host.facts_received(share_state.wallet());
    }
    Ok(new)
}

/// Handles another member's digest.
pub(super) fn on_digest(cx: Replication<'_>, share_state: &EpochState, member: MemberId, digest: Digest) {
    if digest != share_state.facts().digest() {
        share_state.exchange().request_pull(member);
        return start(cx, share_state, member);
    }
    for head in share_state.facts().heads() {
        share_state.exchange().note_reconciled(member, head.log, head.latest);
    }
    let is_first = cx.peers.is_online(&member) && share_state.exchange().note_caught_up(member);
    if let Some(host) = cx.host.get().filter(|_| is_first) {
        host.facts_received(share_state.wallet());
    }
}

/// Starts a pull in the background, if one is needed and none is running.
pub(super) fn start(cx: Replication<'_>, share_state: &EpochState, member: MemberId) {
    if !share_state.exchange().begin_pull(member) {
        return;
    }
    let (wallet, exchange) = (share_state.wallet(), Arc::clone(share_state.exchange()));
    cx.spawn(async move |cx| {
        loop {
            let has_succeeded = from_member(cx, wallet, member, None).await;
            sleep(FACT_PULL_INTERVAL).await;
            exchange.end_pull(member, has_succeeded);
            // The maintenance tick repeats a failed pull.
            if !has_succeeded {
                return;
            }
            cx.host.get().iter().for_each(|host| host.facts_received(wallet));
            if !exchange.begin_pull(member) {
                return;
            }
        }
    });
}

/// Sends a request in a session of its own, and waits for the reply.
pub(super) async fn ask(
    cx: Transport<'_>,
    shares: &Shares,
    wallet: WalletId,
    member: MemberId,
    request: Request,
    timeout: Timeout,
) -> Option<Reply> {
    let header = cx.peers.fresh_header(wallet, shares.of_member(&wallet, &member)?.epoch());
    let inbox = cx.sessions.open(cx.session_info(&header, SessionKind::Probe, cx.me())).ok()?;
    let channel = Session::new(cx.peers, header, inbox, [member]);
    channel.allow_transfer(slowest_transfer((PAGE_BYTES + MAX_VALUE_BYTES) as u64));
    if !channel.send(member, 0, &Message::Replicate(request)) {
        return None;
    }
    match channel.next(channel.deadline(timeout)).await {
        Received::Message(_, Message::Replicated(reply)) => Some(reply),
        _ => None,
    }
}

/// Pulls everything from one member. Returns false if the pull did not finish.
pub(super) async fn from_member(
    cx: Replication<'_>,
    wallet: WalletId,
    member: MemberId,
    including: Option<Txid>,
) -> bool {
    let pull = Pull { cx, wallet, member };
    let result = pull.run(including).await;
    if let (Err(PullError::Facts(error)), Ok(share_state)) = (&result, pull.share_state()) {
        report(&share_state, member, error);
    }
    result.is_ok()
}

/// It looks the share up for each step, so that a long pull keeps no earlier epoch's share in memory.
struct Pull<'a> {
    cx: Replication<'a>,
    wallet: WalletId,
    member: MemberId,
}

impl Pull<'_> {
    fn share_state(&self) -> Result<Arc<EpochState>, PullError> {
        let share_state = self.cx.shares.of_member(&self.wallet, &self.member);
        share_state.filter(|share_state| !share_state.suspended().contains(&self.member)).ok_or(PullError::Interrupted)
    }

    async fn ask(&self, request: Request) -> Option<Reply> {
        ask(self.cx.transport(), self.cx.shares, self.wallet, self.member, request, FACT_REPLY).await
    }

    fn own_head(&self, log: &LogId) -> Result<Option<Head>, PullError> {
        Ok(self.share_state()?.facts().head(log))
    }

    async fn run(&self, including: Option<Txid>) -> Result<(), PullError> {
        let Some(Reply::Heads(mut heads)) = self.ask(Request::Heads { including }).await else {
            return Err(PullError::Interrupted);
        };
        // Settings come first: they say which transactions were abandoned, and who the former members are.
        // This member's own lead them: after a restore, they say which freezes it had lifted, and whom it had suspended.
        heads.sort_by_key(|head| (head.log.class, head.log.author != self.cx.me(), head.log.author));
        heads.dedup_by_key(|head| head.log);
        loop {
            let (count, mut unknown) = (heads.len(), Vec::new());
            for head in heads {
                if is_author(&*self.share_state()?, &head.log.author)? {
                    self.pull_log(&head).await?;
                } else {
                    unknown.push(head);
                }
            }
            // The logs just pulled may vouch for further authors.
            if unknown.len() == count {
                return Ok(());
            }
            heads = unknown;
        }
    }

    async fn pull_log(&self, theirs: &Head) -> Result<(), PullError> {
        let log = theirs.log;
        let latest = |head: Option<Head>| head.map(|head| head.latest);
        while latest(self.own_head(&log)?) < Some(theirs.latest) {
            let tail = |share_state: &EpochState| {
                Ok(Range { log, after: latest(share_state.facts().head(&log)), chunks: Vec::new(), to_end: true })
            };
            let (range, resume_after) = self.pull_page(tail).await?;
            // The second condition: the facts were not kept.
            if resume_after.is_none() || latest(self.own_head(&log)?) == range.after {
                break;
            }
        }
        let own = self.own_head(&log)?;
        if own.is_none_or(|own| own.digest != theirs.digest) {
            // While the author keeps writing, the digests differ anyway. Compare only what is new since the last comparison then.
            let is_growing = latest(own) != Some(theirs.latest);
            let reconciled = self.share_state()?.exchange().reconciled(self.member, &log);
            self.compare(log, reconciled.filter(|_| is_growing)).await?;
        }
        self.share_state()?.exchange().note_reconciled(self.member, log, theirs.latest);
        Ok(())
    }

    async fn compare(&self, log: LogId, mut after: Option<Position>) -> Result<(), PullError> {
        loop {
            let (range, resume_after) = self.pull_page(|share_state| share_state.facts().describe(log, after)).await?;
            after = match resume_after {
                Some(resume_after) => Some(resume_after),
                None if range.to_end => return Ok(()),
                None => range.chunks.last().map(|chunk| chunk.last),
            };
        }
    }

    /// Asks for a range and stores the answer. Returns the range, and where the answer ended if its page was full.
    async fn pull_page(
        &self,
        range: impl FnOnce(&EpochState) -> Result<Range, FactError>,
    ) -> Result<(Range, Option<Position>), PullError> {
        let share_state = self.share_state()?;
        // A slow member must not hold up the pulls from the others for long.
        let _turn = tokio::time::timeout(FACT_TURN, share_state.exchange().turn.lock()).await;
        let range = range(&share_state)?;
        let Some(Reply::Page(page)) = self.ask(Request::Range(range.clone())).await else {
            return Err(PullError::Interrupted);
        };
        // A full page ends at a fact of its own, so a member cannot keep a pull going with empty pages.
        let is_advancing = page.resume_after.is_none_or(|resume| {
            Some(resume) > range.after && page.facts.last().is_some_and(|last| last.sequence >= resume.sequence)
        });
        if !is_advancing || page.facts.iter().any(|fact| fact.log() != range.log) {
            return Err(PullError::Interrupted);
        }
        freezes::on_facts(self.cx.publishing(), &share_state, &page.facts);
        suspensions::recover(self.cx, &share_state, &page.facts)?;
        retirement::recover(self.cx, &share_state, &page.facts)?;
        merge(self.cx.host, &share_state, &page.facts)?;
        Ok((range, page.resume_after))
    }
}
