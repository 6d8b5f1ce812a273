//! Reads every input, and sorts the shares by epoch.

use std::fs;
use std::path::{Path, PathBuf};

use keyless_text::encoding;
use zeroize::Zeroizing;

use crate::epoch::{Epoch, Share};
use crate::options::Options;
use crate::output::Failure;
use crate::passphrase::Passphrases;
use crate::words::Words;
use crate::{backup, sheet, typing};

/// Anything larger is no text that a person has typed.
const MAX_TEXT_BYTES: usize = 100_000;

/// The inputs of one epoch.
pub struct Group {
    pub epoch: Epoch,
    /// The first input that named the epoch.
    source: String,
    pub shares: Vec<Share>,
}

impl Group {
    pub fn sources(&self) -> String {
        let mut sources: Vec<&str> = self.shares.iter().map(|share| share.source.as_str()).collect();
        sources.dedup();
        if sources.is_empty() { self.source.clone() } else { sources.join(", ") }
    }

    /// A member's paper may stand beside its backup, which is how the words are checked without a sheet.
    fn add(&mut self, share: Share) -> Result<(), Failure> {
        if let Some(same) =
            self.shares.iter().find(|other| (other.index, other.is_paper()) == (share.index, share.is_paper()))
        {
            let cause = format!(
                "it repeats the share of member {} in {}. Give each member's share once",
                share.index, same.source
            );
            return Err(Failure::new(share.source, cause));
        }
        self.shares.push(share);
        Ok(())
    }
}

enum File {
    Backup(Zeroizing<Vec<u8>>),
    Sheet(Box<Epoch>),
    Words(Words),
}

fn read_file(path: &Path) -> Result<File, Failure> {
    let failed = |cause: &dyn std::fmt::Display| Failure::new(path.display(), cause);
    let bytes = Zeroizing::new(fs::read(path).map_err(|error| failed(&format!("it cannot be read: {error}")))?);
    if bytes.starts_with(backup::MAGIC) {
        return Ok(File::Backup(bytes));
    }
    if bytes.starts_with(b"SQLite format 3") {
        return Err(failed(&"it is a wallet of Bitcoin Core, which opens it without this program"));
    }
    if bytes.is_empty() || bytes.len() > MAX_TEXT_BYTES || (bytes.contains(&0) && !encoding::is_utf16(&bytes)) {
        return Err(failed(&"it is no Keyless backup, public sheet or paper share, or its start is damaged"));
    }
    let text = encoding::decode(&bytes).map_err(|error| failed(&format!("{error}. Save it as UTF-8")))?;
    let text = text.replace(['\r', '\u{85}', '\u{2028}', '\u{2029}'], "\n");
    if sheet::is_sheet(&text) {
        sheet::parse(&text).map(|epoch| File::Sheet(Box::new(epoch))).map_err(|error| failed(&error))
    } else {
        Words::parse(&text).map(File::Words).map_err(|error| failed(&error))
    }
}

pub struct Inputs {
    pub groups: Vec<Group>,
}

impl Inputs {
    pub fn read(options: &Options) -> Result<Self, Failure> {
        let passphrases = Passphrases::new(&options.passphrase_files)?;
        let (mut inputs, mut members, mut papers) = (Self { groups: Vec::new() }, Vec::new(), Vec::new());
        for path in &options.files {
            let source = path.display().to_string();
            match read_file(path)? {
                File::Backup(bytes) => {
                    let failed = |error| Failure::new(&source, error);
                    for part in backup::parts(&bytes).map_err(failed)? {
                        members.push(part.open(&source, &passphrases).map_err(failed)?);
                    }
                }
                File::Sheet(epoch) => drop(inputs.group_of(&epoch, &source)),
                File::Words(words) => papers.push((source, words)),
            }
        }
        inputs.add_members(&members)?;
        for (source, words) in papers {
            let (position, share) =
                words.find_share(&inputs.epochs(), &source).map_err(|error| Failure::new(&source, error))?;
            inputs.groups[position].add(share)?;
        }
        for number in 1..=options.typed_papers {
            let (position, share) = typing::read_paper(&inputs.epochs(), &format!("typed paper {number}"))?;
            inputs.groups[position].add(share)?;
        }
        Ok(inputs)
    }

    fn epochs(&self) -> Vec<&Epoch> {
        self.groups.iter().map(|group| &group.epoch).collect()
    }

    /// Adds one share of each member: of the latest certified epoch that all have, or else its active one.
    fn add_members(&mut self, members: &[Vec<(Epoch, Share)>]) -> Result<(), Failure> {
        let active = members.iter().filter_map(|slots| slots.first()).map(|(epoch, _)| epoch);
        let certified = active.chain(self.groups.iter().map(|group| &group.epoch));
        let is_common = |epoch: &&Epoch| members.iter().all(|slots| slots.iter().any(|(own, _)| own.is_same(epoch)));
        let common = certified.filter(is_common).max_by_key(|epoch| epoch.number).cloned();
        for slots in members {
            let chosen = slots.iter().find(|(epoch, _)| common.as_ref().is_none_or(|common| common.is_same(epoch)));
            if let Some((epoch, share)) = chosen {
                self.group_of(epoch, &share.source).add(share.clone())?;
            }
        }
        Ok(())
    }

    fn group_of(&mut self, epoch: &Epoch, source: &str) -> &mut Group {
        let position = self.groups.iter().position(|group| group.epoch.is_same(epoch)).unwrap_or_else(|| {
            self.groups.push(Group { epoch: epoch.clone(), source: source.to_owned(), shares: Vec::new() });
            self.groups.len() - 1
        });
        self.groups[position].epoch.merge(epoch);
        &mut self.groups[position]
    }

    /// Fails unless all inputs are of one wallet and epoch.
    pub fn single_group(&self) -> Result<&Group, Failure> {
        match self.groups.as_slice() {
            [group] => Ok(group),
            [] => Err(Failure::new("the input", "it has no backup and no public sheet")),
            [first, other, ..] if !first.epoch.is_same_wallet(&other.epoch) => {
                let cause =
                    format!("of another wallet than {}. Give the files of one wallet at a time", first.sources());
                Err(Failure::new(other.sources(), cause))
            }
            [first, other, ..] => {
                let name = |group: &Group| format!("epoch {} ({})", group.epoch.number, group.epoch.fingerprint());
                let (own, others) =
                    (name(other), format!("{}, not {} as in {}", name(other), name(first), first.sources()));
                let cause = format!(
                    "of {others}. Shares of different epochs do not combine: give only those of {own}, or none of them"
                );
                Err(Failure::new(other.sources(), cause))
            }
        }
    }
}

/// The public data of backups or sheets of one epoch. Unseals nothing.
pub fn public_data(files: &[PathBuf]) -> Result<Epoch, Failure> {
    let mut inputs = Inputs { groups: Vec::new() };
    for path in files {
        let source = path.display().to_string();
        let epoch = match read_file(path)? {
            File::Backup(bytes) => {
                let active = backup::parts(&bytes).and_then(|parts| parts[0].active());
                active.map_err(|error| Failure::new(&source, error))?.epoch
            }
            File::Sheet(epoch) => *epoch,
            File::Words(_) => {
                return Err(Failure::new(source, "words do not hold the descriptors. Give the public sheet"));
            }
        };
        inputs.group_of(&epoch, &source);
    }
    inputs.single_group().map(|group| group.epoch.clone())
}
