//! Finds the delimiter of a list, and its columns of addresses, amounts and labels.

use bitcoin::Address;
use bitcoin::address::NetworkUnchecked;

use super::amounts::Unit;
use super::csv::{self, Row};
use super::{Problem, invalid, uri};

const DELIMITERS: [char; 4] = ['\t', ';', ',', '|'];
const AMOUNT_WORDS: &[&str] = &["amount", "value", "betrag", "montant", "importe"];
const FILLER_WORDS: &[&str] = &["in", "to", "pay", "send", "payment"];
const UNIT_HEADINGS: &[&str] = &["unit", "currency", "asset"];
/// The first of these that a heading contains makes it the column of labels.
const LABEL_WORDS: &[&str] = &["label", "name", "payee", "recipient", "note", "memo", "description", "comment"];
/// Without a header, one of these after an amount is its unit and not a label.
const OTHER_UNITS: &[&str] = &["usd", "eur", "gbp", "chf", "jpy", "cad", "aud", "$", "€", "£", "mbtc", "bits"];
const NAME_THE_COLUMNS: &str = "Start the list with a header such as address,amount (BTC),label";

/// The cells of one recipient.
pub(super) struct Entry {
    pub line: usize,
    pub address: String,
    pub amount: String,
    /// The unit that the header or another cell gives the amount.
    pub unit: Option<Unit>,
    pub label: String,
}

fn is_address(cell: &str) -> bool {
    uri::is_link(cell) || cell.parse::<Address<NetworkUnchecked>>().is_ok()
}

fn words(heading: &str) -> Vec<String> {
    let words = heading.split(|character: char| character.is_whitespace() || "()[]_-:.\"".contains(character));
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// A heading with any other word, such as "Amount (USD)", does not count.
fn is_amount_heading(heading: &str) -> bool {
    let words = words(heading);
    let mut words = words.iter().filter(|word| !FILLER_WORDS.contains(&word.as_str())).peekable();
    words.peek().is_some() && words.all(|word| AMOUNT_WORDS.contains(&word.as_str()) || Unit::named(word).is_some())
}

/// The rows under the delimiter that makes an address a cell of its own in the most rows.
fn split(text: &str) -> Result<(char, Vec<Row>), Problem> {
    let score = |rows: &Result<Vec<Row>, Problem>| {
        let is_split = |row: &&Row| {
            // A link's query can hide the real delimiter.
            row.cells.len() > 1 && row.cells.iter().any(|cell| is_address(cell) && !cell.contains(['\t', ';']))
        };
        rows.as_ref().map_or(0, |rows| rows.iter().filter(is_split).count())
    };
    let tries = DELIMITERS.map(|delimiter| (delimiter, csv::rows(text, delimiter)));
    // An unclosed quote explains a failure better than the cells of a wrong delimiter do.
    let (delimiter, rows) =
        tries.into_iter().rev().max_by_key(|(_, rows)| (score(rows), rows.is_err())).unwrap_or(('\t', Ok(Vec::new())));
    Ok((delimiter, rows?))
}

/// The entries of a list, and a description of each line and column that was not used.
pub(super) fn entries(text: &str) -> Result<(Vec<Entry>, Vec<String>), Problem> {
    let (delimiter, rows) = split(text)?;
    let first = rows.iter().position(|row| row.cells.iter().any(|cell| is_address(cell))).unwrap_or(0);
    let is_header = |row: &Row| row.cells.len() > 1 && row.cells.iter().any(|cell| is_amount_heading(cell));
    let header = rows[..first].iter().rposition(is_header);
    let mut skipped = Vec::new();
    let columns = header.map(|at| Columns::of(&rows[at], &rows[first], &mut skipped)).transpose()?;
    let mut entries = Vec::new();
    for (at, row) in rows.iter().enumerate() {
        if header.is_some_and(|header| rows[header].cells == row.cells) {
            continue;
        }
        // A row that swallowed the next one through a stray quote must not pass as a label.
        if row.cells.iter().any(|cell| cell.contains('\n') && cell.split([delimiter, '\n']).any(is_address)) {
            return Err(invalid(row.line, "a quotation mark is not closed"));
        }
        if header.is_some_and(|header| at < header) || is_remark(row) {
            let cells: Vec<&str> = row.cells.iter().map(String::as_str).filter(|cell| !cell.is_empty()).collect();
            skipped.push(format!("Line {} is not a payment: {}", row.line, cells.join(" ")));
        } else if let Some(columns) = &columns {
            entries.push(columns.entry(row)?);
        } else {
            entries.push(headerless(row, delimiter, at < first)?);
        }
    }
    if entries.is_empty() {
        return Err(invalid(1, "enter an address and an amount"));
    }
    Ok((entries, skipped))
}

/// A comment, a spreadsheet's note of its delimiter, or a total.
fn is_remark(row: &Row) -> bool {
    let Some(first) = row.cells.iter().find(|cell| !cell.is_empty()) else { return true };
    let is_total = matches!(words(first).concat().as_str(), "total" | "sum" | "subtotal" | "grandtotal");
    // A mistyped address is as long as a correct one.
    let may_be_address = |cell: &String| cell.len() > 25 && !cell.contains(' ');
    (first.starts_with('#') || first.starts_with("sep=") || is_total) && !row.cells.iter().any(may_be_address)
}

/// A row of address, amount and label. `is_leading` if no address has come so far.
fn headerless(row: &Row, delimiter: char, is_leading: bool) -> Result<Entry, Problem> {
    let line = row.line;
    let mut cells: Vec<&str> = row.cells.iter().map(String::as_str).skip_while(|cell| cell.is_empty()).collect();
    while cells.last() == Some(&"") {
        cells.pop();
    }
    if let [only] = cells[..]
        && !uri::is_link(only)
        && let Some((address, amount)) = only.split_once(char::is_whitespace).filter(|(first, _)| is_address(first))
    {
        cells = vec![address, amount.trim()];
    }
    let cell = |index: usize| cells.get(index).copied().unwrap_or_default();
    if is_leading || (!is_address(cell(0)) && cells.iter().any(|cell| is_address(cell))) {
        let reason = format!(
            "\"{}\" is not an address, and the line is not a header with a column of BTC or sats. {NAME_THE_COLUMNS}",
            cell(0)
        );
        return Err(invalid(line, reason));
    }
    let is_numeric = |cell: &str| cell.starts_with(|character: char| character.is_ascii_digit());
    // The amount is in the second cell, or at the end of a link in the first.
    let (whole, next) = match cell(0).to_ascii_lowercase().rsplit_once("amount=") {
        Some((_, amount)) if !amount.contains(['&', '.']) => (amount.to_owned(), cell(1)),
        _ => (cell(1).to_owned(), cell(2)),
    };
    if delimiter == ',' && is_numeric(next) && !whole.contains(char::is_alphabetic) {
        let joined = format!("{whole},{next}");
        let reason = format!("\"{joined}\" may be one amount or two columns. Separate the columns with semicolons");
        return Err(invalid(line, reason));
    }
    if OTHER_UNITS.contains(&cell(2).to_lowercase().as_str()) {
        return Err(invalid(line, format!("the amount is in {}. Convert it to BTC or sats", cell(2))));
    }
    let unit = Unit::named(cell(2));
    let label = if unit.is_some() { 3 } else { 2 };
    if cells.len() > label + 1 || is_address(cell(label)) {
        return Err(invalid(line, format!("there is more than an address, an amount and a label. {NAME_THE_COLUMNS}")));
    }
    Ok(Entry { line, address: cell(0).to_owned(), amount: cell(1).to_owned(), unit, label: cell(label).to_owned() })
}

/// The columns that a header names.
struct Columns {
    count: usize,
    address: usize,
    amount: usize,
    /// The unit in the heading of the amounts.
    heading_unit: Option<Unit>,
    unit: Option<usize>,
    label: Option<usize>,
}

impl Columns {
    /// `first` is the first row with an address.
    fn of(header: &Row, first: &Row, skipped: &mut Vec<String>) -> Result<Self, Problem> {
        let headings = &header.cells;
        let addresses: Vec<usize> = (0..first.cells.len()).filter(|at| is_address(&first.cells[*at])).collect();
        let [address] = addresses[..] else {
            return Err(invalid(first.line, "several columns hold an address. Keep only the one to pay"));
        };
        let others = || (0..headings.len()).filter(|at| *at != address);
        let amounts: Vec<usize> = others().filter(|at| is_amount_heading(&headings[*at])).collect();
        let [amount] = amounts[..] else {
            return Err(invalid(header.line, format!("exactly one column must hold the amounts. {NAME_THE_COLUMNS}")));
        };
        let units: Vec<Unit> = words(&headings[amount]).iter().filter_map(|word| Unit::named(word)).collect();
        let heading_unit = units.first().copied().filter(|first| units.iter().all(|unit| unit == first));
        let unit = others().find(|at| UNIT_HEADINGS.contains(&words(&headings[*at]).concat().as_str()));
        let named = |word: &&str| others().find(|at| words(&headings[*at]).iter().any(|own| own == word));
        let label = LABEL_WORDS.iter().find_map(named);
        let unused =
            others().filter(|at| ![Some(amount), unit, label].contains(&Some(*at)) && !headings[*at].is_empty());
        skipped.extend(unused.map(|at| format!("The column \"{}\" is not used", headings[at])));
        Ok(Self {
            count: headings.iter().rposition(|heading| !heading.is_empty()).map_or(0, |last| last + 1),
            address,
            amount,
            heading_unit,
            unit,
            label,
        })
    }

    fn entry(&self, row: &Row) -> Result<Entry, Problem> {
        let line = row.line;
        let cell = |at: Option<usize>| at.and_then(|at| row.cells.get(at)).cloned().unwrap_or_default();
        if row.cells.iter().skip(self.count.max(self.address + 1)).any(|cell| !cell.is_empty()) {
            let reason = "there are more cells than headings. Put quotation marks around a cell that contains a comma";
            return Err(invalid(line, reason));
        }
        let unit = match cell(self.unit).as_str() {
            "" => self.heading_unit,
            name => {
                Some(Unit::named(name).filter(|unit| self.heading_unit.is_none_or(|other| other == *unit)).ok_or_else(
                    || invalid(line, format!("the unit \"{name}\" is not BTC or sats, or differs from the header's")),
                )?)
            }
        };
        Ok(Entry {
            line,
            address: cell(Some(self.address)),
            amount: cell(Some(self.amount)),
            unit,
            label: cell(self.label),
        })
    }
}
