//! SHA-256 of independent messages side by side, one in each lane of a vector.
//!
//! Neither `ring` nor `sha2` has such a function. No branch or address depends on a message's bytes.

#[cfg(test)]
mod benchmark;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::array::from_fn;

#[cfg(target_arch = "x86_64")]
pub(crate) use self::x86::Vectors;

/// The messages that are hashed together.
pub(crate) const LANES: usize = 16;
pub(crate) const BLOCK_BYTES: usize = 64;

pub(crate) type Block = [u8; BLOCK_BYTES];
pub(crate) type State = [u32; 8];

/// The state after a message's first block. Source of the initial state: FIPS 180-4, section 5.3.3.
pub(crate) fn state_after(block: &Block) -> State {
    let mut state = [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];
    sha2::block_api::compress256(&mut state, &[*block]);
    state
}

/// Other architectures hash one message at a time. Nearly every arm64 CPU has SHA instructions.
#[cfg(not(target_arch = "x86_64"))]
#[derive(Debug, Clone, Copy)]
pub(crate) enum Vectors {}

#[cfg(not(target_arch = "x86_64"))]
impl Vectors {
    pub fn offered() -> impl Iterator<Item = Self> {
        std::iter::empty()
    }

    fn fastest() -> Option<Self> {
        Self::offered().next()
    }

    pub fn fewest_messages(self) -> usize {
        match self {}
    }

    pub fn compress(self, _: &mut States, _: &Blocks) {
        match self {}
    }
}

impl Vectors {
    /// The instructions to hash with, or `None` to hash one message at a time.
    pub fn chosen() -> Option<Self> {
        #[cfg(test)]
        if let Some(forced) = paths::FORCED.get() {
            return forced;
        }
        Self::fastest()
    }
}

/// One state in each lane, stored word by word.
#[repr(C, align(64))]
pub(crate) struct States([[u32; LANES]; 8]);

impl States {
    pub fn all(state: &State) -> Self {
        Self(state.map(|word| [word; LANES]))
    }

    pub fn lane(&self, lane: usize) -> State {
        from_fn(|word| self.0[word][lane])
    }
}

/// One block in each lane, stored word by word.
#[repr(C, align(64))]
pub(crate) struct Blocks([[u32; LANES]; 16]);

impl Blocks {
    pub fn new(blocks: [&Block; LANES]) -> Self {
        let mut words = Self([[0; LANES]; 16]);
        for (lane, block) in blocks.into_iter().enumerate() {
            for (words, bytes) in words.0.iter_mut().zip(block.as_chunks().0) {
                words[lane] = u32::from_be_bytes(*bytes);
            }
        }
        words
    }

    /// Sets the byte at one position in every block.
    pub fn set_byte(&mut self, position: usize, value: u8) {
        let shift = 24 - 8 * (position % 4);
        for word in &mut self.0[position / 4] {
            *word = *word & !(0xff << shift) | u32::from(value) << shift;
        }
    }
}

/// Hashes messages of equal length that begin with the same block.
pub(crate) struct Engine {
    vectors: Vectors,
    states: States,
    /// The bytes after the last whole block.
    rest: [Block; LANES],
    length: usize,
}

impl Engine {
    /// `state` is the state after the common block.
    pub fn new(vectors: Vectors, state: &State) -> Self {
        Self { vectors, states: States::all(state), rest: [[0; BLOCK_BYTES]; LANES], length: BLOCK_BYTES }
    }

    /// Appends one part to each message.
    pub fn update(&mut self, parts: [&[u8]; LANES]) {
        let length = parts[0].len();
        assert!(parts.iter().all(|part| part.len() == length), "messages of different lengths");

        let mut taken = 0;
        while taken < length {
            let filled = self.length % BLOCK_BYTES;
            let count = (BLOCK_BYTES - filled).min(length - taken);
            if count == BLOCK_BYTES {
                let blocks = Blocks::new(parts.map(|part| &part[taken..].as_chunks().0[0]));
                self.vectors.compress(&mut self.states, &blocks);
            } else {
                for (rest, part) in self.rest.iter_mut().zip(parts) {
                    rest[filled..][..count].copy_from_slice(&part[taken..][..count]);
                }
                if filled + count == BLOCK_BYTES {
                    self.vectors.compress(&mut self.states, &Blocks::new(self.rest.each_ref()));
                }
            }
            taken += count;
            self.length += count;
        }
    }

    /// Writes the digests of the first lanes. Source of the padding: FIPS 180-4, section 5.1.1.
    pub fn finish(mut self, digests: &mut [[u8; 32]]) {
        let bits = (8 * self.length as u64).to_be_bytes();
        let end = (self.length + 1 + bits.len()).next_multiple_of(BLOCK_BYTES) - self.length;
        let mut padding = [0; 2 * BLOCK_BYTES];
        padding[0] = 0x80;
        padding[end - bits.len()..end].copy_from_slice(&bits);
        self.update([&padding[..end]; LANES]);

        for (lane, digest) in digests.iter_mut().enumerate() {
            digest.copy_from_slice(self.states.lane(lane).map(u32::to_be_bytes).as_flattened());
        }
    }
}

/// Lets a test choose how to hash.
#[cfg(test)]
pub(crate) mod paths {
    use std::cell::Cell;

    use super::Vectors;

    thread_local! {
        pub(super) static FORCED: Cell<Option<Option<Vectors>>> = const { Cell::new(None) };
    }

    /// Runs `work` with each path that this CPU offers, and passes it the path's name.
    pub fn for_each(mut work: impl FnMut(&str)) {
        for vectors in Vectors::offered().map(Some).chain([None]) {
            FORCED.set(Some(vectors));
            let name = vectors.map_or_else(|| "Serial".to_owned(), |vectors| format!("{vectors:?}"));
            work(name.split('(').next().unwrap_or_default());
        }
        FORCED.set(None);
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;
    use crate::hash::PRG;

    #[test]
    fn each_lane_gives_plain_sha256_at_every_length_and_cut() {
        let first = [7; BLOCK_BYTES];
        let mut messages = [[0; 3 * BLOCK_BYTES]; LANES];
        PRG.xor_stream(&[b"messages"], messages.as_flattened_mut());

        for vectors in Vectors::offered() {
            for (length, cut) in (0..=3 * BLOCK_BYTES).flat_map(|length| [(length, 0), (length, length / 3)]) {
                let mut engine = Engine::new(vectors, &state_after(&first));
                engine.update(messages.each_ref().map(|message| &message[..cut]));
                engine.update(messages.each_ref().map(|message| &message[cut..length]));
                let mut digests = [[0; 32]; LANES];
                engine.finish(&mut digests);

                let plain = |message: [u8; _]| Sha256::digest([&first, &message[..length]].concat()).0;
                assert_eq!(digests, messages.map(plain), "{vectors:?}, {length} bytes, cut at {cut}");
            }
        }
    }
}
