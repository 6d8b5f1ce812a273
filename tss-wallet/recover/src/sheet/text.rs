//! The fields in a transcript of a sheet. They are found by their names, so line breaks and other text do not matter.

use std::collections::BTreeMap;

use bitcoin::hex::FromHex as _;

use super::{BYTES_PER_LINE, CHECK_BYTES, CHECKSUM_BYTES, Field, Fields, MAX_FALLBACK_PIECES, checked};
use crate::epoch::registered::Registered;
use crate::transcript::pieces;

const LEASED_NUMBERS: usize = 8;

/// What can be read of a sheet.
#[derive(Clone, Default)]
pub struct Sheet {
    /// The hexadecimal values that pass their check, and the other fields as they stand.
    pub(super) fields: Fields,
    /// Possible values of the damaged hexadecimal fields. Only the checksum can confirm one.
    pub(super) guesses: BTreeMap<Field, Vec<String>>,
    pub(super) has_two_statements: bool,
    /// Not among the fields, whose text has lost its capitals.
    pub registered: Registered,
}

/// With digits for the letters that look like them.
fn folded(text: &str) -> String {
    text.replace('o', "0").replace(['l', 'i'], "1")
}

fn digits(text: &str) -> String {
    folded(text).replace(' ', "")
}

/// The value, if it ends with its check bytes.
fn verified(digits: &str, length: usize) -> Option<String> {
    let bytes = Vec::from_hex(digits.get(..length)?).ok()?;
    (checked(&bytes[..bytes.len() - CHECK_BYTES]) == bytes).then(|| digits[..length - 2 * CHECK_BYTES].to_owned())
}

/// Every text with one character replaced, added or removed.
pub(super) fn near<'a>(text: &'a str, alphabet: &'a str) -> impl Iterator<Item = String> + 'a {
    (0..=text.len()).flat_map(move |at| {
        let (before, from) = text.split_at(at);
        let after = from.get(1..).unwrap_or_default();
        let changed =
            alphabet.chars().flat_map(move |new| [format!("{before}{new}{after}"), format!("{before}{new}{from}")]);
        changed.chain([format!("{before}{after}")])
    })
}

/// Each name of a field, with the text up to the next one.
fn sections(text: &str) -> Vec<(Field, &str)> {
    let searched = folded(text);
    let mut names: Vec<(usize, usize, Field)> = Vec::new();
    for field in Field::all() {
        names.extend(
            searched
                .match_indices(&folded(&format!("{field} ")))
                .map(|(start, name)| (start, start + name.len(), field)),
        );
    }
    names.sort_unstable();
    let ends = names.iter().skip(1).map(|(start, ..)| *start).chain([text.len()]);
    names.iter().zip(ends).map(|((_, start, field), end)| (*field, text.get(*start..end).unwrap_or_default())).collect()
}

impl Sheet {
    /// `None` if the text is no sheet.
    pub fn parse(text: &str) -> Option<Self> {
        let text = pieces(text)
            .flat_map(|piece| [piece, " "])
            .collect::<String>()
            .replace(|other: char| !other.is_ascii(), "?");
        let (sections, mut sheet) = (sections(&text), Self::default());
        for (field, length) in Field::all().filter_map(|field| Some((field, field.digits()?))) {
            sheet.read_hex(field, length, &sections);
        }
        let is_good = |(field, text): &(Field, &str)| {
            field.digits().is_some_and(|length| verified(&digits(text), length).is_some())
        };
        let first_value = sections
            .iter()
            .position(is_good)
            .or_else(|| sections.iter().position(|(field, _)| matches!(field, Field::ChainCode(_))))?;
        // A heading may use a field's name too. The field is the one that is nearest to the keys.
        let mut nearest: Vec<_> =
            sections.iter().enumerate().filter(|(_, (field, _))| field.digits().is_none()).collect();
        nearest.sort_by_key(|(position, (field, _))| {
            ((*position > first_value) != (*field == Field::Checksum), position.abs_diff(first_value))
        });
        for (_, (field, text)) in nearest {
            let value = match field {
                Field::Checksum => digits(text).chars().take(2 * CHECKSUM_BYTES).collect(),
                Field::Network => pieces(text).take(1).collect(),
                Field::Leased => pieces(text).take(LEASED_NUMBERS).map(digits).collect::<Vec<_>>().join(" "),
                _ => pieces(text).take(1).map(digits).collect(),
            };
            sheet.fields.entry(*field).or_insert(value);
        }
        Some(sheet)
    }

    fn read_hex(&mut self, field: Field, length: usize, sections: &[(Field, &str)]) {
        let (mut values, mut guesses) = (Vec::new(), Vec::new());
        let end = |digits: &str, count: usize| digits[digits.len().saturating_sub(count)..].to_owned();
        for (_, text) in sections.iter().filter(|(name, _)| *name == field) {
            let digits = digits(text);
            // A page may end between the two lines of a value.
            let Some(first_line) = digits.get(..2 * BYTES_PER_LINE) else { continue };
            let around_footer = first_line.to_owned() + &end(&digits, length - first_line.len());
            if let Some(value) = verified(&digits, length).or_else(|| verified(&around_footer, length)) {
                values.push(value);
                continue;
            }
            let digits = &digits[..digits.len().min(length + 1)];
            guesses.extend(near(digits, "0123456789abcdef").filter_map(|digits| verified(&digits, length)));
            guesses.extend(digits.get(..length - 2 * CHECK_BYTES).map(str::to_owned));
        }
        // A value whose name is damaged ends the text of the field before it.
        let next = Field::all()
            .skip_while(|other| *other != field)
            .nth(1)
            .filter(|_| !matches!(field, Field::Share(..) | Field::Fallback(MAX_FALLBACK_PIECES)));
        if let Some(pair) = sections.windows(2).find(|pair| Some(pair[1].0) == next) {
            guesses.extend(verified(&end(&digits(pair[0].1), length), length));
        }
        values.dedup();
        guesses.dedup();
        self.has_two_statements |= field == Field::Statement && values.len() > 1;
        if let [value] = values.as_slice() {
            self.fields.insert(field, value.clone());
        } else {
            self.guesses.insert(field, [values, guesses].concat());
        }
    }
}
