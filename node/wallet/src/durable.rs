//! Files that a crash leaves whole: what was there before, or what was written.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use parking_lot::Mutex;

/// What the name of a file ends with until it is whole. Not `.part`, which means more beside a wallet.
const UNFINISHED: &str = ".unfinished";

/// Two that replace one file at a time would write into each other's.
static REPLACING: Mutex<()> = Mutex::new(());

/// Makes the names in the directory of a file durable.
pub fn sync_names(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    match fs::File::open(parent)?.sync_all() {
        // Some network filesystems do not sync directories.
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => Ok(()),
        synced => synced,
    }
}

/// The same for a file that others have put in its place, and for what is in it.
pub fn sync(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()?;
    sync_names(path)
}

/// Writes a file that its owner alone may read; on the disk when this returns. A crash meanwhile leaves a part of it.
pub(crate) fn write(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // Nobody else may have put a file or a link there that they can read.
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    parts.iter().try_for_each(|part| file.write_all(part))?;
    file.sync_all()?;
    sync_names(path)
}

/// Makes a directory if there is none; durable when this returns.
pub(crate) fn directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    sync_names(path)
}

/// Gives a file another name on the same filesystem, in place of what has it; durable when this returns.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_names(to)
}

/// Writes a file in place of what was there, which stays until the new one is on the disk.
pub(crate) fn replace(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    // A link stays, and what it leads to is replaced.
    let path = match fs::canonicalize(path) {
        Ok(found) if !found.is_file() => return Err(io::Error::other("it is there, and not a file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => path.to_owned(),
        found => found?,
    };
    let mut name = path.file_name().ok_or_else(|| io::Error::other("it has no name"))?.to_owned();
    name.push(UNFINISHED);
    let unfinished = path.with_file_name(name);
    let _guard = REPLACING.lock();
    let replaced = write(&unfinished, parts).and_then(|()| rename(&unfinished, &path));
    if replaced.is_err() {
        // What is left is of no use, and may hold secrets; the error that counts is the first.
        let _ = fs::remove_file(&unfinished);
    }
    replaced
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn a_file_is_replaced_whole_through_a_link_too_and_nothing_is_left_beside_it() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link, kept) = (dir.path().join("copy"), dir.path().join("link"), dir.path().join("kept"));
        replace(&file, &[b"the first"]).unwrap();
        // Whoever reads the old one, reads it to its end.
        fs::hard_link(&file, &kept).unwrap();
        symlink("copy", &link).unwrap();
        fs::write(dir.path().join("copy.unfinished"), "what a crash left").unwrap();
        replace(&link, &[b"the ", b"second"]).unwrap();
        assert_eq!(fs::read(&kept).unwrap(), b"the first");
        assert_eq!(fs::read(&file).unwrap(), b"the second");
        assert!(link.symlink_metadata().unwrap().is_symlink());
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }

    #[test]
    fn what_is_no_file_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, gone) = (dir.path().join("folder"), dir.path().join("gone/copy"));
        fs::create_dir(&folder).unwrap();
        for path in [&folder, &gone, Path::new("/dev/null"), Path::new("/")] {
            assert!(replace(path, &[b"x"]).is_err(), "{}", path.display());
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
