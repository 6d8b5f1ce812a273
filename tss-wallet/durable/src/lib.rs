//! Durable file writes. A replaced file holds either its old or its new contents after a crash.

mod modes;
mod unsynced;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

pub use modes::{is_exposed, keeps_modes};
pub use unsynced::{Waiver, is_unsynced};

/// Suffix of a file that is still being written. Not `.part`, which has its own meaning beside a wallet.
const UNFINISHED: &str = ".unfinished";

/// The lock of each file that is being replaced, because its writers would share a temporary file. A disk that hangs thus
/// holds up only its own files.
static REPLACING: Mutex<BTreeMap<PathBuf, Arc<Mutex<()>>>> = Mutex::new(BTreeMap::new());

fn lock_of(path: &Path) -> Arc<Mutex<()>> {
    let mut locks = REPLACING.lock().unwrap_or_else(PoisonError::into_inner);
    locks.retain(|_, lock| Arc::strong_count(lock) > 1);
    Arc::clone(locks.entry(path.to_owned()).or_default())
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Syncs the directory that contains a file.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = parent_of(path);
    if is_unsynced(parent) {
        return Ok(());
    }
    match fs::File::open(parent)?.sync_all() {
        // Some network filesystems do not sync directories.
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => Ok(()),
        synced => synced,
    }
}

/// Syncs the contents and the directory of a file that other code has written.
pub fn sync(path: &Path) -> io::Result<()> {
    sync_contents(&fs::File::open(path)?, path)?;
    sync_parent(path)
}

/// Syncs only the contents of a file that is open at `path`.
pub fn sync_contents(file: &fs::File, path: &Path) -> io::Result<()> {
    if path.parent().is_some_and(is_unsynced) { Ok(()) } else { file.sync_all() }
}

/// Writes a file that only its owner can read. Durable on return; a crash before that leaves a partial file.
pub fn write(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    write_with(path, contents_of(parts))
}

/// Like [`write()`], for contents that need not fit in memory.
pub fn write_with(path: &Path, fill: impl FnOnce(&fs::File) -> io::Result<()>) -> io::Result<()> {
    write_contents(path, fill)?;
    sync_parent(path)
}

fn contents_of(parts: &[&[u8]]) -> impl FnOnce(&fs::File) -> io::Result<()> {
    move |mut file| parts.iter().try_for_each(|part| file.write_all(part))
}

fn write_contents(path: &Path, fill: impl FnOnce(&fs::File) -> io::Result<()>) -> io::Result<()> {
    // A file left by a crash may be a hard link to a key, so it is removed and never written to.
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // `create_new` refuses a file or link that another user has put there to read the contents.
    let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    fill(&file)?;
    sync_contents(&file, path)
}

/// Creates a directory if it does not exist. Durable on return.
pub fn directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    sync_parent(path)
}

/// Renames a file within its filesystem, replacing the destination. Durable on return.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)
}

/// Replaces a file atomically: the old contents stay until the new ones are on disk.
pub fn replace(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    replace_with(path, contents_of(parts))
}

/// Like [`replace`], for contents that need not fit in memory.
pub fn replace_with(path: &Path, fill: impl FnOnce(&fs::File) -> io::Result<()>) -> io::Result<()> {
    // Keep a symbolic link and replace its target.
    let path = match fs::canonicalize(path) {
        Ok(found) if !found.is_file() => return Err(io::Error::other("it is there, and not a file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => path.to_owned(),
        found => found?,
    };
    let mut name = path.file_name().ok_or_else(|| io::Error::other("it has no name"))?.to_owned();
    name.push(UNFINISHED);

    let lock = lock_of(&fs::canonicalize(parent_of(&path))?.join(&name));
    let _guard = lock.lock().unwrap_or_else(PoisonError::into_inner);
    fill_and_rename(&path.with_file_name(name), &path, fill)
}

/// Like [`replace`], for a file with a single writer, which names a temporary file in the same directory. Waits for no other
/// replacement. A symbolic link is itself replaced.
pub fn replace_via(temporary: &Path, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    fill_and_rename(temporary, path, contents_of(parts))
}

/// Like [`replace_via`], for contents that need not fit in memory.
pub fn fill_and_rename(
    temporary: &Path,
    path: &Path,
    fill: impl FnOnce(&fs::File) -> io::Result<()>,
) -> io::Result<()> {
    let replaced = write_contents(temporary, fill).and_then(|()| rename(temporary, path));
    if replaced.is_err() {
        // The temporary file may hold secrets. Report the first error, not a failure to remove it.
        let _ = fs::remove_file(temporary);
    }
    replaced
}

/// Creates a file that is complete or absent after a crash, or fails with `AlreadyExists`. Each concurrent writer needs its own
/// temporary file, in the same directory.
pub fn create_via(temporary: &Path, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let created = write_contents(temporary, contents_of(parts)).and_then(|()| move_unless_taken(temporary, path));
    if created.is_err() {
        let _ = fs::remove_file(temporary);
    }
    created?;
    sync_parent(path)
}

fn move_unless_taken(from: &Path, to: &Path) -> io::Result<()> {
    // A hard link fails where a rename would replace another writer's file.
    match fs::hard_link(from, to) {
        Ok(()) => fs::remove_file(from),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(error),
        // FAT and some shared folders have no hard links.
        Err(_) => rename_unless_taken(from, to),
    }
}

/// Writers take turns by a lock on the directory.
fn rename_unless_taken(from: &Path, to: &Path) -> io::Result<()> {
    let directory = fs::File::open(parent_of(to))?;
    directory.lock()?;

    match fs::symlink_metadata(to) {
        Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::rename(from, to),
        Err(error) => Err(error),
    }
}

/// Restricts a file to this user, if it exists. Another user's file is replaced with a copy.
pub fn make_private(path: &Path) -> io::Result<()> {
    if !is_exposed(path) {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).or_else(|_| replace(path, &[&fs::read(path)?]))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn replace_is_atomic_follows_links_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link, hard_link) = (dir.path().join("copy"), dir.path().join("link"), dir.path().join("hard_link"));
        replace(&file, &[b"the first"]).unwrap();
        // A reader of the old file still sees its complete contents.
        fs::hard_link(&file, &hard_link).unwrap();
        symlink("copy", &link).unwrap();
        fs::write(dir.path().join("copy.unfinished"), "what a crash left").unwrap();
        replace(&link, &[b"the ", b"second"]).unwrap();
        assert_eq!(fs::read(&hard_link).unwrap(), b"the first");
        assert_eq!(fs::read(&file).unwrap(), b"the second");
        assert!(link.symlink_metadata().unwrap().is_symlink());
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }

    #[test]
    fn create_keeps_an_existing_file() {
        let dir = tempfile::tempdir().unwrap();
        let (temporary, key) = (dir.path().join("key.new"), dir.path().join("key"));
        create_via(&temporary, &key, &[b"first"]).unwrap();
        assert_eq!(create_via(&temporary, &key, &[b"second"]).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&key).unwrap(), b"first");
        assert!(!temporary.exists());
    }

    #[test]
    fn without_hard_links_only_one_writer_creates_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let key = dir.path().join("key");
        let create = |writer: u8| {
            let temporary = dir.path().join(writer.to_string());
            fs::write(&temporary, [writer]).unwrap();
            rename_unless_taken(&temporary, &key).ok().map(|()| writer)
        };
        let winners: Vec<u8> = std::thread::scope(|scope| {
            let writers: Vec<_> = (0..16).map(|writer| scope.spawn(move || create(writer))).collect();
            writers.into_iter().filter_map(|writer| writer.join().unwrap()).collect()
        });
        assert_eq!(fs::read(&key).unwrap(), winners);
    }

    #[test]
    fn a_failed_rename_removes_the_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let (temporary, folder) = (dir.path().join("key.new"), dir.path().join("key"));
        fs::create_dir(&folder).unwrap();
        assert_eq!(replace_via(&temporary, &folder, &[b"secret"]).unwrap_err().kind(), io::ErrorKind::IsADirectory);
        assert!(!temporary.exists());
    }

    #[test]
    fn only_regular_files_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, gone) = (dir.path().join("folder"), dir.path().join("gone/copy"));
        fs::create_dir(&folder).unwrap();
        for path in [&folder, &gone, Path::new("/dev/null"), Path::new("/")] {
            assert!(replace(path, &[b"x"]).is_err(), "{}", path.display());
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
