//! `exporthistory`: a statement whose rows add up to the change in the confirmed balance.

use bitcoin::{OutPoint, SignedAmount};

use super::dates;
use super::summary::{Flow, Summary};
use crate::amount;
use crate::args::Args;
use crate::backend::Ctx;
use crate::json::Value;
use crate::table::RpcResult;
use crate::wallet::entries::minus;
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

pub(super) async fn exporthistory(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets()?.network();
    let times = dates::range(args.opt_str(0)?, args.opt_str(1)?)?;
    let (mut opening, mut unconfirmed, mut listed) = (SignedAmount::ZERO, 0_u64, Vec::new());
    select::query(wallet.as_ref(), |ledger| {
        for summary in ledger.txids().into_iter().filter_map(|txid| Summary::of(ledger, txid)) {
            match summary.tx.block {
                Some(block) if block.time < times.start => opening += summary.net(),
                Some(block) if times.contains(&block.time) => {
                    let label = |flow: &Flow| flow.script.as_ref().and_then(|script| ledger.label(script));
                    let note = |flow: &Flow| ledger.output_note(&OutPoint::new(summary.txid, flow.vout?));
                    let labels: Vec<_> = summary.flows.iter().map(|flow| (label(flow), note(flow))).collect();
                    listed.push(((block.height, block.index), summary, labels));
                }
                _ => unconfirmed += u64::from(summary.status == "unconfirmed"),
            }
        }
    })?;
    listed.sort_by_key(|(position, ..)| *position);
    let (mut csv, mut balance) = (HEADER.to_owned(), opening);
    for (_, summary, labels) in listed {
        let (date, txid) = (dates::text(summary.time()), summary.txid);
        let mut write = |kind: &str, address: &str, label: &str, of_output: Option<&str>, change: SignedAmount| {
            let note =
                text_cell(&Vec::from_iter(summary.tx.comment.as_deref().into_iter().chain(of_output)).join(" / "));
            balance += change;
            let [change, balance] = [change, balance].map(|amount| amount::signed_to_value(amount).compact());
            csv += &format!("{date},{txid},{kind},{address},{},{note},{change},{balance}\r\n", text_cell(label));
        };
        for (flow, (label, note)) in summary.flows.iter().zip(labels) {
            let address = flow.script.as_ref().and_then(|script| params::address_of(script, network));
            let address = address.map(|address| address.to_string()).unwrap_or_default();
            write(summary.category, &address, &label.unwrap_or_default(), note.as_deref(), flow.amount);
        }
        if let Some(fee) = summary.fee {
            let kind = if summary.flows.is_empty() { format!("{} fee", summary.category) } else { "fee".to_owned() };
            write(&kind, "", "", None, minus(fee));
        }
    }
    let out = Value::obj().with("opening_balance", opening).with("closing_balance", balance);
    Ok(out.with("unconfirmed", unconfirmed).with("csv", csv))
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
