//! One round of FROST over commitments that the coordinator knew before: a member's answer to a request.
//!
//! The answer holds a share for each item, the hash of what the signers agree on, and the hash of the commitments that
//! the shares were made for: with its sender's envelope it proves a bad share, and no coordinator can frame a member by
//! showing others different commitments.
//! Refuses ECDSA items, and commitments that are not one for each signer and item.

use std::collections::BTreeSet;

use super::frost::{Shares, Transcript};
use super::item::AnyKeyParams;
use super::nonces::{Commitments, Nonce};
use super::scalar::scalar_bytes;
use super::schnorr::{View, view_of};
use super::{BINDING_BYTES, SCHNORR_SHARE_ROUND, SignError, Signature, binding, check_params, tasks};
use crate::ids::{PartyIndex, tagged_hash};
use crate::keys::{KeyShare, Scheme};

/// What signers sign, and for which commitments.
pub(super) struct Prepared {
    pub transcript: Transcript,
    binding: [u8; BINDING_BYTES],
    view: View,
}

/// Makes this member's shares. The nonces are gone, whatever comes of it.
///
/// # Errors
/// Fails for parameters and commitments that cannot make a session: the coordinator's, or this member's own fault.
pub fn answer(
    share: &KeyShare,
    params: &AnyKeyParams,
    commitments: &Commitments,
    nonces: Vec<Nonce>,
) -> Result<Vec<u8>, SignError> {
    answer_and_expect(share, params, commitments, nonces).map(|(body, _)| body)
}

/// The keys and messages of an answered request.
pub struct Expected(Transcript);

impl Expected {
    /// Like [`verify`](super::any_key::verify), without deriving the keys again.
    #[must_use]
    pub fn accepts(&self, signatures: &[Signature]) -> bool {
        self.0.accepts(signatures)
    }
}

/// [`answer`], and what checks the signatures that the coordinator makes of it.
///
/// # Errors
/// As [`answer`].
pub fn answer_and_expect(
    share: &KeyShare,
    params: &AnyKeyParams,
    commitments: &Commitments,
    nonces: Vec<Nonce>,
) -> Result<(Vec<u8>, Expected), SignError> {
    let prepared = Prepared::new(share, params, commitments)?;
    let shares = prepared.transcript.sign(share, nonces)?;
    let mut body = vec![SCHNORR_SHARE_ROUND];
    body.extend_from_slice(&prepared.binding);
    body.extend_from_slice(&prepared.view);
    body.extend(shares.iter().flat_map(scalar_bytes));
    Ok((body, Expected(prepared.transcript)))
}

/// What nonces of a request are used for: the same for every session and signer of the same items.
#[must_use]
pub fn nonce_use(params: &AnyKeyParams) -> [u8; 32] {
    let uses = params.items.iter().map(|item| item.address_key().map_or_else(|| item.digest(), |_| item.message));
    let uses: Vec<[u8; 32]> = uses.collect();
    tagged_hash("keyless/signing/nonce-use", &uses.iter().map(<[u8; 32]>::as_slice).collect::<Vec<_>>())
}

impl Prepared {
    pub fn new(share: &KeyShare, params: &AnyKeyParams, commitments: &Commitments) -> Result<Self, SignError> {
        check_params(share, params)?;
        let signers: BTreeSet<PartyIndex> = params.signers.iter().copied().collect();
        let named: BTreeSet<PartyIndex> = commitments.keys().copied().collect();
        if named != signers || commitments.values().any(|list| list.len() != params.items.len()) {
            return Err(SignError::Commitments);
        }
        if params.items.iter().any(|item| item.scheme() != Scheme::Schnorr) {
            return Err(SignError::ItemCount { items: params.items.len(), ecdsa: 1 });
        }
        let transcript = Transcript::new(share, &tasks(share, &params.items)?, commitments)?;
        Ok(Self { transcript, binding: binding(share, params), view: view_of(commitments) })
    }

    /// Reads another member's answer, unproven. All it says about the session must be what the coordinator told it.
    pub fn read(&self, from: PartyIndex, body: &[u8]) -> Result<Shares, SignError> {
        let malformed = || SignError::Malformed { culprit: from };
        let rest = body.strip_prefix(&[SCHNORR_SHARE_ROUND]).ok_or_else(malformed)?;
        let rest = rest.strip_prefix(&self.binding).ok_or_else(malformed)?;
        let shares = rest.strip_prefix(&self.view).ok_or_else(malformed)?;
        self.transcript.parse_shares(from, shares)
    }
}
