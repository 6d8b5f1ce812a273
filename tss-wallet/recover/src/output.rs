//! What the program leaves behind: text on standard output, new files, and the error that ends it.

use std::fmt::Display;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// An error, and the file or input that it is about.
#[derive(Debug, thiserror::Error)]
#[error("{subject}: {cause}.")]
pub struct Failure {
    pub subject: String,
    cause: String,
}

impl Failure {
    pub fn new(subject: impl Display, cause: impl Display) -> Self {
        Self { subject: subject.to_string(), cause: cause.to_string() }
    }
}

pub fn print(text: &str) -> Result<(), Failure> {
    let mut stdout = std::io::stdout();
    stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
        .map_err(|error| Failure::new("standard output", error))
}

/// Fails early, before anyone types a passphrase, for a file that [`write_new`] would refuse.
pub fn ensure_absent(path: &Path) -> Result<(), Failure> {
    match path.symlink_metadata() {
        Ok(_) => {
            Err(Failure::new(path.display(), "it exists, and is never overwritten. Name a new file for the output"))
        }
        Err(_) => Ok(()),
    }
}

/// Writes a new file that only its owner can read. Leaves no part of it behind after an error.
pub fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let failed = |error| Failure::new(path.display(), format!("it cannot be written: {error}"));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(failed)?;
    file.write_all(bytes).and_then(|()| file.sync_all()).map_err(|error| {
        let _ = fs::remove_file(path);
        failed(error)
    })
}
