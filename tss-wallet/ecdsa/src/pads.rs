//! Step 2.8: turns the row of an OT into three scalars.
//!
//! This is most of the protocol's hashing. T ‖ T is one block of SHA-256, so its state is computed once, and each scalar then
//! costs one compression.

use k256::Scalar;
use sha2::block_api::compress256;

use crate::bits::Row;
use crate::encoding::{index, reduce};
use crate::hash::Hash;

/// The initial state of SHA-256 (FIPS 180-4, section 5.3.3).
const INITIAL_STATE: [u32; 8] =
    [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];
/// The length of T ‖ T ‖ m ‖ j ‖ k ‖ row.
const INPUT_BITS: u64 = 8 * 101;

/// The pads of one item of one extension.
pub(crate) struct Pads {
    state: [u32; 8],
    /// The second block, with m and SHA-256's padding in place.
    block: [u8; 64],
}

impl Pads {
    pub fn new(transcript: &Hash, item: usize) -> Self {
        let mut state = INITIAL_STATE;
        compress256(&mut state, &[std::array::from_fn(|at| transcript[at % 32])]);
        let mut block = [0; 64];
        block[..2].copy_from_slice(&index(item));
        block[37] = 0x80;
        block[56..].copy_from_slice(&INPUT_BITS.to_be_bytes());
        Self { state, block }
    }

    pub fn of(&self, j: usize, row: &Row) -> [Scalar; 3] {
        let mut blocks = [self.block; 3];
        for (k, block) in (0..).zip(&mut blocks) {
            block[2..4].copy_from_slice(&index(j));
            block[4] = k;
            block[5..37].copy_from_slice(row);
        }
        // The compressions follow each other directly, so that the CPU overlaps them.
        let mut states = [self.state; 3];
        for (state, block) in states.iter_mut().zip(&blocks) {
            compress256(state, std::slice::from_ref(block));
        }
        states.map(|state| {
            let mut digest = [0; 32];
            digest.copy_from_slice(state.map(u32::to_be_bytes).as_flattened());
            reduce(&digest)
        })
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    #[test]
    fn a_pad_is_plain_sha256_of_all_its_inputs() {
        let (transcript, row): (Hash, Row) = (std::array::from_fn(|at| at as u8), std::array::from_fn(|at| !at as u8));
        let expected = [0, 1, 2].map(|k| {
            let input = [&transcript[..], &transcript, &[0, 127], &[1, 255], &[k], &row].concat();
            reduce(&Sha256::digest(input).into())
        });
        assert_eq!(Pads::new(&transcript, 127).of(511, &row), expected);
    }
}
