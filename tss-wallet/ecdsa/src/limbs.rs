//! Sums of products modulo q, with one reduction at the end. The rows of a multiplication need thousands of them.
//!
//! Every loop has a fixed length and every carry is arithmetic, so no branch or address depends on a value.

use k256::Scalar;
use subtle::{Choice, ConditionallySelectable};

use crate::encoding::{self, ScalarBytes};

/// An integer below 2²⁵⁶, least significant word first. It need not be below q.
pub(crate) type Limbs = [u64; 4];

const ORDER: Limbs = [0xbfd2_5e8c_d036_4141, 0xbaae_dce6_af48_a03b, 0xffff_ffff_ffff_fffe, u64::MAX];
/// 2²⁵⁶ − q, which is 2²⁵⁶ modulo q.
const EXCESS: [u64; 3] = [0x402d_a173_2fc9_bebf, 0x4551_2319_50b7_5fc4, 1];

pub(crate) fn from_bytes(bytes: &ScalarBytes) -> Limbs {
    let (words, _) = bytes.as_chunks();
    std::array::from_fn(|at| u64::from_be_bytes(words[3 - at]))
}

pub(crate) fn to_bytes(limbs: &Limbs) -> ScalarBytes {
    let mut bytes = ScalarBytes::default();
    bytes.copy_from_slice([limbs[3], limbs[2], limbs[1], limbs[0]].map(u64::to_be_bytes).as_flattened());
    bytes
}

pub(crate) fn from_scalar(scalar: &Scalar) -> Limbs {
    from_bytes(&encoding::scalar_bytes(scalar))
}

/// `None` unless the value is below q. For public values only.
pub(crate) fn canonical(bytes: &ScalarBytes) -> Option<Limbs> {
    Some(from_bytes(bytes)).filter(|limbs| limbs.iter().rev().lt(ORDER.iter().rev()))
}

/// The value if the bit is set, and otherwise zero.
pub(crate) fn times_bit(value: &Limbs, bit: Choice) -> Limbs {
    let mask = u64::conditional_select(&0, &u64::MAX, bit);
    value.map(|word| word & mask)
}

/// A sum of N words. The caller chooses N so that it cannot overflow.
#[derive(Clone, Copy)]
pub(crate) struct Sum<const N: usize>([u64; N]);

/// Holds 2⁶⁰ values.
pub(crate) type ShortSum = Sum<5>;
/// Holds 2⁶⁰ products.
pub(crate) type LongSum = Sum<9>;

impl<const N: usize> Sum<N> {
    pub const ZERO: Self = Self([0; N]);

    #[inline(always)]
    pub fn plus<const M: usize>(mut self, value: &[u64; M]) -> Self {
        let mut carry = 0;
        for (at, word) in self.0.iter_mut().enumerate() {
            carry += u128::from(*word) + u128::from(value.get(at).copied().unwrap_or(0));
            *word = carry as u64;
            carry >>= 64;
        }
        self
    }

    #[inline(always)]
    pub fn plus_product<const A: usize, const B: usize>(self, a: &[u64; A], b: &[u64; B]) -> Self {
        let mut product = [0; N];
        for (i, a) in a.iter().enumerate() {
            let mut carry = 0;
            for (j, b) in b.iter().enumerate() {
                carry += u128::from(*a) * u128::from(*b) + u128::from(product[i + j]);
                product[i + j] = carry as u64;
                carry >>= 64;
            }
            product[i + B] = carry as u64;
        }
        self.plus(&product)
    }

    /// The same value modulo q in M words: the H words above 2²⁵⁶ times [`EXCESS`], plus the rest.
    #[inline(always)]
    fn fold<const H: usize, const M: usize>(self) -> Sum<M> {
        let (low, high): (Limbs, [u64; H]) =
            (std::array::from_fn(|at| self.0[at]), std::array::from_fn(|at| self.0[4 + at]));
        Sum::ZERO.plus(&low).plus_product(&high, &EXCESS)
    }
}

impl ShortSum {
    /// Subtracts modulo q, by adding (2²⁵⁶ − 1 − value) + (2q + 1 − 2²⁵⁶).
    #[inline(always)]
    pub fn minus(self, value: &Limbs) -> Self {
        const OFFSET: Limbs = [0x7fa4_bd19_a06c_8283, 0x755d_b9cd_5e91_4077, 0xffff_ffff_ffff_fffd, u64::MAX];
        self.plus(&value.map(|word| !word)).plus(&OFFSET)
    }

    /// The value below q.
    #[inline(always)]
    pub fn reduce(self) -> Limbs {
        // Below 2²⁵⁶ + 2¹⁹³, and so below 2q. It is at least q exactly if adding the excess reaches 2²⁵⁶.
        let value: Self = self.fold::<1, 5>();
        let less_q = value.plus(&EXCESS);
        let is_too_large = Choice::from(less_q.0[4] as u8);
        std::array::from_fn(|at| u64::conditional_select(&value.0[at], &less_q.0[at], is_too_large))
    }
}

impl LongSum {
    /// The value below q.
    #[inline(always)]
    pub fn reduce(self) -> Limbs {
        // Below 2⁴⁴⁶, so seven words are in use. The next fold is below 2³²⁰.
        let Sum([words @ .., _]) = self.fold::<5, 8>();
        let Sum([words @ .., _]) = Sum(words).fold::<3, 6>();
        ShortSum::reduce(Sum(words))
    }

    pub fn to_scalar(self) -> Scalar {
        encoding::reduce(&to_bytes(&self.reduce()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::PRG;

    fn scalar(limbs: &Limbs) -> Scalar {
        encoding::reduce(&to_bytes(limbs))
    }

    /// Random values, and those around 0, 2¹²⁸, q and 2²⁵⁶, where carries and the last subtraction matter.
    fn values() -> Vec<Limbs> {
        let mut bytes = [ScalarBytes::default(); 12];
        PRG.xor_stream(&[b"limbs"], bytes.as_flattened_mut());
        let near = |value: Limbs| {
            [value[0].wrapping_sub(1), value[0], value[0].wrapping_add(1)]
                .map(|low| [low, value[1], value[2], value[3]])
        };
        let edges = [[0; 4], [0, 0, 1, 0], [EXCESS[0], EXCESS[1], 1, 0], [0, 0, 0, 1 << 63], ORDER, [u64::MAX; 4]];
        bytes.iter().map(from_bytes).chain(edges.into_iter().flat_map(near)).collect()
    }

    #[test]
    fn sums_and_products_agree_with_k256() {
        let values = values();
        for (a, b) in values.iter().flat_map(|a| values.iter().map(move |b| (a, b))) {
            for c in &values {
                let difference = ShortSum::ZERO.plus(a).minus(b).plus(c).reduce();
                assert_eq!(difference, from_scalar(&(scalar(a) - scalar(b) + scalar(c))));
                let products = LongSum::ZERO.plus_product(a, b).plus_product(b, c).plus(a).reduce();
                assert_eq!(products, from_scalar(&(scalar(a) * scalar(b) + scalar(b) * scalar(c) + scalar(a))));
            }
            let many = (0..crate::ROWS).fold(LongSum::ZERO, |sum, _| sum.plus_product(a, b));
            assert_eq!(many.to_scalar(), scalar(a) * scalar(b) * Scalar::from(crate::ROWS as u64));
        }
    }

    #[test]
    fn exactly_the_values_below_the_order_are_canonical() {
        for bytes in values().iter().map(to_bytes) {
            assert_eq!(canonical(&bytes).is_some(), encoding::scalar(&bytes).is_some());
        }
    }
}
