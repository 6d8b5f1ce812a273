//! `exporthistory`: a statement whose rows add up to the change in the confirmed balance.
//!
//! A block may have an earlier time than its parent. So a transaction is dated by the latest time of the wallets' blocks up to its
//! own. A period is then a run of consecutive blocks, and ends with the balance after one of them.

use std::collections::BTreeSet;
use std::ops::Range;

use bitcoin::{BlockHash, Network, OutPoint, SignedAmount, Txid};
use keyless_api::books::{FallbackSpends, Statement};

use super::dates;
use super::moves::{self, Moves};
use super::scope::Scope;
use super::summary::{Summary, can_confirm};
use super::versions::Notes;
use crate::amount;
use crate::args::Args;
use crate::backend::Ctx;
use crate::wallet::backend::{InBlock, Ledger, Result, ask};
use crate::wallet::entries::{minus, plus};
use crate::wallet::{params, select};

const HEADER: &str = "Date (UTC),Transaction,Type,Address,Label,Note,Amount (BTC),Balance (BTC)";
const TIPS_DIFFER: &str = "The wallets were read at different blocks, so a move may show on one side only. Try again.";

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

/// What a confirmed transaction does to one wallet.
struct Booking {
    /// The wallet's index in the scope.
    wallet: usize,
    txid: Txid,
    block: InBlock,
    net: SignedAmount,
}

#[derive(Default)]
struct Period {
    opening: SignedAmount,
    /// In the order of the chain, each with its date.
    bookings: Vec<(u64, Booking)>,
    unconfirmed: BTreeSet<Txid>,
    /// The last block of each wallet.
    tips: BTreeSet<BlockHash>,
}

impl Period {
    fn read(scope: &Scope, times: &Range<u64>) -> Result<Self> {
        let mut period = Self::default();
        let mut confirmed = Vec::new();
        for (wallet, handle) in scope.wallets.iter().enumerate() {
            select::query(handle.as_ref(), |ledger| {
                period.tips.insert(ledger.tip().hash);
                for txid in ledger.txids() {
                    let Some(tx) = ledger.transaction(&txid, false) else { continue };
                    if let Some(block) = tx.block {
                        confirmed.push(Booking { wallet, txid, block, net: plus(tx.credit) - plus(tx.debit) });
                    } else if can_confirm(&tx) {
                        period.unconfirmed.insert(txid);
                    }
                }
            })?;
        }
        // A move leaves one wallet before it enters the other, so that no balance counts it twice.
        confirmed.sort_unstable_by_key(|booking| (booking.block.height, booking.block.index, booking.net));
        let mut date = 0;
        for booking in confirmed {
            date = booking.block.time.max(date);
            if date < times.start {
                period.opening += booking.net;
            } else if date < times.end {
                period.bookings.push((date, booking));
            }
        }
        Ok(period)
    }
}

/// A payment, a receipt or a fee.
struct Row {
    /// The CSV cells from the type to the note.
    description: String,
    change: SignedAmount,
}

/// What the rows of one wallet need beside its ledger.
struct Context {
    moves: Moves,
    by_fallback: BTreeSet<Txid>,
    /// Whether a move has a type of its own.
    types_moves: bool,
    network: Network,
}

impl Context {
    fn rows(&self, ledger: &dyn Ledger, txid: Txid) -> Vec<Row> {
        let Some(summary) = Summary::of(ledger, txid) else { return Vec::new() };
        let notes = Notes::of(ledger, txid, &summary.tx);
        let row = |kind: &str, address: &str, label: &str, vout: Option<u32>, change: SignedAmount| {
            let moved = vout.and_then(|vout| self.moves.note(OutPoint { txid, vout }, change.is_positive()));
            let is_move = self.types_moves && moved.is_some() && matches!(kind, "send" | "receive");
            let kind = if is_move { moves::CATEGORY } else { kind };
            let taken = self.by_fallback.contains(&txid).then(|| "Spent by the fallback key".to_owned());
            let of_output = vout.and_then(|vout| notes.of_output(vout));
            let texts = taken.into_iter().chain(moved).chain(notes.comment()).chain(of_output);
            let note = text_cell(&Vec::from_iter(texts).join(" / "));
            Row { description: format!("{kind},{address},{},{note}", text_cell(label)), change }
        };
        let mut rows = Vec::new();
        for flow in &summary.flows {
            let address = flow.script.as_ref().and_then(|script| params::address_of(script, self.network));
            let address = address.map(|address| address.to_string()).unwrap_or_default();
            let label = flow.script.as_ref().and_then(|script| ledger.label(script));
            rows.push(row(summary.category, &address, &label.unwrap_or_default(), flow.vout, flow.amount));
        }
        if let Some(fee) = summary.fee {
            let kind = if summary.flows.is_empty() { format!("{} fee", summary.category) } else { "fee".to_owned() };
            rows.push(row(&kind, "", "", None, minus(fee)));
        }
        rows
    }
}

/// The text of a statement, and the balance in its last row.
struct Csv {
    text: String,
    balance: SignedAmount,
    has_wallet_column: bool,
}

impl Csv {
    fn new(balance: SignedAmount, has_wallet_column: bool) -> Self {
        let text = format!("{HEADER}{}\r\n", if has_wallet_column { ",Wallet" } else { "" });
        Self { text, balance, has_wallet_column }
    }

    fn write(&mut self, date: &str, txid: &str, row: &Row, wallet: &str) {
        self.balance += row.change;
        let [change, balance] = [row.change, self.balance].map(|amount| amount::signed_to_value(amount).compact());
        let wallet = if self.has_wallet_column { format!(",{}", text_cell(wallet)) } else { String::new() };
        self.text += &format!("{date},{txid},{},{change},{balance}{wallet}\r\n", row.description);
    }

    /// A row that changes nothing. It has no date at an open end of the period.
    fn write_balance(&mut self, kind: &str, time: Option<u64>) {
        let row = Row { description: format!("{kind} balance,,,"), change: SignedAmount::ZERO };
        self.write(&time.map(dates::text).unwrap_or_default(), "", &row, "");
    }
}

pub(super) async fn exporthistory(ctx: Ctx, args: Args) -> Result<Statement> {
    let scope = Scope::read(&ctx, args.get(2)).await?;
    let network = ctx.wallets()?.network();
    let times = dates::range(args.opt_str(0)?, args.opt_str(1)?)?;
    // Asked before and after, because a scan may begin or end meanwhile.
    let earlier_warnings = scope.balance_warnings();
    let period = Period::read(&scope, &times)?;
    let mut rows = Vec::from_iter(period.bookings.iter().map(|_| ("", Vec::new())));
    let mut unmarked_moves = BTreeSet::new();
    for (index, wallet) in scope.wallets.iter().enumerate() {
        let mut moves = Moves::read(&ctx, wallet.as_ref()).await?;
        unmarked_moves.extend(std::mem::take(&mut moves.warnings));
        let by_fallback = ask(wallet.as_ref(), FallbackSpends).await.unwrap_or_default();
        let context = Context { moves, by_fallback, types_moves: scope.is_treasury, network };
        select::query(wallet.as_ref(), |ledger| {
            for ((_, booking), slot) in period.bookings.iter().zip(&mut rows) {
                if booking.wallet == index {
                    *slot = (wallet.name(), context.rows(ledger, booking.txid));
                }
            }
        })?;
    }
    let mut csv = Csv::new(period.opening, scope.wallets.len() > 1);
    let has_balances = args.get(2).member("balances").as_bool().unwrap_or(false);
    if has_balances {
        csv.write_balance("opening", (times.start > 0).then_some(times.start));
    }
    for ((date, booking), (wallet, rows)) in period.bookings.iter().zip(rows) {
        let date = dates::text(*date);
        let txid = booking.txid.to_string();
        rows.iter().for_each(|row| csv.write(&date, &txid, row, wallet));
    }
    if has_balances {
        csv.write_balance("closing", (times.end < u64::MAX).then(|| times.end - 1));
    }
    let mut warnings = Some(scope.balance_warnings()).filter(|now| !now.is_empty()).unwrap_or(earlier_warnings);
    warnings.extend(unmarked_moves);
    warnings.extend(scope.warnings);
    warnings.extend((period.tips.len() > 1).then(|| TIPS_DIFFER.to_owned()));
    Ok(Statement {
        opening_balance: period.opening,
        closing_balance: csv.balance,
        unconfirmed: period.unconfirmed.len() as u64,
        csv: csv.text,
        warnings,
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
