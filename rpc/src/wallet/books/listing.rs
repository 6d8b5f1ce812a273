//! `listhistory`: one row for each transaction, also for those that pay only change.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashSet};
use std::ops::{ControlFlow, Range};

use bitcoin::{Network, OutPoint, ScriptBuf, TxOut, Txid};
use keyless_api::books::{Category, Detail, Entry, History, Version};
use keyless_api::named;

use super::dates;
use super::moves::Moves;
use super::paging::{Paging, one_of};
use super::search::Word;
use super::summary::{self, CATEGORIES, Flow, STATUSES, Summary};
use super::versions::Notes;
use crate::args::Args;
use crate::backend::Ctx;
use crate::wallet::backend::{Ledger, Outline, Result};
use crate::wallet::{params, select};

/// A word, with the addresses whose labels and the transactions whose notes contain it.
struct Sought {
    word: Word,
    labelled: HashSet<ScriptBuf>,
    noted: HashSet<Txid>,
    /// The rivals of the transactions whose notes contain it, which may show those notes.
    rivals: HashSet<Txid>,
}

impl Sought {
    fn all(ledger: &dyn Ledger, words: Vec<Word>) -> Vec<Self> {
        if words.is_empty() {
            return Vec::new();
        }
        let of_outputs = ledger.output_notes().into_iter().map(|(output, text)| (output.txid, text));
        let notes = Vec::from_iter(of_outputs.chain(ledger.comments_of_rivals()));
        let sought = |word: Word| {
            let noted: HashSet<Txid> =
                notes.iter().filter(|(_, text)| word.is_in(text)).map(|(txid, _)| *txid).collect();
            Self {
                labelled: ledger
                    .find_labels(&|_, label| word.is_in(label))
                    .into_iter()
                    .map(|entry| entry.script)
                    .collect(),
                rivals: noted
                    .iter()
                    .filter(|txid| ledger.may_conflict(txid))
                    .flat_map(|txid| ledger.conflicts(txid))
                    .collect(),
                noted,
                word,
            }
        };
        words.into_iter().map(sought).collect()
    }

    fn is_in(&self, ledger: &dyn Ledger, outline: &Outline<'_>) -> bool {
        let Self { word, labelled, noted, rivals } = self;
        let shows_word =
            |notes: Notes<'_>| notes.shown(outline.outputs.len()).iter().any(|(.., text)| word.is_in(text));
        // The other outputs of a deposit are its sender's business.
        let is_found = |TxOut { value, script_pubkey: script }: &TxOut| {
            (word.is_amount(*value) || labelled.contains(script) || word.starts_address(script))
                && (ledger.is_mine(script) || outline.own_funding(ledger).is_some())
        };
        // Reading the outputs costs more than all the rest.
        let may_be_in_output = word.is_amount_or_address() || !labelled.is_empty();
        [outline.comment, outline.comment_to].into_iter().flatten().any(|text| word.is_in(text))
            || word.is_in_id(&outline.txid)
            || noted.contains(&outline.txid)
            || (may_be_in_output && outline.outputs.iter().any(is_found))
            || (rivals.contains(&outline.txid) && Notes::find(ledger, outline.txid).is_some_and(shows_word))
    }
}

struct Filter<'a> {
    /// A transaction must contain each.
    words: Vec<Sought>,
    category: Option<&'a str>,
    status: Option<&'a str>,
    times: Range<u64>,
    zero_coin_spenders: OnceCell<BTreeSet<Txid>>,
}

impl Filter<'_> {
    /// Whether another transaction that passes the filter stands for this one.
    fn shows_elsewhere(&self, ledger: &dyn Ledger, outline: &Outline<'_>) -> bool {
        // A deep page asks about every row that it skips, and few have a rival.
        let may_belong = ledger.may_conflict(&outline.txid)
            && (!outline.is_confirmed || outline.outputs.iter().all(|output| ledger.is_mine(&output.script_pubkey)));
        may_belong
            && Summary::of(ledger, outline.txid).is_some_and(|own| {
                let stands_for_it =
                    |rival: &Summary| own.belongs_to(rival) && self.admits(ledger, &rival.tx.outline(rival.txid));
                own.rivals(ledger).iter().any(stands_for_it)
            })
    }

    /// The cheapest checks come first. Only a transaction outside a block needs its summary.
    fn admits(&self, ledger: &dyn Ledger, outline: &Outline<'_>) -> bool {
        let has_status = |status: &str| match (outline.is_confirmed, status == "confirmed") {
            (false, false) => Summary::of(ledger, outline.txid).is_some_and(|summary| summary.status == status),
            (is_confirmed, wants_confirmed) => is_confirmed && wants_confirmed,
        };
        let spends_zero_coin =
            || self.zero_coin_spenders.get_or_init(|| ledger.zero_coin_spenders()).contains(&outline.txid);
        self.times.contains(&outline.time)
            && self.status.is_none_or(has_status)
            && self.words.iter().all(|word| word.is_in(ledger, outline))
            && self.category.is_none_or(|category| category == summary::category(ledger, outline, spends_zero_coin))
    }
}

pub(super) async fn listhistory(ctx: Ctx, args: Args) -> Result<History> {
    let wallet = select::synced(&ctx).await?;
    let (options, network) = (args.get(0), ctx.wallets()?.network());
    let Paging { count, mut skip } = Paging::read(options)?;
    let is_grouped = options.member("grouped").as_bool().unwrap_or(false);
    let only = params::optional(options, "txid", params::txid_of)?;
    let (category, status) = (one_of(options, "category", CATEGORIES)?, one_of(options, "status", STATUSES)?);
    let times = dates::range(options.member("from").as_str(), options.member("to").as_str())?;
    let (rows, more) = select::query(wallet.as_ref(), |ledger| {
        let filter = Filter {
            words: Sought::all(ledger, Word::all(options, network)),
            category,
            status,
            times,
            zero_coin_spenders: OnceCell::new(),
        };
        let (mut rows, mut more) = (Vec::new(), false);
        let mut take = |outline: Outline<'_>| {
            if !filter.admits(ledger, &outline)
                || (is_grouped && only.is_none() && filter.shows_elsewhere(ledger, &outline))
            {
                return ControlFlow::Continue(());
            }
            if skip > 0 {
                skip -= 1;
            } else if rows.len() < count {
                rows.extend(
                    Summary::of(ledger, outline.txid)
                        .map(|summary| (outline.txid, row(ledger, summary, is_grouped, network))),
                );
            } else {
                more = true;
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        match only {
            Some(txid) => _ = ledger.transaction(&txid, false).map(|found| take(found.outline(txid))),
            None => ledger.outlines(&mut take),
        }
        (rows, more)
    })?;
    let moves = Moves::among(&ctx, wallet.as_ref(), &rows.iter().map(|(txid, _)| *txid).collect()).await?;
    Ok(History { transactions: rows.into_iter().map(|(txid, row)| with_move(&moves, txid, row)).collect(), more })
}

/// A payment that also has other recipients is no move.
fn with_move(moves: &Moves, txid: Txid, row: Entry) -> Entry {
    let mut recipients = row.details.iter().map(|detail| moves.recipient(OutPoint { txid, vout: detail.vout? }));
    let first = recipients.next().flatten();
    let moved_to = first.filter(|_| row.category == Category::Send && recipients.all(|other| other == first)).cloned();
    let moved_from = moves.sender(txid).filter(|_| row.category == Category::Receive).cloned();
    Entry { moved_to, moved_from, ..row }
}

/// A transaction and its rivals, oldest first.
fn versions(ledger: &dyn Ledger, summary: &Summary) -> Vec<Version> {
    let rivals = summary.rivals(ledger);
    let mut all = Vec::from_iter(rivals.iter().chain([summary]));
    all.sort_by_key(|version| version.age());
    Vec::from_iter(all.into_iter().map(|version| {
        let (category, status) = (named(version.category), named(version.status));
        Version { txid: version.txid.to_string(), time: version.time(), category, status, fee: version.fee }
    }))
}

fn row(ledger: &dyn Ledger, summary: Summary, is_grouped: bool, network: Network) -> Entry {
    let versions = (is_grouped && !summary.tx.wallet_conflicts.is_empty()).then(|| versions(ledger, &summary));
    let notes = Notes::of(ledger, summary.txid, &summary.tx);
    let flows = summary.flows.iter().map(|&Flow { ref script, vout, amount }| Detail {
        vout,
        address: script.as_ref().and_then(|script| params::address_text(script, network)),
        label: script.as_ref().and_then(|script| ledger.label(script)),
        note: vout.and_then(|vout| notes.of_output(vout)),
        amount,
    });
    Entry {
        txid: summary.txid.to_string(),
        time: summary.time(),
        category: named(summary.category),
        status: named(summary.status),
        confirmations: summary.tx.confirmations,
        amount: summary.net(),
        fee: summary.fee,
        vsize: summary.tx.tx.vsize(),
        details: flows.collect(),
        comment: notes.comment(),
        moved_to: None,
        moved_from: None,
        replaces_txid: summary.replaces.map(|txid| txid.to_string()),
        replaced_by_txid: summary.replaced_by.map(|txid| txid.to_string()),
        versions: versions.unwrap_or_default(),
    }
}
