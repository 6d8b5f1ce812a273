//! The layout of a backup file: a tag, a checksum, and the parts (`reference/backup-format.md`).

use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bitcoin::hashes::{Hash, HashEngine, sha256};
use tss_wallet::Family;
use tss_wallet::store::{FALLBACK_KEY, check_row_format};

use super::rows::{BUFFER_BYTES, Rows, read_array, read_bytes, read_number, write_bytes, write_number};
use super::{ArchiveError, FORMAT, Part};

const TAG_BYTES: usize = 8;
const HEADER_BYTES: usize = TAG_BYTES + sha256::Hash::LEN;

struct Hashing<W> {
    out: W,
    engine: sha256::HashEngine,
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.engine.input(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn rows_of(parts: &[Part], family: Family) -> impl Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>> {
    let families = parts.iter().flat_map(|part| &part.rows);
    let wanted = families.filter(move |(number, _)| Family::ALL.get(usize::from(*number)) == Some(&family));
    wanted.flat_map(|(_, rows)| rows.iter())
}

/// Only a wallet with a fallback has version 2. Readers that ignore the database's format would export it without its coins.
fn version(parts: &[Part]) -> io::Result<u32> {
    for row in rows_of(parts, Family::Share) {
        if row?.0 == FALLBACK_KEY {
            return Ok(2);
        }
    }
    Ok(1)
}

/// Writes a backup into an empty file.
pub(crate) fn encode(parts: &[Part], mut file: &File) -> io::Result<()> {
    file.write_all(&[FORMAT.tag_of(version(parts)?).as_bytes(), &[0; sha256::Hash::LEN]].concat())?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, Hashing { out: file, engine: sha256::Hash::engine() });
    write_number(&mut out, parts.len() as u64)?;
    for part in parts {
        write_bytes(&mut out, part.dir.as_bytes())?;
        write_number(&mut out, part.files.len() as u64)?;
        for (name, contents) in &part.files {
            write_bytes(&mut out, name.as_bytes())?;
            write_bytes(&mut out, contents)?;
        }
        write_number(&mut out, part.rows.len() as u64)?;
        for (number, rows) in &part.rows {
            out.write_all(&[*number])?;
            rows.write(&mut out)?;
        }
    }
    let checksum = sha256::Hash::from_engine(out.into_inner()?.engine);
    file.write_all_at(checksum.as_byte_array(), TAG_BYTES as u64)
}

/// A backup file that is being read.
struct Reader<'a> {
    path: &'a Path,
    body: BufReader<Arc<File>>,
    version: u32,
    checksum: [u8; 32],
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> ArchiveError {
    move |error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::InvalidData => ArchiveError::Damaged,
        _ => super::io(path)(error),
    }
}

impl<'a> Reader<'a> {
    fn open(path: &'a Path) -> Result<Self, ArchiveError> {
        let mut body = BufReader::new(Arc::new(File::open(path).map_err(super::io(path))?));
        let tag: [u8; TAG_BYTES] = read_array(&mut body).map_err(unreadable(path))?;
        if FORMAT.parse(&tag).is_none() && keyless_recovery_key::key_of_file(path).is_ok() {
            return Err(ArchiveError::Encrypted);
        }
        let version = FORMAT.parse(&tag).filter(|version| *version > 0).ok_or(ArchiveError::Damaged)?;
        FORMAT.check(version)?;
        let checksum = read_array(&mut body).map_err(unreadable(path))?;
        Ok(Self { path, body, version, checksum })
    }

    fn verify(&mut self) -> Result<(), ArchiveError> {
        let mut hashing = Hashing { out: io::sink(), engine: sha256::Hash::engine() };
        io::copy(&mut self.body, &mut hashing).map_err(super::io(self.path))?;
        self.body.seek(SeekFrom::Start(HEADER_BYTES as u64)).map_err(super::io(self.path))?;
        let is_whole = sha256::Hash::from_engine(hashing.engine).to_byte_array() == self.checksum;
        if is_whole { Ok(()) } else { Err(ArchiveError::Changed) }
    }
}

fn read_list<R: Read, T>(body: &mut R, read: impl Fn(&mut R) -> io::Result<T>) -> io::Result<Vec<T>> {
    (0..read_number(body)?).map(|_| read(body)).collect()
}

fn read_text(body: &mut impl Read) -> io::Result<String> {
    String::from_utf8(read_bytes(body)?).map_err(|_| ErrorKind::InvalidData.into())
}

fn read_without_rows(body: &mut impl Read) -> io::Result<Part> {
    let dir = read_text(body)?;
    let files = read_list(body, |body| Ok((read_text(body)?, read_bytes(body)?)))?;
    Ok(Part { dir, files, rows: Vec::new() })
}

/// The first part without its rows. Reads only the start of the file, and so does not verify it.
pub(super) fn peek(path: &Path) -> Option<Part> {
    let mut start = Reader::open(path).ok()?.body.take(BUFFER_BYTES as u64);
    read_number(&mut start).and_then(|_| read_without_rows(&mut start)).ok()
}

pub(super) fn read(path: &Path) -> Result<Vec<Part>, ArchiveError> {
    let mut reader = Reader::open(path)?;
    reader.verify()?;
    let parts = read_list(&mut reader.body, |body| {
        let part = read_without_rows(body)?;
        let rows = read_list(body, |body| Ok((u8::from_le_bytes(read_array(body)?), Rows::read(body)?)))?;
        Ok(Part { rows, ..part })
    });
    let parts = parts.map_err(unreadable(path))?;
    // Before any row is written: a newer database may have rows and families that this release does not know.
    for row in rows_of(&parts, Family::Keys) {
        let (key, value) = row.map_err(unreadable(path))?;
        check_row_format(Family::Keys, &key, &value)?;
    }
    // The checksum does not cover the tag.
    if reader.version == version(&parts).map_err(unreadable(path))? { Ok(parts) } else { Err(ArchiveError::Changed) }
}
