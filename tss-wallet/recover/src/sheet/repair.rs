//! Completes a sheet: from other inputs, by interpolation, and by guesses that its checksum confirms.

use std::collections::BTreeMap;
use std::str::FromStr;

use bitcoin::Network;
use bitcoin::hex::FromHex as _;
use bitcoin::secp256k1::PublicKey;

use super::text::{Sheet, near};
use super::{
    FALLBACK_FORMAT, FORMAT, Field, Fields, MAX_FALLBACK_PIECES, SheetDamage, SheetError, checksum, fields_of,
    format_of,
};
use crate::epoch::fallback::{Fallback, Terms};
use crate::epoch::registered::Registered;
use crate::epoch::{Epoch, Evidence, ImportedKeys, MAX_MEMBERS, Root};
use crate::lagrange;
use crate::ledger::Ledger;
use crate::words::Words;

/// These bound the number of guesses, which the checksum's 32 bits must tell apart.
const MAX_COMBINATIONS: usize = 27;
const MAX_GUESSED_NUMBER: u32 = 500;
const MAX_GUESSED_CHARACTERS: usize = 90;
const NETWORKS: [&str; 5] = ["main", "test", "testnet4", "signet", "regtest"];

fn get<T>(fields: &Fields, field: Field, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, SheetError> {
    fields.get(&field).and_then(|text| parse(text)).ok_or(SheetError::Needs(field))
}

fn parsed<T: FromStr>(fields: &Fields, field: Field) -> Result<T, SheetError> {
    get(fields, field, |text| text.parse().ok())
}

fn hash(fields: &Fields, field: Field) -> Result<[u8; 32], SheetError> {
    get(fields, field, |text| <[u8; 32]>::from_hex(text).ok())
}

fn root(fields: &Fields, scheme: usize) -> Result<Root, SheetError> {
    Ok(Root { chain_code: hash(fields, Field::ChainCode(scheme))?, key: parsed(fields, Field::Key(scheme))? })
}

/// The first piece is the wallet's ID, which confirms the others.
fn fallback(fields: &Fields) -> Result<Fallback, SheetError> {
    if format_of(fields) == FORMAT {
        return Ok(Fallback::None);
    }
    let pieces: Vec<[u8; 32]> =
        (1..=MAX_FALLBACK_PIECES).map_while(|number| hash(fields, Field::Fallback(number)).ok()).collect();
    let terms = pieces.split_first().and_then(|(wallet, row)| Terms::read(wallet, row.as_flattened()));
    terms.map(Fallback::Known).ok_or(SheetError::Fallback(pieces.len()))
}

fn point_field(scheme: usize, x: u8) -> Field {
    if x == 0 { Field::Key(scheme) } else { Field::Share(scheme, x) }
}

/// The known points of a root's public polynomial, the key first.
fn points(fields: &Fields, scheme: usize) -> Vec<(u8, PublicKey)> {
    (0..=MAX_MEMBERS as u8).filter_map(|x| Some((x, parsed(fields, point_field(scheme, x)).ok()?))).collect()
}

/// More than t points show the threshold, whatever the sheet's line says.
fn threshold(fields: &Fields) -> Result<usize, SheetError> {
    let shown = (0..2).find_map(|scheme| {
        let points = points(fields, scheme);
        (2..points.len())
            .find(|count| lagrange::public_point(&points[..*count], points[*count].0) == Some(points[*count].1))
    });
    shown.or(count(fields, Field::Threshold)).ok_or(SheetError::Needs(Field::Threshold))
}

fn count(fields: &Fields, field: Field) -> Option<usize> {
    parsed(fields, field).ok().filter(|count| (2..=MAX_MEMBERS).contains(count))
}

/// Adds the lost keys and public shares of a quorum of this size.
fn interpolated(mut fields: Fields, members: usize, papers: &[&Words]) -> Result<Fields, SheetError> {
    fields.retain(|field, _| !matches!(field, Field::Share(_, x) if usize::from(*x) > members));
    let threshold = threshold(&fields)?;
    for scheme in 0..2 {
        let mut known = points(&fields, scheme);
        // Only beside the root's key, against which the result of such papers is checked.
        if known.len() < threshold
            && let (Ok(statement), Ok(root)) = (hash(&fields, Field::Statement), root(&fields, scheme))
        {
            let of_papers = papers.iter().flat_map(|words| words.public_shares(&statement, &root, scheme));
            known = of_papers.chain(known).collect::<BTreeMap<_, _>>().into_iter().collect();
        }
        for x in 0..=members as u8 {
            let (field, given) = (point_field(scheme, x), known.iter().find(|(other, _)| *other == x));
            let point = given.map(|(_, point)| *point).or_else(|| lagrange::public_point(known.get(..threshold)?, x));
            fields.insert(field, point.ok_or(SheetError::Needs(field))?.to_string());
        }
    }
    let format = format_of(&fields);
    fields.extend(
        [(Field::Format, format), (Field::Threshold, threshold), (Field::Members, members)]
            .map(|(field, number)| (field, number.to_string())),
    );
    Ok(fields)
}

/// Changes one of the fields that have no check of their own, so that the checksum holds.
fn with_one_text_changed(fields: &Fields, expected: &str) -> Option<Fields> {
    [Field::Network, Field::Epoch, Field::ImportedKeys, Field::BirthTime, Field::Leased].into_iter().find_map(|field| {
        let text = fields.get(&field).filter(|text| text.len() <= MAX_GUESSED_CHARACTERS);
        let guesses: Vec<String> = match field {
            Field::Network => NETWORKS.map(str::to_owned).into(),
            Field::Epoch | Field::ImportedKeys => (0..=MAX_GUESSED_NUMBER).map(|number| number.to_string()).collect(),
            _ => near(text?, "0123456789 ").collect(),
        };
        let checksum = super::checksum_with(fields, field);
        let right = guesses.into_iter().find(|guess| checksum(guess) == expected)?;
        Some(fields.clone().into_iter().chain([(field, right)]).collect())
    })
}

fn epoch_of(fields: &Fields, evidence: Evidence) -> Result<Epoch, SheetError> {
    let mut leased = [[0; 2]; 4];
    let numbers = fields.get(&Field::Leased).into_iter().flat_map(|text| text.split(' '));
    leased.as_flattened_mut().iter_mut().zip(numbers).for_each(|(end, text)| *end = text.parse().unwrap_or(0));
    // A birth time that is too late would hide coins.
    let birth_time = parsed(fields, Field::BirthTime).ok().filter(|_| evidence == Evidence::Checksum);
    Ok(Epoch {
        number: parsed(fields, Field::Epoch).unwrap_or(0),
        statement: hash(fields, Field::Statement).ok(),
        roots: [root(fields, 0)?, root(fields, 1)?],
        fallback: fallback(fields)?,
        network: get(fields, Field::Network, |text| Network::from_core_arg(text).ok())
            .map_err(|_| SheetError::Network)?,
        threshold: parsed(fields, Field::Threshold)?,
        public_shares: [0, 1]
            .map(|scheme| points(fields, scheme).into_iter().skip(1).map(|(_, point)| point).collect()),
        registered: Registered::new(),
        name: None,
        imported: ImportedKeys::default(),
        imported_count: parsed(fields, Field::ImportedKeys).unwrap_or(0),
        birth_time: birth_time.unwrap_or(0),
        leased,
        ledger: Ledger::default(),
        evidence,
    })
}

impl Sheet {
    /// The sheet of a backup.
    pub fn of(epoch: &Epoch) -> Self {
        Self { fields: fields_of(epoch), ..Self::default() }
    }

    /// The fields, and the lost ones that another sheet of the same epoch or wallet has.
    fn filled_from(&self, others: &[Self]) -> Fields {
        let mut fields = self.fields.clone();
        fields.retain(|field, value| *field != Field::Network || NETWORKS.contains(&value.as_str()));
        for other in others {
            let common = self
                .fields
                .iter()
                .filter(|(field, value)| field.digits().is_some() && other.fields.get(field) == Some(value));
            // Two wallets may have the same fallback key.
            let common: Vec<Field> =
                common.map(|(field, _)| *field).filter(|field| !matches!(field, Field::Fallback(_))).collect();
            let is_same_epoch = common.iter().any(|field| matches!(field, Field::Statement | Field::Share(..)));
            for (field, value) in other.fields.iter().filter(|_| !common.is_empty()) {
                let applies = match field {
                    Field::Network => NETWORKS.contains(&value.as_str()),
                    Field::Key(_) | Field::ChainCode(_) | Field::Fallback(_) | Field::BirthTime => true,
                    Field::Checksum => false,
                    _ => is_same_epoch,
                };
                if applies {
                    fields.entry(*field).or_insert_with(|| value.clone());
                }
            }
        }
        fields
    }

    /// The whole sheet, if some completion has its checksum.
    fn confirmed(&self, known: &Fields, sizes: &[usize], papers: &[&Words]) -> Option<Fields> {
        let expected = known.get(&Field::Checksum)?;
        let mut combinations = vec![known.clone()];
        for (field, guesses) in
            self.guesses.iter().filter(|(field, guesses)| !guesses.is_empty() && !known.contains_key(field))
        {
            let with = |fields: &Fields, guess: &String| {
                fields.clone().into_iter().chain([(*field, guess.clone())]).collect::<Fields>()
            };
            let extended = combinations
                .iter()
                .flat_map(|fields| guesses.iter().map(move |guess| with(fields, guess)).chain([fields.clone()]));
            combinations = extended.take(MAX_COMBINATIONS).collect();
        }
        let sized = combinations.iter().flat_map(|fields| sizes.iter().map(move |members| (fields.clone(), *members)));
        let whole: Vec<Fields> =
            sized.filter_map(|(fields, members)| interpolated(fields, members, papers).ok()).collect();
        let exact = whole.iter().find(|fields| checksum(fields) == *expected).cloned();
        // One digit of the checksum may be the damage, but then it confirms no guess.
        let nearly = || {
            let fields = interpolated(known.clone(), *sizes.first()?, papers).ok()?;
            let is_near = near(&checksum(&fields), "0123456789abcdef?").any(|other| other == *expected);
            is_near.then_some(fields)
        };
        exact.or_else(nearly).or_else(|| with_one_text_changed(whole.first()?, expected))
    }

    /// The sheet's epoch, and its damage if it has any.
    pub fn complete(&self, others: &[Self], papers: &[&Words]) -> Result<(Epoch, Option<SheetDamage>), SheetError> {
        if self.has_two_statements {
            return Err(SheetError::Repeated);
        }
        let known = self.filled_from(others);
        let listed = (0..2).flat_map(|scheme| points(&known, scheme)).map(|(x, _)| usize::from(x)).max();
        let mut sizes = Vec::from_iter(count(&known, Field::Members).into_iter().chain(listed));
        sizes.dedup();
        let (fields, evidence) = match (self.confirmed(&known, &sizes, papers), parsed(&known, Field::Format)) {
            (Some(fields), _) => (fields, Evidence::Checksum),
            (None, Ok(format)) if format > FALLBACK_FORMAT => return Err(SheetError::Format(format)),
            (None, Ok(format)) if format > format_of(&known) => return Err(SheetError::Fallback(0)),
            (None, _) => {
                let has_keys = (0..2).all(|scheme| parsed::<PublicKey>(&known, Field::Key(scheme)).is_ok());
                let members = sizes.into_iter().max().unwrap_or(0).max(threshold(&known)?);
                (
                    interpolated(known, members, papers)?,
                    if has_keys { Evidence::CheckBytes } else { Evidence::Interpolation },
                )
            }
        };
        let epoch = Epoch { registered: self.registered.clone(), ..epoch_of(&fields, evidence)? };
        let is_repaired = evidence == Evidence::Checksum;
        let is_damaged = |field: &Field| match (field, self.fields.get(field)) {
            (Field::Share(..) | Field::Fallback(_), own) => own != fields.get(field),
            (_, None) => true,
            (Field::Checksum, Some(own)) => is_repaired && *own != checksum(&fields),
            (_, own) => own != fields.get(field),
        };
        let damaged: Vec<Field> = Field::all().filter(is_damaged).collect();
        Ok((epoch, (!is_repaired || !damaged.is_empty()).then_some(SheetDamage { fields: damaged, is_repaired })))
    }
}
