//! The files of wallets that are not loaded: where they are, their formats, and how they are created and removed.

pub(crate) mod archive;
pub(crate) mod container;
pub(crate) mod keyless;
pub(crate) mod names;
pub(crate) mod unpacked;

/// Prefix of Core's error messages about a wallet's path.
pub(crate) const UNVERIFIED: &str = "Wallet file verification failed. ";
