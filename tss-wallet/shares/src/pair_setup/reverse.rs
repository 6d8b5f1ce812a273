//! Base OTs for the opposite direction, from one run of the DKLs23 library's OT extension.
//!
//! The extension turns 256 base OTs into 416 random OTs in which the roles are swapped. The first 256 of these seed a second
//! extension, at a tenth of the cost of another batch of base OTs.
//!
//! The library's sender also returns τ, the difference of its two outputs. Signing sends τ. Here it is never sent, because
//! it would give the receiver both keys of every transfer.

use dkls23_secp256k1::utilities::ot::extension::{
    BATCH_SIZE, OTEDataToSender, OTEReceiver, OTESender, OteNonce, PRGOutput,
};
use k256::{Scalar, Secp256k1};
use rand_chacha::ChaCha20Rng;
use zeroize::Zeroizing;

use super::base_ot::COUNT;
use super::error::Fault;
use super::random_bits;
use crate::ids::tagged_hash;

/// The extension's receiver, waiting for the sender's salt.
#[cfg_attr(test, derive(Clone))]
pub(super) struct Receiver {
    session: [u8; 32],
    choices: Zeroizing<Vec<bool>>,
    rows: Zeroizing<Vec<PRGOutput>>,
    nonce: OteNonce,
}

/// One zero for each transfer. As the sender's correlation, it makes τ the plain difference of the outputs. As the
/// receiver's τ, it leaves the negated output.
fn zeros() -> [Vec<Scalar>; 1] {
    [vec![Scalar::ZERO; usize::from(BATCH_SIZE)]]
}

fn key(session: &[u8; 32], index: u16, output: Scalar) -> [u8; 32] {
    tagged_hash("keyless/reverse-ot/key/v1", &[session, &index.to_be_bytes(), &Zeroizing::new(output.to_bytes())])
}

impl Receiver {
    /// Draws the choice bits and starts the extension.
    pub fn start(
        session: [u8; 32],
        base: &OTEReceiver,
        rng: &mut ChaCha20Rng,
    ) -> Result<(Self, OTEDataToSender), Fault> {
        let choices = random_bits(usize::from(BATCH_SIZE), rng);
        let (rows, message) = base.run_phase1(&session, &choices).map_err(|error| Fault::Own(error.description))?;
        Ok((Self { session, choices, rows: Zeroizing::new(rows), nonce: message.nonce }, message))
    }

    /// Returns the choice bits with their keys.
    pub fn finish(self, base: &OTEReceiver, salt: &OteNonce) -> Result<OTESender, Fault> {
        let outputs =
            base.run_phase2::<Secp256k1>(&self.session, &self.nonce, salt, 1, &self.choices, &self.rows, &zeros());
        let outputs = Zeroizing::new(outputs.map_err(|error| Fault::Own(error.description))?);
        let mut keys = OTESender { correlation: self.choices[..COUNT].to_vec(), seeds: Vec::with_capacity(COUNT) };
        let outputs = (0..).zip(outputs.iter().flatten()).take(COUNT);
        keys.seeds.extend(outputs.map(|(index, negated)| key(&self.session, index, -negated)));
        Ok(keys)
    }
}

/// Checks the receiver's message. Returns both keys of every transfer, and the salt to send.
pub(super) fn send(
    session: &[u8; 32],
    base: &OTESender,
    message: &OTEDataToSender,
) -> Result<(OTEReceiver, OteNonce), Fault> {
    if message.u.len() != COUNT || message.verify_t.len() != COUNT {
        return Err(Fault::Malformed);
    }
    let (outputs, tau, salt) = base.run::<Secp256k1>(session, 1, &zeros(), message).map_err(|_| Fault::Extension)?;
    let (outputs, tau) = (Zeroizing::new(outputs), Zeroizing::new(tau));
    let mut keys = OTEReceiver { seeds0: Vec::with_capacity(COUNT), seeds1: Vec::with_capacity(COUNT) };
    for (index, (output, difference)) in (0..).zip(outputs.iter().flatten().zip(tau.iter().flatten())).take(COUNT) {
        keys.seeds0.push(key(session, index, *output));
        keys.seeds1.push(key(session, index, output + difference));
    }
    Ok((keys, salt))
}
