//! The files in which the co-signer keeps what waits for approval outside a wallet's database.

use std::path::PathBuf;
use std::{fmt, fs, io};

use keyless_cosigner::share::membership::journal::JournalFile;
use keyless_durable as durable;

pub(crate) struct File(pub PathBuf);

impl fmt::Display for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

impl JournalFile for File {
    fn read(&self) -> io::Result<Vec<u8>> {
        fs::read(&self.0)
            .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(Vec::new()) } else { Err(error) })
    }

    fn write(&self, contents: &[u8]) -> io::Result<()> {
        if !contents.is_empty() {
            return durable::replace(&self.0, &[contents]);
        }
        match fs::remove_file(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| durable::sync_parent(&self.0)),
        }
    }
}
