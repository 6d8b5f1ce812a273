//! Files of text that the client reads whole.

use std::io::{self, ErrorKind};
use std::path::Path;

use tss_wallet::text::encoding;

/// The text of a file, without a byte order mark.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    let not_text = |error| io::Error::new(ErrorKind::InvalidData, format!("{error}. Save it as UTF-8."));
    Ok(encoding::decode(&bytes).map_err(not_text)?.into_owned())
}
