//! The one source of randomness of the co-signer and the wallets: the operating system, mixed with the clock as a hedge against
//! memory snapshots (`tss_wallet::entropy`).
//!
//! There is deliberately no way to seed it. The simulation replaces the system call in its own test binaries, which also
//! covers the generators inside the DKLs23 library and `HashMap`. It also switches the clock off.
#![allow(clippy::disallowed_types, reason = "this is the seam")]

use rand::rngs::{OsRng, StdRng};
use rand::{RngCore, SeedableRng};

/// A fast generator with a fresh seed.
pub fn rng() -> StdRng {
    StdRng::from_seed(bytes())
}

/// Random bytes, fit for keys, seeds and nonces.
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    OsRng.fill_bytes(&mut bytes);
    tss_wallet::entropy::mix_clock(&mut bytes);
    bytes
}

/// A uniformly random number.
pub fn number() -> u64 {
    u64::from_le_bytes(bytes())
}
