//! SHA-256's compression (FIPS 180-4, section 6.2.2) on x86-64's vectors. `pulp` chooses the instructions at run time.

use std::ops::Deref;

use pulp::NullaryFnOnce;
use pulp::bytemuck::{Pod, cast_slice, cast_slice_mut};
use pulp::x86::{V1, V3, V4};

use super::{Blocks, LANES, States};

const ROUND_CONSTANTS: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5, 0xd807aa98,
    0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174, 0xe49b69c1, 0xefbe4786,
    0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da, 0x983e5152, 0xa831c66d, 0xb00327c8,
    0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967, 0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13,
    0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85, 0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819,
    0xd6990624, 0xf40e3585, 0x106aa070, 0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a,
    0x5b9cca4f, 0x682e6ff3, 0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7,
    0xc67178f2,
];

/// An instruction set that this CPU has.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Vectors {
    Sse2(V1),
    Avx2(V3),
    Avx512Narrow(V4),
    Avx512(Wide),
}

/// AVX-512 on 512-bit vectors. `V4` alone uses its rotations and three-input logic on 256 bits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wide(V4);

impl Deref for Wide {
    type Target = V4;

    #[inline(always)]
    fn deref(&self) -> &V4 {
        &self.0
    }
}

impl Vectors {
    /// The fastest comes first.
    pub fn offered() -> impl Iterator<Item = Self> {
        let (v4, v3, v1) = (V4::try_new(), V3::try_new(), V1::try_new());
        [v4.map(Wide).map(Self::Avx512), v4.map(Self::Avx512Narrow), v3.map(Self::Avx2), v1.map(Self::Sse2)]
            .into_iter()
            .flatten()
    }

    /// Only 512-bit vectors beat the SHA instructions, which `ring` and `sha2` use. On the older Xeons without those, such
    /// vectors lower the clock for milliseconds, which costs a payment of one input more than they save.
    pub(super) fn fastest() -> Option<Self> {
        let has_sha = is_x86_feature_detected!("sha");
        Self::offered().find(|vectors| matches!(vectors, Self::Avx512(_)) == has_sha)
    }

    /// With fewer messages than this, `ring` is faster, because an idle lane costs as much as a busy one.
    pub fn fewest_messages(self) -> usize {
        match self {
            Self::Sse2(_) => 13,
            Self::Avx2(_) => 6,
            Self::Avx512Narrow(_) => 4,
            // Here `ring` has SHA instructions.
            Self::Avx512(_) => 9,
        }
    }

    /// Adds one block to the state of each lane.
    pub fn compress(self, states: &mut States, blocks: &Blocks) {
        match self {
            Self::Sse2(set) => set.vectorize(Compression { set, states, blocks }),
            Self::Avx2(set) => set.vectorize(Compression { set, states, blocks }),
            Self::Avx512Narrow(set) => set.vectorize(Compression { set, states, blocks }),
            Self::Avx512(set) => set.vectorize(Compression { set, states, blocks }),
        }
    }
}

/// The operations on 32-bit words that SHA-256 needs. `pulp`'s own trait has no SSE2.
trait InstructionSet: Copy {
    type Vector: Pod;

    fn splat(self, word: u32) -> Self::Vector;
    fn add(self, a: Self::Vector, b: Self::Vector) -> Self::Vector;
    fn and(self, a: Self::Vector, b: Self::Vector) -> Self::Vector;
    fn xor(self, a: Self::Vector, b: Self::Vector) -> Self::Vector;
    fn shift_right(self, a: Self::Vector, bits: u64) -> Self::Vector;
    /// For AVX-512 the compiler makes one instruction of this.
    fn rotate_right(self, a: Self::Vector, bits: u64) -> Self::Vector;
}

macro_rules! instruction_set {
    ($set:ty, $vector:ty, $splat:ident, $add:ident, $and:ident, $or:ident, $xor:ident, $shr:ident, $shl:ident) => {
        impl InstructionSet for $set {
            type Vector = $vector;

            #[inline(always)]
            fn splat(self, word: u32) -> $vector {
                self.$splat(word)
            }

            #[inline(always)]
            fn add(self, a: $vector, b: $vector) -> $vector {
                self.$add(a, b)
            }

            #[inline(always)]
            fn and(self, a: $vector, b: $vector) -> $vector {
                self.$and(a, b)
            }

            #[inline(always)]
            fn xor(self, a: $vector, b: $vector) -> $vector {
                self.$xor(a, b)
            }

            #[inline(always)]
            fn shift_right(self, a: $vector, bits: u64) -> $vector {
                self.$shr(a, pulp::u64x2(bits, 0))
            }

            #[inline(always)]
            fn rotate_right(self, a: $vector, bits: u64) -> $vector {
                self.$or(self.shift_right(a, bits), self.$shl(a, pulp::u64x2(32 - bits, 0)))
            }
        }
    };
}

instruction_set! { V1, pulp::u32x4, splat_u32x4, wrapping_add_u32x4, and_u32x4, or_u32x4, xor_u32x4, shr_u32x4, shl_u32x4 }
instruction_set! { V3, pulp::u32x8, splat_u32x8, wrapping_add_u32x8, and_u32x8, or_u32x8, xor_u32x8, shr_u32x8, shl_u32x8 }
instruction_set! { V4, pulp::u32x8, splat_u32x8, wrapping_add_u32x8, and_u32x8, or_u32x8, xor_u32x8, shr_u32x8, shl_u32x8 }
instruction_set! { Wide, pulp::u32x16, splat_u32x16, wrapping_add_u32x16, and_u32x16, or_u32x16, xor_u32x16, shr_u32x16, shl_u32x16 }

struct Compression<'a, S> {
    set: S,
    states: &'a mut States,
    blocks: &'a Blocks,
}

// Only code that is inlined into `call` gets the wider instructions, so all that it calls is `inline(always)`.
impl<S: InstructionSet> NullaryFnOnce for Compression<'_, S> {
    type Output = ();

    #[inline(always)]
    fn call(self) {
        let Self { set, states, blocks } = self;

        // A vector holds only a part of the lanes.
        for part in 0..size_of::<[u32; LANES]>() / size_of::<S::Vector>() {
            let mut state = [set.splat(0); 8];
            let mut schedule = [set.splat(0); 16];
            for (vector, words) in state.iter_mut().zip(&states.0) {
                *vector = cast_slice(words)[part];
            }
            for (vector, words) in schedule.iter_mut().zip(&blocks.0) {
                *vector = cast_slice(words)[part];
            }

            for (vector, words) in rounds(set, state, schedule).into_iter().zip(&mut states.0) {
                let sum = &mut cast_slice_mut(words)[part];
                *sum = set.add(*sum, vector);
            }
        }
    }
}

/// Repeats a statement with constant indexes, so that the state and the schedule can stay in registers.
macro_rules! for_each_word {
    ($index:ident => $statement:expr) => {
        for_each_word!($index => $statement; 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15)
    };
    ($index:ident => $statement:expr; $($value:literal)*) => {
        $({ let $index: usize = $value; $statement; })*
    };
}

#[inline(always)]
fn rounds<S: InstructionSet>(set: S, mut state: [S::Vector; 8], mut w: [S::Vector; 16]) -> [S::Vector; 8] {
    for_each_word!(t => state = round(set, state, ROUND_CONSTANTS[t], w[t]));
    for constants in &ROUND_CONSTANTS.as_chunks::<16>().0[1..] {
        for_each_word!(t => {
            w[t] = expand(set, [w[(t + 14) % 16], w[(t + 9) % 16], w[(t + 1) % 16], w[t]]);
            state = round(set, state, constants[t], w[t]);
        });
    }
    state
}

/// Wₜ, from the words 2, 7, 15 and 16 places before it.
#[inline(always)]
fn expand<S: InstructionSet>(set: S, [w2, w7, w15, w16]: [S::Vector; 4]) -> S::Vector {
    let sigma0 = set.xor(set.xor(set.rotate_right(w15, 7), set.rotate_right(w15, 18)), set.shift_right(w15, 3));
    let sigma1 = set.xor(set.xor(set.rotate_right(w2, 17), set.rotate_right(w2, 19)), set.shift_right(w2, 10));
    set.add(set.add(sigma1, w7), set.add(sigma0, w16))
}

#[inline(always)]
fn round<S: InstructionSet>(set: S, state: [S::Vector; 8], constant: u32, w: S::Vector) -> [S::Vector; 8] {
    let [a, b, c, d, e, f, g, h] = state;
    let sum0 = set.xor(set.xor(set.rotate_right(a, 2), set.rotate_right(a, 13)), set.rotate_right(a, 22));
    let sum1 = set.xor(set.xor(set.rotate_right(e, 6), set.rotate_right(e, 11)), set.rotate_right(e, 25));
    let choice = set.xor(g, set.and(e, set.xor(f, g)));
    let majority = set.xor(b, set.and(set.xor(a, b), set.xor(b, c)));

    let t1 = set.add(set.add(h, set.add(set.splat(constant), w)), set.add(sum1, choice));
    [set.add(t1, set.add(sum0, majority)), a, b, c, set.add(d, t1), e, f, g]
}
