//! The encoding of a batch's DKLs23 messages: for each peer, a postcard list with one entry for each item.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::ids::PartyIndex;
use crate::sign::{PerPeer, Received, SignError};

/// The encoded size of one item's message after each phase. The library's parameters fix them.
pub const PHASE1_BYTES: usize = 26_753;
pub const PHASE2_BYTES: usize = 55_387;
pub const SHARE_BYTES: usize = 66;
const VIEW_BYTES: usize = 32;

/// A hash of the nonce points that a signer computed.
pub type View = [u8; VIEW_BYTES];

/// One item's encoded message for, or from, each peer.
pub type Encoded = Vec<(PartyIndex, Vec<u8>)>;

/// The bytes of all rounds about `items` items, to one peer.
pub fn bytes_per_peer(items: usize) -> usize {
    // A list begins with its length, seven bits to a byte.
    let length_bytes = items.max(1).ilog2() as usize / 7 + 1;
    [PHASE1_BYTES, PHASE2_BYTES, SHARE_BYTES].iter().map(|bytes| length_bytes + items * bytes).sum::<usize>()
        + VIEW_BYTES
}

/// Encodes a value of at most `bytes` bytes.
pub fn encode<T: Serialize>(value: &T, bytes: usize) -> Result<Vec<u8>, SignError> {
    let mut buffer = vec![0; bytes];
    let length = postcard::to_slice(value, &mut buffer).map_err(|error| SignError::OwnState(error.to_string()))?.len();
    buffer.truncate(length);
    Ok(buffer)
}

/// Turns the messages of all items into one list for each peer.
pub fn join(items: Vec<Encoded>) -> Result<PerPeer, SignError> {
    let length = encode(&items.len(), size_of::<usize>())?;
    let mut lists = PerPeer::new();
    for (to, message) in items.into_iter().flatten() {
        lists.entry(to).or_insert_with(|| vec![length.clone()]).push(message);
    }
    Ok(lists)
}

/// Splits each peer's list into `items` entries of equal size, so that each item's thread can decode its own.
pub fn by_item<'a>(items: usize, received: &Received<'a>) -> Result<Vec<Received<'a>>, SignError> {
    let mut all = vec![Received::new(); items];
    for (&from, bytes) in received {
        let entries = match postcard::take_from_bytes::<usize>(bytes) {
            Ok((count, list)) if count == items && !list.is_empty() && list.len().is_multiple_of(items) => {
                list.chunks(list.len() / items)
            }
            _ => return Err(SignError::Malformed { culprit: from }),
        };
        for (item, entry) in all.iter_mut().zip(entries) {
            item.insert(from, entry);
        }
    }
    Ok(all)
}

/// Decodes one item's message from each peer. `is_valid` is given a message and its sender.
pub fn decode<T: DeserializeOwned>(
    entries: &Received<'_>,
    is_valid: impl Fn(&T, PartyIndex) -> bool,
) -> Result<Vec<T>, SignError> {
    let decoded = entries.iter().map(|(&from, bytes)| match postcard::take_from_bytes(bytes) {
        Ok((message, [])) if is_valid(&message, from) => Ok(message),
        _ => Err(SignError::Malformed { culprit: from }),
    });
    decoded.collect()
}

/// Puts this signer's view before each message.
pub fn with_view(view: &View, mut messages: PerPeer) -> PerPeer {
    messages.values_mut().for_each(|pieces| pieces.insert(0, view.to_vec()));
    messages
}

/// The messages without their leading view, which must equal this signer's.
pub fn same_view<'a>(received: &Received<'a>, view: &View) -> Result<Received<'a>, SignError> {
    let rest = received.iter().map(|(&from, bytes)| {
        let (theirs, rest) = bytes.split_first_chunk().ok_or(SignError::Malformed { culprit: from })?;
        if theirs == view { Ok((from, rest)) } else { Err(SignError::Equivocation { with: from }) }
    });
    rest.collect()
}
