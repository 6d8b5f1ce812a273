//! `decoderecipients`: a list of payments as people type it or a spreadsheet saves it.
//!
//! Nothing is guessed. Where a unit or a decimal mark has two readings, the result is a question.

mod amounts;
mod columns;
mod csv;
mod uri;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bitcoin::address::NetworkUnchecked;
use bitcoin::{Address, Amount, Network};

use self::amounts::{Figure, Unit};
use self::columns::Entry;
use crate::args::Args;
use crate::backend::Ctx;
use crate::error::RpcError;
use crate::json::Value;
use crate::local;
use crate::table::{Arg, Kind, Method, RpcResult};

use super::params;

/// About as many outputs as fit in a standard transaction.
const MAX_RECIPIENTS: usize = 2_000;

pub(super) const METHODS: &[Method] = &[Method::ours(
    "decoderecipients",
    &[
        Arg::req("text", Kind::Str).text(),
        Arg::opt("options", Kind::NamedObj)
            .oneline("options")
            .inner(&[Arg::opt("unit", Kind::Str), Arg::opt("decimal_mark", Kind::Str)]),
    ],
    "Reads recipients and amounts from CSV text, typed lines or bitcoin: links.",
    local!(decoderecipients),
)];

#[derive(Debug, PartialEq, Eq)]
struct Recipient {
    address: Address,
    amount: Amount,
    label: String,
}

/// Why a text yields no list.
#[derive(Debug, PartialEq, Eq)]
enum Problem {
    Invalid {
        line: usize,
        reason: String,
    },
    /// The amount needs the option `unit`.
    Unit {
        line: usize,
        amount: String,
    },
    /// The amount needs the option `decimal_mark`.
    DecimalMark {
        line: usize,
        amount: String,
    },
}

fn invalid(line: usize, reason: impl Into<String>) -> Problem {
    Problem::Invalid { line, reason: reason.into() }
}

#[derive(Debug, Default)]
struct List {
    recipients: Vec<Recipient>,
    /// The lines and columns that were not used.
    skipped: Vec<String>,
}

/// One entry, with its address checked.
struct Line {
    number: usize,
    address: Address,
    /// The amount in a `bitcoin:` link.
    requested: Option<Amount>,
    figure: Option<Figure>,
    label: String,
}

fn line(entry: Entry, network: Network) -> Result<Line, Problem> {
    let number = entry.line;
    let link = uri::parse(&entry.address).map_err(|reason| invalid(number, reason))?;
    let address: Address<NetworkUnchecked> = link.address.parse().map_err(|_| {
        invalid(number, format!("\"{}\" is not a Bitcoin address. Check it for a typing error", link.address))
    })?;
    let address = address
        .require_network(network)
        .map_err(|_| invalid(number, format!("{} is an address of another network", link.address)))?;
    let figure = (!entry.amount.is_empty()).then(|| Figure::parse(&entry.amount, entry.unit));
    let figure = figure.transpose().map_err(|reason| invalid(number, reason))?;
    let label = if entry.label.is_empty() { link.label } else { entry.label };
    Ok(Line { number, address, requested: link.amount, figure, label })
}

fn read(text: &str, network: Network, unit: Option<Unit>, mark: Option<char>) -> Result<List, Problem> {
    let (entries, skipped) = columns::entries(text)?;
    if let Some(entry) = entries.get(MAX_RECIPIENTS) {
        return Err(invalid(entry.line, format!("a payment has at most {MAX_RECIPIENTS} recipients. Split the list")));
    }
    let lines: Vec<Line> = entries.into_iter().map(|entry| line(entry, network)).collect::<Result<_, _>>()?;
    // The other amounts of a list can settle what one leaves open.
    let figures = || lines.iter().filter_map(|line| line.figure.as_ref());
    let mut marks = figures().filter_map(Figure::evident_mark);
    let mark = mark.or_else(|| marks.next().filter(|first| marks.all(|other| other == *first)));
    let unit = unit.or_else(|| figures().any(|figure| figure.implies_btc(mark)).then_some(Unit::Btc));
    let (mut recipients, mut seen) = (Vec::new(), BTreeMap::new());
    for Line { number, address, requested, figure, label } in lines {
        let typed = figure.map(|figure| figure.amount(number, unit, mark)).transpose()?;
        let amount = match (typed, requested) {
            (Some(typed), Some(requested)) if typed != requested => {
                return Err(invalid(number, format!("the link asks for {requested}, but the amount is {typed}")));
            }
            _ => typed.or(requested).ok_or_else(|| invalid(number, "the amount is missing"))?,
        };
        let dust = address.script_pubkey().minimal_non_dust();
        if amount < dust {
            let reason = format!("{} sats is too small to send. The least is {}", amount.to_sat(), dust.to_sat());
            return Err(invalid(number, reason));
        }
        if let Some(first) = seen.insert(address.script_pubkey(), number) {
            let reason = format!("{address} is also on line {first}. Remove one line, or add the amounts up");
            return Err(invalid(number, reason));
        }
        recipients.push(Recipient { address, amount, label });
    }
    Ok(List { recipients, skipped })
}

async fn decoderecipients(ctx: Ctx, args: Args) -> RpcResult {
    let (text, options) = (args.str(0)?, args.get(1));
    params::check_options(options, &[("decimal_mark", Some("string")), ("unit", Some("string"))])?;
    let unknown_unit = || RpcError::invalid_parameter("Invalid unit, must be \"btc\" or \"sat\"");
    let unit = options.member("unit").as_str().map(|name| Unit::named(name).ok_or_else(unknown_unit)).transpose()?;
    let mark = match options.member("decimal_mark").as_str() {
        None => None,
        Some("point") => Some('.'),
        Some("comma") => Some(','),
        Some(_) => return Err(RpcError::invalid_parameter("Invalid decimal_mark, must be \"point\" or \"comma\"")),
    };
    let is_one_line = !text.trim().contains(['\n', '\r']);
    let place = |line: usize| if is_one_line { String::new() } else { format!(" on line {line}") };
    let question = |option: &str, text: String, answers: [(&str, String); 2]| {
        let answers = answers.map(|(value, text)| Value::obj().with("value", value).with("text", text));
        let question = Value::obj().with("option", option).with("text", text).with("answers", Value::arr(answers));
        Ok(Value::obj().with("question", question))
    };
    match read(text, ctx.wallets()?.network(), unit, mark) {
        Ok(List { recipients, skipped }) => {
            let total: Amount = recipients.iter().map(|recipient| recipient.amount).sum();
            let rows = recipients.into_iter().map(|Recipient { address, amount, label }| {
                let row = Value::obj().with("address", address).with("amount", amount);
                row.with_opt("label", params::nonempty(Some(&label)))
            });
            let out = Value::obj().with("recipients", Value::arr(rows)).with("total", total);
            Ok(out.with("skipped", Value::arr(skipped)))
        }
        Err(Problem::Invalid { line, reason }) => {
            Err(RpcError::invalid_parameter(format!("Invalid recipient{}: {reason}.", place(line))))
        }
        Err(Problem::Unit { line, amount }) => question(
            "unit",
            format!("Is \"{amount}\"{} in BTC or in sats?", place(line)),
            [("btc", format!("{amount} BTC")), ("sat", format!("{amount} sats"))],
        ),
        Err(Problem::DecimalMark { line, amount }) => {
            let reading = |mark: char| match amount.split_once(mark) {
                Some((whole, decimals)) => format!("A decimal number: {whole} and {decimals} thousandths"),
                None => format!("A whole number: {}", amount.replace(['.', ','], "")),
            };
            let text = format!("What does \"{amount}\"{} mean?", place(line));
            question("decimal_mark", text, [("point", reading('.')), ("comma", reading(','))])
        }
    }
}
