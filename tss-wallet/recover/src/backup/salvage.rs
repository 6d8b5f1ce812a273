//! Gets the shares out of a damaged backup.
//!
//! One wrong length hides all that follows it from a parser, so rows are found by their keys. Public keys count if a member's
//! signature holds, and a share counts if it fits a public share, which another input may supply.

use bitcoin::secp256k1::PublicKey;

use super::{
    BackupError, CLAIMS, FALLBACK_FORMAT, FALLBACK_KEY, FALLBACK_TAG, HEADER_BYTES, META, Part, PublicRow,
    REGISTERED_KEY, read_share,
};
use crate::descriptors::MAX_RANGE;
use crate::epoch::fallback::{Fallback, Terms};
use crate::epoch::{Epoch, ImportedKeys, Share, ShareKind, registered, tagged_hash};
use crate::ledger::Ledger;
use crate::passphrase::Passphrases;
use crate::seal::{self, Key, Sealed};

/// More than a share of the largest quorum takes. It is read when the stored length is wrong.
const MAX_SHARE_BYTES: usize = 2 << 20;
/// Bounds the work. An embedded quorum has a few sealed rows for each member.
const MAX_MATCHES: usize = 64;
const MAX_LENGTH_BYTES: usize = 4;
/// The Schnorr share's public share follows it, and then this many bytes before the imported shares.
const AFTER_PUBLIC_SHARE: usize = 34;

/// The position after each occurrence of a pattern, of which `wrong` bytes may differ.
fn find(bytes: &[u8], pattern: &[u8], wrong: usize) -> Vec<usize> {
    let (mut found, mut start) = (Vec::new(), 0);
    while start + pattern.len() <= bytes.len() && found.len() < MAX_MATCHES {
        if (bytes[start] == pattern[0] || bytes[start + wrong] == pattern[wrong])
            && bytes[start..].iter().zip(pattern).filter(|(one, other)| one != other).count() <= wrong
        {
            found.push(start + pattern.len());
        }
        start += 1;
    }
    found
}

/// Whether a file without the tag has a backup's rows.
pub fn has_rows(file: &[u8]) -> bool {
    [b"\x0dactive/public".as_slice(), b"\x0cactive/share"].iter().any(|key| !find(file, key, 0).is_empty())
}

/// The terms that hash to the wallet's ID. Without them, two signs of a fallback mean that they are lost; one may be the damage.
fn fallback_in(file: &[u8], wallet: &[u8; 32]) -> Fallback {
    let rows = find(file, FALLBACK_KEY, 1);
    let mut starts = rows.iter().flat_map(|at| at + 1..=at + MAX_LENGTH_BYTES);
    if let Some(terms) = starts.find_map(|start| Terms::read(wallet, file.get(start..)?)) {
        return Fallback::Known(terms);
    }
    let signs = [file.starts_with(FALLBACK_TAG), !find(file, FALLBACK_FORMAT, 0).is_empty(), !rows.is_empty()];
    if signs.into_iter().filter(|sign| *sign).count() >= 2 { Fallback::Lost } else { Fallback::None }
}

/// The epoch of the row of public keys whose length starts at this position.
fn epoch_at(file: &[u8], at: usize) -> Option<Epoch> {
    let value = &file[at..];
    (1..=MAX_LENGTH_BYTES).find_map(|skipped| {
        let row = value.get(skipped..)?;
        let (public, rest) = postcard::take_from_bytes::<PublicRow>(row).ok()?;
        if !public.is_well_formed() || public.valid_signatures() == 0 {
            return None;
        }
        let imported = postcard::take_from_bytes::<(ImportedKeys, [u8; 32])>(rest).ok().filter(|(_, after)| {
            tagged_hash("keyless/imported-keys/v1", &[&rest[..rest.len() - after.len()]]) == public.transcript
        });
        let mut epoch =
            public.epoch(imported.map(|((keys, _), _)| keys).unwrap_or_default(), fallback_in(file, &public.wallet));
        // The user must learn that there were imported keys, even if their table is lost.
        let has_table = postcard::from_bytes::<usize>(value).is_ok_and(|length| length > row.len() - rest.len());
        if epoch.imported_count == 0 && has_table && !rest.starts_with(b"\x0cactive/share") {
            epoch.imported_count = postcard::from_bytes::<usize>(rest).unwrap_or(1).max(1);
        }
        Some(epoch)
    })
}

/// The active epochs whose public keys are whole.
pub fn epochs(file: &[u8]) -> Vec<Epoch> {
    find(file, b"\x0dactive/public", 1).into_iter().filter_map(|at| epoch_at(file, at)).collect()
}

/// Widens an epoch's search for coins by the file's leases, imports and registered descriptors. Nothing vouches for them, so they
/// never narrow it.
pub fn widen(file: &[u8], epoch: &mut Epoch) {
    for at in find(file, REGISTERED_KEY, 1) {
        epoch.registered.extend(postcard::from_bytes(&file[at..]).map(registered::read).unwrap_or_default());
    }
    let marks = find(file, b"\x07mark/", 0)
        .into_iter()
        .filter_map(|at| Some((file.get(at - 5..at + 2)?, file.get(at + 3..at + 7)?)));
    let mut parts: Vec<Part<'_>> =
        file.get(HEADER_BYTES..).and_then(|body| postcard::from_bytes(body).ok()).unwrap_or_default();
    parts.push(Part { _directory: "", files: Vec::new(), families: vec![(CLAIMS, marks.collect())] });
    for part in &parts {
        epoch.widen_leases(
            &part.leased().unwrap_or_default().map(|ends| ends.map(|end| if end < MAX_RANGE { end } else { 0 })),
        );
        epoch.ledger.merge(&Ledger::read(part.rows(META)).unverified());
    }
}

/// Each sealed secret, with whatever follows it in the file, and the length of its plaintext if that is stored.
fn sealed_rows(file: &[u8]) -> Vec<(Sealed<'_>, Option<usize>)> {
    let by_key = find(file, b"\x0cactive/share", 0).into_iter().filter_map(|at| {
        let (length, rest) = postcard::take_from_bytes::<usize>(&file[at..]).ok()?;
        Some((file.len() - rest.len(), length.checked_sub(seal::OVERHEAD_BYTES)))
    });
    let mut starts: Vec<(usize, Option<usize>)> = by_key.collect();
    starts.extend(find(file, seal::MAGIC, 0).into_iter().map(|at| (at - seal::MAGIC.len(), None)));
    starts.sort_by_key(|(start, _)| *start);
    starts.dedup_by_key(|(start, _)| *start);
    let sealed = |(start, length): (usize, Option<usize>)| {
        let end = start.saturating_add(length.unwrap_or(0)).saturating_add(MAX_SHARE_BYTES).min(file.len());
        Some((Sealed::of_damaged(&file[start..end])?, length))
    };
    starts.into_iter().filter_map(sealed).collect()
}

fn share_in(plaintext: &[u8], length: Option<usize>, epoch: &Epoch, source: &str) -> Option<Share> {
    let read =
        |position: usize, end: Option<usize>| read_share(plaintext, end, epoch, position, source, ShareKind::Salvaged);
    let stored_end = length.and_then(|length| length.checked_sub(epoch.imported_count.checked_mul(32)?));
    let (position, share) = (0..epoch.members())
        .map(|position| (position, read(position, stored_end)))
        .find(|(_, share)| share.roots != [None; 2])?;
    if share.roots[1].is_some() {
        return Some(share);
    }
    let ends = find(plaintext, &PublicKey::serialize(&epoch.public_shares[1][position]), 0);
    let mut others = ends.into_iter().map(|at| read(position, Some(at + AFTER_PUBLIC_SHARE)));
    Some(others.find(|share| share.roots[1].is_some()).unwrap_or(share))
}

/// Like [`shares`], for the share in the sealed box of an encrypted backup.
pub fn unsealed_share(plaintext: &[u8], epochs: &[&Epoch], source: &str) -> Result<Vec<(usize, Share)>, BackupError> {
    let fit = |(position, epoch): (usize, &&Epoch)| {
        Some((position, share_in(plaintext, Some(plaintext.len()), epoch, source)?))
    };
    let shares = Vec::from_iter(epochs.iter().enumerate().filter_map(fit));
    if shares.is_empty() { Err(BackupError::Lost) } else { Ok(shares) }
}

/// The shares that fit these epochs, each with the position of its epoch. There is at least one.
pub fn shares(
    file: &[u8],
    epochs: &[&Epoch],
    source: &str,
    passphrases: &Passphrases,
) -> Result<Vec<(usize, Share)>, BackupError> {
    if epochs.is_empty() {
        return Err(BackupError::Lost);
    }
    let rows = sealed_rows(file);
    let open = |key: &Key| {
        let mut shares = Vec::new();
        for (sealed, length) in &rows {
            let plaintext = sealed.open_unauthenticated(key).unwrap_or_default();
            let fit =
                |(position, epoch): (usize, &&Epoch)| Some((position, share_in(&plaintext, *length, epoch, source)?));
            shares.extend(epochs.iter().enumerate().filter_map(fit));
        }
        shares
    };
    let keys =
        find(file, b"\x08seal.key\x20", 1).into_iter().filter_map(|at| file[at..].first_chunk().copied().map(Key::new));
    let mut shares: Vec<(usize, Share)> = keys.flat_map(|key| open(&key)).collect();
    // A member's identity is sealed with the same salt and cost, so either header will do.
    let mut headers: Vec<&Sealed<'_>> =
        rows.iter().map(|(sealed, _)| sealed).filter(|sealed| sealed.has_cost()).collect();
    headers.dedup_by(|one, other| one.has_same_key(other));
    if shares.is_empty() && !headers.is_empty() {
        let with_passphrase = |text: &str| {
            let shares: Vec<_> =
                headers.iter().filter_map(|sealed| sealed.key_of(text)).flat_map(|key| open(&key)).collect();
            (!shares.is_empty()).then_some(shares)
        };
        shares = passphrases.find(source, with_passphrase).map_err(BackupError::LostOrLocked)?;
    }
    if shares.is_empty() { Err(BackupError::Lost) } else { Ok(shares) }
}
