//! The last round of DKLs23: each signer releases (u, w), and s = Σw / Σu.
//!
//! Released shares are public. The sum is taken here and verified by libsecp256k1, in place of the library's phase 4, which
//! spends five curve multiplications on verifying it and on finding the parity of R again.

use std::collections::BTreeSet;

use bitcoin::hex::DisplayHex;
use dkls23_secp256k1::protocols::signing::Broadcast3to4;
use k256::elliptic_curve::scalar::IsHigh;
use k256::{Scalar, Secp256k1};
use secp256k1::{Message, Parity, PublicKey, SECP256K1};
use zeroize::Zeroizing;

use super::item::Item;
use super::messages::{SHARE_BYTES, View, by_item, decode, encode, join};
use crate::ids::{PartyIndex, tagged_hash};
use crate::sign::parallel::{self, Cost};
use crate::sign::{PerPeer, Received, SignError, Signature};

type Share = Broadcast3to4<Secp256k1>;

/// This member's share of one signature. Erased on drop.
#[cfg_attr(test, derive(Clone))]
pub struct Partial {
    /// The nonce point R.
    pub point: PublicKey,
    pub(super) share: Share,
    /// This member's share of the inversion mask φ. Never released.
    pub(super) mask: Zeroizing<Scalar>,
}

/// Hashes the x coordinates of the nonce points.
pub fn view_of(partials: &[Partial]) -> View {
    let points: Vec<String> = partials.iter().map(|partial| x_of(&partial.point).to_lower_hex_string()).collect();
    tagged_hash("keyless/signing/ecdsa-view", &points.iter().map(String::as_bytes).collect::<Vec<_>>())
}

/// The message with this member's shares, for each peer.
pub fn release(peers: &BTreeSet<PartyIndex>, partials: &[Partial]) -> Result<PerPeer, SignError> {
    let to_all = |partial: &Partial| {
        let message = encode(&partial.share, SHARE_BYTES)?;
        Ok(peers.iter().map(|peer| (*peer, message.clone())).collect())
    };
    join(partials.iter().map(to_all).collect::<Result<_, SignError>>()?)
}

/// The verified signatures, each with its item's position. Every R must be low.
pub fn combine(
    items: &[Item],
    partials: &[Partial],
    received: &Received<'_>,
) -> Result<Vec<(usize, Signature)>, SignError> {
    let entries = by_item(items.len(), received)?;
    let theirs = entries.iter().map(|entries| decode(entries, |_: &Share, _| true)).collect::<Result<Vec<_>, _>>()?;
    parallel::try_map(Cost::Curve, items.iter().zip(partials).zip(theirs), |((item, own), theirs)| {
        // A share cannot be verified on its own, so nobody can be named.
        let invalid = || SignError::Unattributed("the shares do not add up to a valid signature".to_owned());
        Ok((item.position, signature(item, own, &theirs).ok_or_else(invalid)?))
    })
}

fn signature(item: &Item, own: &Partial, theirs: &[Share]) -> Option<Signature> {
    let (u, w) = theirs.iter().fold((own.share.u, own.share.w), |(u, w), share| (u + share.u, w + share.w));
    let s = w * Option::<Scalar>::from(u.invert())?;
    // Negating s gives the signature for −R. A low x is below the group order, so only the parity of y is left to record.
    let negate = bool::from(s.is_high());
    let s = if negate { -s } else { s };
    let recovery_id = u8::from((own.point.x_only_public_key().1 == Parity::Odd) != negate);
    let compact = [x_of(&own.point).as_slice(), &s.to_bytes()].concat();
    let signature = secp256k1::ecdsa::Signature::from_compact(&compact).ok()?;
    SECP256K1.verify_ecdsa(&Message::from_digest(item.data.message_hash), &signature, &item.public_key).ok()?;
    Some(Signature::Ecdsa { signature, recovery_id })
}

pub(super) fn x_of(point: &PublicKey) -> [u8; 32] {
    point.x_only_public_key().0.serialize()
}
