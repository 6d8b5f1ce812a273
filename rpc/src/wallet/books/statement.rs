//! `exporthistory`: a statement whose rows add up to the change in the confirmed balance.
//!
//! A block may have an earlier time than its parent. So a transaction is dated by the latest time of the wallet's blocks up to its
//! own. A period is then a run of consecutive blocks, and ends with the balance after one of them.

use std::collections::BTreeSet;
use std::ops::Range;

use bitcoin::{Network, OutPoint, SignedAmount, Txid};
use keyless_api::books::{FallbackSpends, Statement};

use super::dates;
use super::moves::Moves;
use super::summary::{Summary, can_confirm};
use super::versions::Notes;
use crate::amount;
use crate::args::Args;
use crate::backend::Ctx;
use crate::wallet::backend::{Ledger, Result, ask};
use crate::wallet::entries::{minus, plus};
use crate::wallet::{params, select};

const HEADER: &str = "Date (UTC),Transaction,Type,Address,Label,Note,Amount (BTC),Balance (BTC)\r\n";

/// A quoted cell that no spreadsheet evaluates. Some split a row at semicolons or tabs whatever its quotes say, so an
/// apostrophe also precedes a formula after one of those.
fn text_cell(text: &str) -> String {
    let (mut cell, mut may_start_cell) = (String::new(), true);
    for character in text.chars() {
        if may_start_cell && "=+-@＝＋－＠".contains(character) {
            cell.push('\'');
        }
        let is_skipped = character.is_whitespace() || character.is_control() || character == '"';
        may_start_cell = ";\t\r\n".contains(character) || (may_start_cell && is_skipped);
        cell.push(character);
    }
    if cell.is_empty() { cell } else { format!("\"{}\"", cell.replace('"', "\"\"")) }
}

#[derive(Default)]
struct Period {
    opening: SignedAmount,
    /// In the order of the chain, each with its date.
    transactions: Vec<(u64, Txid)>,
    unconfirmed: u64,
}

impl Period {
    fn read(ledger: &dyn Ledger, times: &Range<u64>) -> Self {
        let (mut period, mut confirmed) = (Self::default(), Vec::new());
        for txid in ledger.txids() {
            let Some(tx) = ledger.transaction(&txid, false) else { continue };
            match tx.block {
                Some(block) => confirmed.push((block, txid, plus(tx.credit) - plus(tx.debit))),
                None => period.unconfirmed += u64::from(can_confirm(&tx)),
            }
        }
        confirmed.sort_unstable_by_key(|(block, ..)| (block.height, block.index));
        let mut date = 0;
        for (block, txid, net) in confirmed {
            date = block.time.max(date);
            if date < times.start {
                period.opening += net;
            } else if date < times.end {
                period.transactions.push((date, txid));
            }
        }
        period
    }

    /// The CSV, and the balance in its last row.
    fn rows(
        &self,
        ledger: &dyn Ledger,
        moves: &Moves,
        by_fallback: &BTreeSet<Txid>,
        network: Network,
    ) -> (String, SignedAmount) {
        let (mut csv, mut balance) = (HEADER.to_owned(), self.opening);
        for &(date, txid) in &self.transactions {
            let Some(summary) = Summary::of(ledger, txid) else { continue };
            let (date, notes) = (dates::text(date), Notes::of(ledger, txid, &summary.tx));
            let mut write = |kind: &str, address: &str, label: &str, vout: Option<u32>, change: SignedAmount| {
                let moved = vout.and_then(|vout| moves.note(OutPoint { txid, vout }, change.is_positive()));
                let taken = by_fallback.contains(&txid).then(|| "Spent by the fallback key".to_owned());
                let texts = taken
                    .into_iter()
                    .chain(moved)
                    .chain(notes.comment())
                    .chain(vout.and_then(|vout| notes.of_output(vout)));
                let note = text_cell(&Vec::from_iter(texts).join(" / "));
                balance += change;
                let [change, balance] = [change, balance].map(|amount| amount::signed_to_value(amount).compact());
                csv += &format!("{date},{txid},{kind},{address},{},{note},{change},{balance}\r\n", text_cell(label));
            };
            for flow in &summary.flows {
                let address = flow.script.as_ref().and_then(|script| params::address_of(script, network));
                let address = address.map(|address| address.to_string()).unwrap_or_default();
                let label = flow.script.as_ref().and_then(|script| ledger.label(script));
                write(summary.category, &address, &label.unwrap_or_default(), flow.vout, flow.amount);
            }
            if let Some(fee) = summary.fee {
                let kind =
                    if summary.flows.is_empty() { format!("{} fee", summary.category) } else { "fee".to_owned() };
                write(&kind, "", "", None, minus(fee));
            }
        }
        (csv, balance)
    }
}

pub(super) async fn exporthistory(ctx: Ctx, args: Args) -> Result<Statement> {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets()?.network();
    let times = dates::range(args.opt_str(0)?, args.opt_str(1)?)?;
    // Asked before and after, because a scan may begin or end meanwhile.
    let earlier_warning = wallet.balance_warning();
    let moves = Moves::read(&ctx, wallet.as_ref()).await?;
    let by_fallback = ask(wallet.as_ref(), FallbackSpends).await.unwrap_or_default();
    let statement = select::query(wallet.as_ref(), |ledger| {
        let period = Period::read(ledger, &times);
        let (csv, closing_balance) = period.rows(ledger, &moves, &by_fallback, network);
        let (opening_balance, unconfirmed) = (period.opening, period.unconfirmed);
        Statement { opening_balance, closing_balance, unconfirmed, csv, warnings: Vec::new() }
    })?;
    Ok(Statement {
        warnings: Vec::from_iter(wallet.balance_warning().or(earlier_warning).into_iter().chain(moves.warnings)),
        ..statement
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_starts_a_formula() {
        for (text, cell) in [
            ("=1+1", "\"'=1+1\""),
            (" \t@SUM(A1)", "\" \t'@SUM(A1)\""),
            ("a;-2\n+3", "\"a;'-2\n'+3\""),
            ("a;\"=1", "\"a;\"\"'=1\""),
            ("Smith-Jones, a@b", "\"Smith-Jones, a@b\""),
            ("", ""),
        ] {
            assert_eq!(text_cell(text), cell);
        }
    }
}
