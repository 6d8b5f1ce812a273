//! Whether other users have access to a file, and whether its drive can prevent that.

use std::fs;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

fn is_open_to_others(file: &fs::Metadata) -> bool {
    file.is_file() && file.mode() & 0o077 != 0
}

/// Whether a file in `dir` can be restricted to its owner. On FAT and on WSL's Windows drives, all files have one mode.
///
/// A directory that cannot be tested counts as keeping modes, so that its exposed keys are still refused.
pub fn keeps_modes(dir: &Path) -> bool {
    static PROBES: AtomicU64 = AtomicU64::new(0);
    let probe = dir.join(format!(".mode-{}-{}", std::process::id(), PROBES.fetch_add(1, Ordering::Relaxed)));
    let Ok(file) = fs::File::options().write(true).create_new(true).mode(0o600).open(&probe) else { return true };

    // Some drives ignore the mode of a new file, but obey chmod.
    let _ = file.set_permissions(fs::Permissions::from_mode(0o600));
    let stays_open = file.metadata().is_ok_and(|found| is_open_to_others(&found));
    drop(file);
    let _ = fs::remove_file(probe);
    !stays_open
}

/// Whether other users have access to a file although `chmod` could end that.
///
/// Whether keys may lie on a drive without modes is the daemon's decision, which it makes once at its start.
pub fn is_exposed(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| is_open_to_others(&found)) && keeps_modes(crate::parent_of(path))
}
