//! The signature shares of round 3, and their sum. Everything here but [`Presignature`]'s scalars is known to all signers.

use k256::Scalar;
use k256::elliptic_curve::scalar::IsHigh;
use secp256k1::{Message, Parity, PublicKey, SECP256K1};
use zeroize::Zeroizing;

use crate::check::Check;
use crate::encoding::{Reader, SCALAR_BYTES, index, reduce, scalar, scalar_bytes};
use crate::hash::{Hash, LOW_R, VIEW};
use crate::inputs::{Item, messages_of};
use crate::workers::{Workers, map};
use crate::{Error, Received};

pub(crate) const fn message_length(items: usize) -> usize {
    size_of::<Hash>() + items * 2 * SCALAR_BYTES
}

/// A verified signature with a low R and a low S.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature {
    /// r and s.
    pub signature: secp256k1::ecdsa::Signature,
    /// 0 or 1. It is wrong if the last signer to speak has negated s.
    pub recovery_id: u8,
}

/// One item after step 3.8.
pub(crate) struct Presignature {
    /// R.
    pub point: PublicKey,
    /// φ, u and v.
    pub secrets: Zeroizing<[Scalar; 3]>,
}

/// This signer's part of one signature.
pub(crate) struct Share {
    public_key: PublicKey,
    message: [u8; 32],
    /// R.
    pub point: PublicKey,
    /// R′.
    low_point: PublicKey,
    u: Scalar,
    w: Scalar,
}

fn x_of(point: &PublicKey) -> [u8; 32] {
    point.x_only_public_key().0.serialize()
}

/// Whether r needs no padding byte in DER.
pub(crate) fn is_low(point: &PublicKey) -> bool {
    point.serialize()[1] < 0x80
}

/// Step 3.9: c and R′. `None` with probability 2⁻²⁵⁷.
fn low_multiple(binding: &Hash, item: usize, point: &PublicKey) -> Option<(Scalar, PublicKey)> {
    if is_low(point) {
        return Some((Scalar::ONE, *point));
    }
    (0..=u8::MAX).find_map(|counter| {
        let factor = LOW_R.scalar(&[binding, &index(item), &point.serialize(), &[counter]]);
        let tweak = secp256k1::Scalar::from_be_bytes(scalar_bytes(&factor)).ok()?;
        point.mul_tweak(SECP256K1, &tweak).ok().filter(is_low).map(|multiple| (factor, multiple))
    })
}

impl Presignature {
    /// Steps 3.9 and 3.10. A second share of the same presignature would reveal φ and v.
    pub fn into_share(self, binding: &Hash, m: usize, item: &Item) -> Result<Share, Error> {
        let (factor, low_point) = low_multiple(binding, m, &self.point).ok_or(Error::NonceSum)?;
        let [phi, u, v] = &*self.secrets;
        let (u, w) = (factor * u, reduce(&item.message) * phi + reduce(&x_of(&low_point)) * v);
        Ok(Share { public_key: item.public_key, message: item.message, point: self.point, low_point, u, w })
    }
}

impl Share {
    /// Steps 3 and 4 of the output, on the sum of all shares.
    fn signature(&self) -> Option<Signature> {
        let s = self.w * Option::<Scalar>::from(self.u.invert_vartime())?;
        let is_negated = bool::from(s.is_high());
        let compact = [x_of(&self.low_point), scalar_bytes(&if is_negated { -s } else { s })];
        let signature = secp256k1::ecdsa::Signature::from_compact(compact.as_flattened()).ok()?;
        let verified = SECP256K1.verify_ecdsa(&Message::from_digest(self.message), &signature, &self.public_key);
        let recovery_id = u8::from((self.low_point.x_only_public_key().1 == Parity::Odd) != is_negated);
        (!Check::Signature.fails(verified.is_ok())).then_some(Signature { signature, recovery_id })
    }
}

/// A signer that has made message 3. It holds no secret beyond that message.
pub struct Round3 {
    peers: Vec<u8>,
    view: Hash,
    pub(crate) shares: Vec<Share>,
}

impl Round3 {
    /// Also returns message 3.
    pub(crate) fn new(binding: &Hash, peers: Vec<u8>, shares: Vec<Share>) -> (Self, Vec<u8>) {
        let points: Vec<u8> = shares.iter().flat_map(|share| share.point.serialize()).collect();
        let view = VIEW.hash(&[binding, &points]);
        let scalars = shares.iter().flat_map(|share| [share.u, share.w]).flat_map(|value| scalar_bytes(&value));
        let message = view.into_iter().chain(scalars).collect();
        (Self { peers, view, shares }, message)
    }

    /// Takes every peer's message 3, and returns a signature for each item.
    ///
    /// # Errors
    /// [`Error::Malformed`], [`Error::View`] or [`Error::Signature`].
    pub fn finish(mut self, received: &Received<'_>, workers: &dyn Workers) -> Result<Vec<Signature>, Error> {
        let messages = messages_of(self.peers.iter().copied(), received, message_length(self.shares.len()))?;
        let mut other_view = None;
        for (&peer, message) in self.peers.iter().zip(messages) {
            let mut message = Reader(message);
            if Check::View.fails(*message.array() == self.view) {
                other_view = other_view.or(Some(peer));
            }
            for share in &mut self.shares {
                share.u += scalar(message.array()).ok_or(Error::Malformed(peer))?;
                share.w += scalar(message.array()).ok_or(Error::Malformed(peer))?;
            }
        }
        if let Some(peer) = other_view {
            return Err(Error::View(peer));
        }
        map(workers, &self.shares, Share::signature).into_iter().collect::<Option<_>>().ok_or(Error::Signature)
    }
}
