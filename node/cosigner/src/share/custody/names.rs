//! The names of quorum wallets, and the directory in which a member keeps the share of each.
//!
//! A name can come from a peer, so it is never followed as a path. A plain name is a directory in the wallets directory. A
//! name with a `/` is escaped into one directory name in [`PATHS`]: `a/b` is in `keyless-paths/a%2Fb`. The empty name is the path
//! of the wallets directory itself, and is escaped as `%`.

use std::path::{Path, PathBuf};

/// The subdirectory of the wallets directory that holds the shares of wallets whose names are paths.
pub const PATHS: &str = "keyless-paths";
/// The escaped empty name. In any other escaped name, two hex digits follow each `%`.
const UNNAMED: &str = "%";
/// Longest name of a directory, in bytes.
const MAX_DIRECTORY_BYTES: usize = 255;

/// Whether a wallet's name is a path, and not a single directory name.
pub fn is_path(name: &str) -> bool {
    name.is_empty() || name.contains('/')
}

/// Whether a quorum wallet can have this name: a normalized path, as in Core, that fits into one directory name.
pub fn is_safe_name(name: &str) -> bool {
    let inner = name.strip_prefix('/').unwrap_or(name);
    let inner = inner.strip_suffix('/').unwrap_or(inner);
    let is_normalized = name.is_empty() || inner.split('/').all(|component| !matches!(component, "" | "." | ".."));
    let bytes = if is_path(name) { escape(name).len() } else { name.len() };
    is_normalized && bytes <= MAX_DIRECTORY_BYTES && name != PATHS && !name.chars().any(char::is_control)
}

/// The directory of a share. For every [safe name](is_safe_name) it is in `wallets`, and in no other wallet's directory.
pub fn share_dir(wallets: &Path, name: &str) -> PathBuf {
    if is_path(name) { wallets.join(PATHS).join(escape(name)) } else { wallets.join(name) }
}

/// The name of the wallet that a directory in [`PATHS`] belongs to.
pub fn of_directory(directory: &str) -> Option<String> {
    if directory == UNNAMED {
        return Some(String::new());
    }
    let name = directory.replace("%2F", "/").replace("%25", "%");
    (is_path(&name) && escape(&name) == directory).then_some(name)
}

fn escape(name: &str) -> String {
    if name.is_empty() {
        return UNNAMED.to_owned();
    }
    name.replace('%', "%25").replace('/', "%2F")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_has_a_directory_of_its_own_inside_the_wallets_directory() {
        let wallets = Path::new("/wallets");
        for (name, directory) in [
            ("a/b", "a%2Fb"),
            ("a/b/", "a%2Fb%2F"),
            ("/etc/w", "%2Fetc%2Fw"),
            ("w/db", "w%2Fdb"),
            ("a%2Fb/c", "a%252Fb%2Fc"),
        ] {
            assert!(is_safe_name(name), "{name}");
            assert_eq!(share_dir(wallets, name), wallets.join(PATHS).join(directory));
            assert_eq!(of_directory(directory).as_deref(), Some(name));
        }
        assert_eq!(share_dir(wallets, "a%2Fb"), wallets.join("a%2Fb"));
        assert_eq!([of_directory("plain"), of_directory("50%%2Fw")], [None, None]);
    }

    #[test]
    fn names_that_are_not_normalized_or_fit_no_directory_are_refused() {
        let (plain, path) = ("x".repeat(255), format!("a/{}", "x".repeat(251)));
        assert!(is_safe_name(&plain) && is_safe_name(&path));
        let (plain, path) = (plain + "x", path + "x");
        for name in [".", "..", "/", "//", "../w", "a/../../w", "a//b", "./w", "a\nb", PATHS, &plain, &path] {
            assert!(!is_safe_name(name), "{name}");
        }
    }
}
