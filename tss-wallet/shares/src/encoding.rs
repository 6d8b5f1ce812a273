//! The postcard encoding of ceremony messages and key shares.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes something into memory of the right size: what a buffer leaves behind as it grows would never be wiped.
pub(crate) fn to_bytes<T: Serialize>(value: &T) -> postcard::Result<Vec<u8>> {
    let size = postcard::serialize_with_flavor(value, postcard::ser_flavors::Size::default())?;
    postcard::to_extend(value, Vec::with_capacity(size))
}

/// A message, if there is nothing behind it.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    match postcard::take_from_bytes(bytes) {
        Ok((message, [])) => Some(message),
        _ => None,
    }
}
