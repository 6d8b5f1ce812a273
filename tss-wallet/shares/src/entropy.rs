//! Fresh entropy for ceremonies, for signing and for the DKLs23 library, as a hedge against memory snapshots.
//!
//! A virtual machine that is resumed twice from one snapshot repeats every generator in its memory, and a repeated nonce
//! reveals a share. That includes the kernel's generator, until it reseeds. So each seed also takes in the clock. This makes a
//! repeat unlikely, not impossible, and does nothing for a nonce that was drawn before the snapshot.

use std::cell::Cell;
use std::time::{SystemTime, UNIX_EPOCH};

use dkls23_secp256k1::utilities::rng::get_rng;
use rand::rngs::OsRng;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};
use zeroize::Zeroizing;

use crate::ids::tagged_hash;

thread_local! {
    static IGNORES_CLOCK: Cell<bool> = const { Cell::new(false) };
}

/// From now on, [`mix_clock`] does nothing on the calling thread.
///
/// For simulations that replace one thread's source of randomness, and must replay exactly.
pub fn ignore_clock_on_this_thread() {
    IGNORES_CLOCK.set(true);
}

/// Hashes the time in nanoseconds into random bytes. Two copies of a machine that draw the same bytes then differ, unless they
/// also read the same time. The time is no secret, so the bytes must be random already.
pub fn mix_clock(random: &mut [u8]) {
    if IGNORES_CLOCK.get() {
        return;
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_else(|before| before.duration());
    for chunk in random.chunks_mut(32) {
        let mixed = Zeroizing::new(tagged_hash("keyless/entropy/clock", &[chunk, &now.as_nanos().to_be_bytes()]));
        chunk.iter_mut().zip(mixed.iter()).for_each(|(byte, mixed)| *byte = *mixed);
    }
}

/// Reseeds the library's generator on this thread. Call it before each protocol phase.
///
/// The library takes no generator as an argument. It draws from `rand`'s thread-local one, which otherwise reseeds only after
/// 64 KiB of output. That generator accepts no seed, so it gets the operating system's entropy without the clock. It comes from
/// the library's own accessor, so it is the right one whichever `rand` version the library uses.
pub(crate) fn reseed() -> Result<(), String> {
    get_rng().reseed().map_err(|error| format!("the operating system's random number generator failed: {error}"))
}

/// A generator for one protocol step, keyed with the caller's seed, the operating system's entropy and the clock. It repeats
/// after a snapshot only if all three do.
pub(crate) fn hedged_rng(tag: &str, seed: &[u8; 32]) -> Result<ChaCha20Rng, String> {
    let mut fresh = Zeroizing::new([0; 32]);
    OsRng
        .try_fill_bytes(fresh.as_mut())
        .map_err(|error| format!("the operating system's random number generator failed: {error}"))?;
    Ok(keyed(tag, seed, fresh))
}

fn keyed(tag: &str, seed: &[u8; 32], mut fresh: Zeroizing<[u8; 32]>) -> ChaCha20Rng {
    mix_clock(fresh.as_mut());
    ChaCha20Rng::from_seed(tagged_hash(tag, &[seed, fresh.as_ref()]))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Returns once the clock has a later reading than at the call.
    fn next_tick() {
        let before = SystemTime::now();
        while SystemTime::now() == before {}
    }

    #[test]
    fn a_generator_differs_although_the_seed_and_the_operating_system_repeat() {
        let draw = || {
            next_tick();
            keyed("a tag", &[1; 32], Zeroizing::new([2; 32])).next_u64()
        };
        assert_ne!(draw(), draw());
        let replayed = std::thread::spawn(move || {
            ignore_clock_on_this_thread();
            draw() == draw()
        });
        assert!(replayed.join().unwrap());
    }

    #[test]
    fn every_part_of_the_bytes_keeps_its_own_randomness_and_takes_in_the_clock() {
        let mixed = || {
            let mut bytes = [[1; 32].as_slice(), &[2; 32], &[3; 16]].concat();
            next_tick();
            mix_clock(&mut bytes);
            bytes
        };
        let (first, second) = (mixed(), mixed());
        assert!(first.chunks(16).zip(second.chunks(16)).all(|(one, other)| one != other));
        assert_ne!(first[..32], first[32..64]);
    }
}
