//! One multiplication over 512 OTs. Source: DKLs23 (ePrint 2023/765), Protocol 5.2, with one mask column.
//!
//! The sender A puts in (r, sk) and gets (cᵘ, cᵛ). The receiver B has χ from its choice bits, and gets (dᵘ, dᵛ). Then
//! cᵘ + dᵘ = r·χ and cᵛ + dᵛ = sk·χ.

use k256::Scalar;
use subtle::{Choice, ConditionallySelectable, ConstantTimeEq};
use zeroize::Zeroizing;

use crate::ROWS;
use crate::bits::{Row, bit, xor};
use crate::check::Check;
use crate::encoding::{Reader, SCALAR_BYTES, ScalarBytes, index, scalar, scalar_bytes};
use crate::hash::{CORRECTIONS, GADGET, Hash, MU, THETA};
use crate::pads::Pads;

/// The length of all ã.
pub(crate) const CORRECTION_BYTES: usize = ROWS * 3 * SCALAR_BYTES;
/// The length of all ã ‖ η ‖ μ.
pub(crate) const MESSAGE_BYTES: usize = CORRECTION_BYTES + SCALAR_BYTES + size_of::<Hash>();

type Triple = [Scalar; 3];
/// One party's additive shares of r·χ and sk·χ.
pub(crate) type Products = Zeroizing<[Scalar; 2]>;

/// g.
pub(crate) struct Gadget(Vec<Scalar>);

impl Gadget {
    pub fn new(sid: &Hash) -> Self {
        Self((0..ROWS).map(|j| GADGET.scalar(&[sid, &index(j)])).collect())
    }

    /// Step 1.5: χ, from the choice bits of one item.
    pub fn encode(&self, x: &[u8]) -> Scalar {
        self.0.iter().enumerate().map(|(j, g)| times_bit(g, bit(x, j))).sum()
    }

    /// The first two components of Σ gⱼ·yⱼ.
    fn combine(&self, triples: &[Triple]) -> Products {
        Zeroizing::new([0, 1].map(|k| self.0.iter().zip(triples).map(|(g, triple)| g * &triple[k]).sum()))
    }
}

fn times_bit(value: &Scalar, bit: Choice) -> Scalar {
    Scalar::conditional_select(&Scalar::ZERO, value, bit)
}

/// What both parties know about one item's multiplication.
#[derive(Clone, Copy)]
pub(crate) struct Multiplication<'a> {
    /// T.
    pub transcript: &'a Hash,
    pub gadget: &'a Gadget,
    /// m.
    pub item: usize,
}

impl Multiplication<'_> {
    /// Step 2.10: the linear function f.
    fn challenge(self, corrections: &[u8]) -> impl Fn(&Triple) -> Scalar {
        let corrections = CORRECTIONS.hash(&[corrections]);
        let theta = [0, 1].map(|k| THETA.scalar(&[self.transcript, &index(self.item), &corrections, &[k]]));
        move |y| theta[0] * y[0] + theta[1] * y[1] + y[2]
    }

    fn mu(self, values: impl Iterator<Item = Scalar>) -> Hash {
        let mut all: Zeroizing<Vec<ScalarBytes>> = Zeroizing::new(Vec::with_capacity(ROWS));
        all.extend(values.map(|value| scalar_bytes(&value)));
        MU.hash(&[self.transcript, &index(self.item), all.as_flattened()])
    }

    /// Steps 2.8 and 2.9, as A with the rows of Q. Writes all ã to the front of `message`, and returns all α⁰.
    pub fn correct(self, rows: &[Row], delta: &Row, input: &Triple, message: &mut [u8]) -> Zeroizing<Vec<Triple>> {
        let pads = Pads::new(self.transcript, self.item);
        let mut all = Zeroizing::new(Vec::with_capacity(ROWS));
        for (j, (row, correction)) in rows.iter().zip(message.chunks_exact_mut(3 * SCALAR_BYTES)).enumerate() {
            let mut other_row = *row;
            xor(&mut other_row, delta);
            let (alpha0, alpha1) = (pads.of(j, row), pads.of(j, &other_row));
            for (k, bytes) in correction.chunks_exact_mut(SCALAR_BYTES).enumerate() {
                bytes.copy_from_slice(&scalar_bytes(&(alpha0[k] - alpha1[k] + input[k])));
            }
            all.push(alpha0);
        }
        all
    }

    /// Steps 2.10 to 2.12, as A. Writes η and μ after the corrections in `message`, and returns (cᵘ, cᵛ).
    pub fn prove(self, alpha0: &[Triple], input: &Triple, message: &mut [u8]) -> Products {
        let (corrections, proof) = message[..MESSAGE_BYTES].split_at_mut(CORRECTION_BYTES);
        let f = self.challenge(corrections);
        proof[..SCALAR_BYTES].copy_from_slice(&scalar_bytes(&f(input)));
        proof[SCALAR_BYTES..].copy_from_slice(&self.mu(alpha0.iter().map(&f)));
        Zeroizing::new(self.gadget.combine(alpha0).map(|sum| -sum))
    }

    /// Steps 3.3 to 3.5, as B with the rows of t⁰ and the item's choice bits. Returns (dᵘ, dᵛ) and whether the correction check
    /// has passed, or `None` if a value is no scalar.
    pub fn receive(self, rows: &[Row], x: &[u8], message: &[u8]) -> Option<(Products, Choice)> {
        let mut message = Reader(message);
        let corrections = message.slice(CORRECTION_BYTES);
        let (eta, mu) = (scalar(message.array())?, message.array::<32>());
        let pads = Pads::new(self.transcript, self.item);
        let mut all = Zeroizing::new(Vec::with_capacity(ROWS));
        for (j, (row, correction)) in rows.iter().zip(corrections.as_chunks().0.chunks_exact(3)).enumerate() {
            let (mut d, choice) = (pads.of(j, row), bit(x, j));
            for (d, correction) in d.iter_mut().zip(correction) {
                *d += times_bit(&scalar(correction)?, choice);
            }
            all.push(d);
        }
        let f = self.challenge(corrections);
        let expected = self.mu(all.iter().enumerate().map(|(j, d)| f(d) - times_bit(&eta, bit(x, j))));
        Some((self.gadget.combine(&all), Check::Correction.holds(expected.ct_eq(mu))))
    }
}
