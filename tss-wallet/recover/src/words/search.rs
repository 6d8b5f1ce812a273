//! Finds the lists in a transcript, and corrects one mistake in each.
//!
//! A list counts only if its share times G is a public share, so no correction can be wrong. One wrong word moves that point by a
//! small multiple of the word's place value, which a table gives back.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::LazyLock;

use bitcoin::secp256k1::{PublicKey, SecretKey};

use super::text::{Word, Words};
use super::{BINDING_BITS, LISTS, List, Mistake, WORD_BITS, WORDS, WordsError, checksum, encode, share_bytes};
use crate::epoch::{CURVE, Epoch, MAX_MEMBERS, Root, Share, ShareKind, public_key};

/// The last word with bits of the share. Its other bits are the binding.
const LAST: usize = WORDS - 2;
/// Bounds the search. The papers of the largest quorum have 750 words.
const MAX_WORDS: usize = 2_000;

type Window = [Word; WORDS];

fn secret_of(list: &List) -> Option<SecretKey> {
    SecretKey::from_slice(&share_bytes(list)).ok()
}

/// The same for a point and its negation.
fn table_key(point: &PublicKey) -> u64 {
    let [.., a, b, c, d, e, f, g, h] = point.serialize();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// For each point by which one word can move a public share: the word's position, and by how much it is off.
static OFFSETS: LazyLock<HashMap<u64, (usize, u16)>> = LazyLock::new(|| {
    let mut table = HashMap::with_capacity(WORDS << WORD_BITS);
    for position in 0..=LAST {
        let (step, mut list): (u16, List) = (if position == LAST { 1 << BINDING_BITS } else { 1 }, [0; WORDS]);
        list[position] = step;
        let unit = secret_of(&list).as_ref().map(public_key);
        let multiples = std::iter::successors(unit, |point| point.combine(&unit?).ok());
        let offsets = (step..1 << WORD_BITS).step_by(usize::from(step));
        table.extend(offsets.zip(multiples).map(|(offset, point)| (table_key(&point), (position, offset))));
    }
    table
});

/// The share of `public`, if one word separates it from a list whose point is `-negated`.
fn correct(list: &List, negated: &PublicKey, public: &PublicKey) -> Option<SecretKey> {
    let (position, offset) = *OFFSETS.get(&table_key(&public.combine(negated).ok()?))?;
    [list[position] + offset, list[position].wrapping_sub(offset)].into_iter().find_map(|word| {
        let mut corrected = *list;
        corrected[position] = word;
        secret_of(&corrected).filter(|secret| public_key(secret) == *public)
    })
}

/// What may have happened to a list, with the position of the word.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Slip {
    None,
    Wrong,
    Missing(usize),
    Extra(usize),
    SwappedWithNext(usize),
}

impl Slip {
    /// The simplest explanation comes first.
    fn all() -> impl Iterator<Item = Self> {
        let at = |slip: fn(usize) -> Self| (0..=LAST).map(slip);
        [Self::None, Self::Wrong]
            .into_iter()
            .chain(at(Self::Missing))
            .chain(at(Self::SwappedWithNext))
            .chain(at(Self::Extra))
    }

    /// The list at the start of `words`, with each word back in its place.
    fn undo(self, words: &[Word]) -> Window {
        std::array::from_fn(|position| {
            let from = match self {
                Self::Missing(at) if position == at => return None,
                Self::Missing(at) if position > at => position - 1,
                Self::Extra(at) if position >= at => position + 1,
                Self::SwappedWithNext(at) if position == at => at + 1,
                Self::SwappedWithNext(at) if position == at + 1 => at,
                _ => position,
            };
            *words.get(from)?
        })
    }

    fn loses_a_word(self) -> bool {
        matches!(self, Self::Wrong | Self::Missing(_))
    }
}

/// A list that fits a public share.
struct Found {
    start: usize,
    secret: SecretKey,
    binding: Option<bool>,
    mistakes: Vec<Mistake>,
}

impl Found {
    fn new(
        epoch: &Epoch,
        index: u8,
        scheme: usize,
        secret: SecretKey,
        slip: Slip,
        (start, window): (usize, Window),
    ) -> Self {
        let right = encode(&epoch.statement.unwrap_or_default(), &epoch.roots[scheme], index, scheme, &secret);
        // A word whose bits of the share are wrong says nothing about the binding.
        let last = window[LAST].filter(|word| word >> BINDING_BITS == right[LAST] >> BINDING_BITS);
        let binding = epoch.statement.and(last).map(|word| word == right[LAST]);
        let is_wrong = |position: &usize| match *position {
            LAST => last.is_none() || binding == Some(false),
            position => window[position] != Some(right[position]),
        };
        let list = LISTS[scheme];
        let mut mistakes =
            Vec::from_iter((0..WORDS).filter(is_wrong).map(|position| Mistake::Word(list, position + 1)));
        match slip {
            Slip::Extra(at) => mistakes.push(Mistake::Extra(list, at + 1)),
            Slip::SwappedWithNext(at) => mistakes.push(Mistake::Swapped(list, at + 1)),
            _ => {}
        }
        Self { start, secret, binding, mistakes }
    }
}

/// A paper of which at least one list was found.
pub struct Paper {
    /// The position of its epoch among those that were searched.
    pub epoch: usize,
    pub share: Share,
    pub mistakes: Vec<Mistake>,
}

impl Words {
    /// Each different run of words that could be a list after this slip, and where it starts.
    fn windows(&self, slip: Slip) -> impl Iterator<Item = (usize, Window)> {
        let mut seen = BTreeSet::new();
        let runs = self
            .readings
            .iter()
            .flat_map(|words| (0..words.len().saturating_sub(LAST - 1)).map(move |start| (start, &words[start..])));
        runs.map(move |(start, words)| (start, slip.undo(words))).filter(move |(_, window)| {
            window[..=LAST].iter().filter(|word| word.is_none()).count() <= usize::from(slip.loses_a_word())
                && seen.insert(*window)
        })
    }

    /// The lists whose last word is their checksum, each with its member.
    fn well_formed(&self, scheme: usize) -> impl Iterator<Item = (u8, List)> {
        self.windows(Slip::None).flat_map(move |(_, window)| {
            let list = window.map(Option::unwrap_or_default);
            let share = share_bytes(&list);
            let fits = move |index: &u8| window[WORDS - 1] == Some(checksum(*index, scheme, &share));
            (1..=MAX_MEMBERS as u8).filter(fits).map(move |index| (index, list))
        })
    }

    /// The public shares of the faultless lists of this root. They stand in for those that a sheet has lost.
    pub fn public_shares(&self, statement: &[u8; 32], root: &Root, scheme: usize) -> Vec<(u8, PublicKey)> {
        let public = |(index, list): (u8, List)| {
            let secret = secret_of(&list).filter(|secret| encode(statement, root, index, scheme, secret) == list)?;
            Some((index, public_key(&secret)))
        };
        self.well_formed(scheme).filter_map(public).collect()
    }

    /// The two lists of each epoch and member that has any.
    fn search(&self, epochs: &[&Epoch]) -> BTreeMap<(usize, u8), [Option<Found>; 2]> {
        let mut targets = Vec::new();
        for (position, epoch) in epochs.iter().enumerate() {
            for (scheme, shares) in epoch.public_shares.iter().enumerate() {
                targets.extend((1_u8..).zip(shares).map(|(index, public)| (position, index, scheme, public)));
            }
        }
        let expected = ((self.count() + WORDS / 2) / (LISTS.len() * WORDS)).max(1);
        let mut papers: BTreeMap<(usize, u8), [Option<Found>; 2]> = BTreeMap::new();
        for slip in Slip::all() {
            for (start, window) in self.windows(slip) {
                let list = window.map(Option::unwrap_or_default);
                let Some(typed) = secret_of(&list) else { continue };
                let point = public_key(&typed);
                let negated = slip.loses_a_word().then(|| point.negate(&*CURVE));
                for &(position, index, scheme, public) in &targets {
                    let secret = (point == *public).then_some(typed).or_else(|| correct(&list, &negated?, public));
                    let Some(secret) = secret else { continue };
                    let found = Found::new(epochs[position], index, scheme, secret, slip, (start, window));
                    let best = &mut papers.entry((position, index)).or_default()[scheme];
                    if best.as_ref().is_none_or(|best| found.mistakes.len() < best.mistakes.len()) {
                        *best = Some(found);
                    }
                }
            }
            if papers.len() >= expected && papers.values().flatten().all(Option::is_some) {
                break;
            }
        }
        papers
    }

    /// The papers of these epochs, in the order of the text. There is at least one.
    pub fn find_papers(&self, epochs: &[&Epoch], source: &str) -> Result<Vec<Paper>, WordsError> {
        let count = self.readings[0].iter().flatten().count();
        if count > MAX_WORDS {
            return Err(WordsError::Count(count));
        }
        let mut found = Vec::from_iter(self.search(epochs));
        if found.is_empty() {
            let [first, second] =
                [0, 1].map(|scheme| BTreeSet::from_iter(self.well_formed(scheme).map(|(index, _)| index)));
            return Err(match self.first_unknown {
                _ if !first.is_disjoint(&second) => WordsError::NoSheet,
                _ if count < WORDS => WordsError::Count(count),
                Some((line, place)) if !epochs.is_empty() => WordsError::Unknown(Mistake::Unknown { line, place }),
                _ => WordsError::NoFit,
            });
        }
        found.sort_by_key(|(_, lists)| lists.iter().flatten().map(|list| list.start).max());
        let paper = |((epoch, index), lists): ((usize, u8), [Option<Found>; 2])| {
            let roots = lists.each_ref().map(|list| Some(list.as_ref()?.secret));
            let kind = ShareKind::Paper { bindings: lists.each_ref().map(|list| list.as_ref()?.binding) };
            let mut mistakes = Vec::new();
            for (list, name) in lists.into_iter().zip(LISTS) {
                mistakes.extend(list.map_or_else(|| vec![Mistake::Lost(name)], |list| list.mistakes));
            }
            let unknown = self.first_unknown.filter(|_| roots.contains(&None));
            mistakes.extend(unknown.map(|(line, place)| Mistake::Unknown { line, place }));
            Paper {
                epoch,
                share: Share { source: source.to_owned(), index, roots, imported: Vec::new(), kind },
                mistakes,
            }
        };
        Ok(found.into_iter().map(paper).collect())
    }
}
