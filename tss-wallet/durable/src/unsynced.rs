//! The directories in which the user has waived durability, as `-unsafesqlitesync` does for a test's wallets.
//!
//! Writes there still reach the operating system in order, so they survive a crash of the process, but not a power cut.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Each directory, with the number of waivers that name it.
static WAIVED: Mutex<BTreeMap<PathBuf, usize>> = Mutex::new(BTreeMap::new());

fn waived() -> MutexGuard<'static, BTreeMap<PathBuf, usize>> {
    WAIVED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Until it is dropped, nothing is synced in its directories. Their subdirectories are not included.
#[derive(Debug)]
#[must_use]
pub struct Waiver(Vec<PathBuf>);

impl Waiver {
    pub fn new(dirs: Vec<PathBuf>) -> Self {
        let mut waived = waived();
        for dir in &dirs {
            *waived.entry(dir.clone()).or_default() += 1;
        }
        Self(dirs)
    }
}

impl Drop for Waiver {
    fn drop(&mut self) {
        let mut waived = waived();
        for dir in self.0.drain(..) {
            if let Entry::Occupied(mut count) = waived.entry(dir) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        }
    }
}

/// Whether a [`Waiver`] names this directory.
#[must_use]
pub fn is_unsynced(dir: &Path) -> bool {
    waived().contains_key(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_unsynced_until_its_last_waiver_ends() {
        let dir = Path::new("/wallets/waived");
        let (first, second) = (Waiver::new(vec![dir.to_owned()]), Waiver::new(vec![dir.to_owned()]));
        assert!(!is_unsynced(&dir.join("other")) && !is_unsynced(Path::new("/wallets")));
        drop(first);
        assert!(is_unsynced(dir));
        drop(second);
        assert!(!is_unsynced(dir));
    }
}
