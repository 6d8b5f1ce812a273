//! `listhistory`: one row for each transaction, also for those that pay only change.

use std::ops::{ControlFlow, Range};

use bitcoin::{Network, Txid};

use super::dates;
use super::summary::{CATEGORIES, Flow, STATUSES, Summary};
use crate::amount;
use crate::args::{self, Args};
use crate::backend::Ctx;
use crate::error::RpcError;
use crate::json::Value;
use crate::table::RpcResult;
use crate::wallet::backend::{Ledger, Result};
use crate::wallet::{params, select};

const DEFAULT_COUNT: u32 = 20;
const MAX_COUNT: u32 = 10_000;

struct Filter<'a> {
    /// In lower case. A transaction must contain each.
    words: Vec<String>,
    category: Option<&'a str>,
    status: Option<&'a str>,
    times: Range<u64>,
    network: Network,
}

impl Filter<'_> {
    fn is_empty(&self) -> bool {
        self.words.is_empty() && self.category.is_none() && self.status.is_none() && self.times == (0..u64::MAX)
    }

    fn admits(&self, ledger: &dyn Ledger, summary: &Summary) -> bool {
        self.category.is_none_or(|category| category == summary.category)
            && self.status.is_none_or(|status| status == summary.status)
            && self.times.contains(&summary.time())
            && (self.words.is_empty() || self.finds(ledger, summary))
    }

    fn finds(&self, ledger: &dyn Ledger, summary: &Summary) -> bool {
        let mut texts = vec![summary.txid.to_string()];
        texts.extend([&summary.tx.comment, &summary.tx.comment_to].into_iter().flatten().cloned());
        for Flow { script, amount } in &summary.flows {
            texts.push(amount::signed_to_value(*amount).compact());
            texts.extend(script.as_ref().and_then(|script| ledger.label(script)));
            texts
                .extend(script.as_ref().and_then(|script| Some(params::address_of(script, self.network)?.to_string())));
        }
        let text = texts.join("\n").to_lowercase();
        self.words.iter().all(|word| text.contains(word))
    }
}

fn one_of<'a>(options: &'a Value, name: &str, known: &[&str]) -> Result<Option<&'a str>> {
    match options.member(name).as_str().filter(|given| !given.is_empty()) {
        Some(given) if !known.contains(&given) => Err(RpcError::invalid_parameter(format!(
            "Invalid {name} \"{given}\", must be one of: {}",
            known.join(", ")
        ))),
        given => Ok(given),
    }
}

pub(super) async fn listhistory(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let (options, network) = (args.get(0), ctx.wallets()?.network());
    let (text, number) = (Some("string"), Some("number"));
    let known = [
        ("category", text),
        ("count", number),
        ("from", text),
        ("search", text),
        ("skip", number),
        ("status", text),
        ("to", text),
        ("txid", text),
    ];
    params::check_options(options, &known)?;
    let count = params::optional(options, "count", args::int_of::<u32>)?.unwrap_or(DEFAULT_COUNT);
    if count > MAX_COUNT {
        return Err(RpcError::invalid_parameter(format!("Invalid count, must be at most {MAX_COUNT}")));
    }
    let mut skip = params::optional(options, "skip", args::int_of::<u32>)?.unwrap_or(0);
    let only = params::optional(options, "txid", params::txid_of)?;
    let filter = Filter {
        words: options
            .member("search")
            .as_str()
            .unwrap_or_default()
            .split_whitespace()
            .map(str::to_lowercase)
            .collect(),
        category: one_of(options, "category", CATEGORIES)?,
        status: one_of(options, "status", STATUSES)?,
        times: dates::range(options.member("from").as_str(), options.member("to").as_str())?,
        network,
    };
    select::query(wallet.as_ref(), |ledger| {
        let (mut rows, mut more) = (Vec::new(), false);
        let mut take = |txid: Txid| {
            if !filter.is_empty() && !Summary::of(ledger, txid).is_some_and(|found| filter.admits(ledger, &found)) {
                return ControlFlow::Continue(());
            }
            if skip > 0 {
                skip -= 1;
            } else if rows.len() < count as usize {
                rows.extend(Summary::of(ledger, txid).map(|summary| row(ledger, summary, network)));
            } else {
                more = true;
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        match only {
            Some(txid) => _ = take(txid),
            None => ledger.newest_first(&mut take),
        }
        Value::obj().with("transactions", rows).with("more", more)
    })
}

fn row(ledger: &dyn Ledger, summary: Summary, network: Network) -> Value {
    let flows = summary.flows.iter().map(|Flow { script, amount }| {
        Value::obj()
            .with_opt("address", script.as_ref().and_then(|script| params::address_of(script, network)))
            .with_opt("label", script.as_ref().and_then(|script| ledger.label(script)))
            .with("amount", *amount)
    });
    Value::obj()
        .with("txid", summary.txid)
        .with("time", summary.time())
        .with("category", summary.category)
        .with("status", summary.status)
        .with("confirmations", summary.tx.confirmations)
        .with("amount", summary.net())
        .with_opt("fee", summary.fee)
        .with("vsize", summary.tx.tx.vsize())
        .with("details", Value::arr(flows))
        .with_opt("comment", summary.tx.comment)
        .with_opt("replaces_txid", summary.replaces)
        .with_opt("replaced_by_txid", summary.replaced_by)
}
