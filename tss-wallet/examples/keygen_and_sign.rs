// Three members generate a 2-of-3 wallet's keys, and two of them make an ECDSA and a taproot signature.
//
// All members run in this process. In a real quorum each runs on its own machine, and its program also has to:
// - authenticate every message (`Envelope`), and encrypt those that are for one member;
// - store `Dkg::pending` before it sends the last round, and then the finished share (`ShareStore`);
// - decide whether to sign, and compute each sighash itself;
// - act on `SignError::verdict`, store bans, and obey `SigningSession::may_check_pair_secret`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;
use std::sync::Arc;

use bitcoin::Network;
use bitcoin::bip32::{ChildNumber, Xpub};
use bitcoin::hashes::{Hash, sha256};
use bitcoin::key::TapTweak;
use secp256k1::{Message, SECP256K1};
use tss_wallet::sign::any_key::AnyKeyParams;
use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId, KeyId};
use tss_wallet::{
    Dkg, DkgParams, EcdsaMode, EcdsaModes, KeyShare, Outgoing, PartyIndex, PublicKeys, Recipient, Roster, SessionId,
    SignItem, SignParams, Signature, SigningIdentity, SigningSession, Split,
};

fn main() -> Result<(), Box<dyn Error>> {
    let shares = generate_keys()?;

    // The first receiving key of two address types. The type decides the signature scheme.
    let [segwit, taproot] = [AddressType::Bech32, AddressType::Bech32m]
        .map(|address_type| KeyId { chain: ChainId::new(address_type, Branch::External), index: 0 });
    let message = sha256::Hash::hash(b"In a payment, this hash is an input's sighash.").to_byte_array();
    let items = vec![SignItem { key: segwit, message }, SignItem { key: taproot, message }];

    // The third member takes no part.
    let signatures = sign(&shares[..2], items)?;
    let [Signature::Ecdsa { signature: ecdsa, .. }, Signature::Schnorr(schnorr)] = signatures[..] else {
        return Err("expected an ECDSA and a Schnorr signature".into());
    };

    // They are ordinary signatures, under keys that anyone can derive from the wallet's xpubs.
    let (public, message) = (shares[2].public(), Message::from_digest(message));
    SECP256K1.verify_ecdsa(&message, &ecdsa, &derive(public, segwit)?.public_key)?;
    let (output_key, _parity) = derive(public, taproot)?.to_x_only_pub().tap_tweak(SECP256K1, None);
    SECP256K1.verify_schnorr(&schnorr, &message, &output_key.to_x_only_public_key())?;

    println!("Valid ECDSA signature: {ecdsa}");
    println!("Valid taproot signature: {schnorr}");
    Ok(())
}

/// Runs a key generation, and returns each member's share. The private keys never exist.
fn generate_keys() -> Result<Vec<Arc<KeyShare>>, Box<dyn Error>> {
    let identities: [SigningIdentity; 3] = std::array::from_fn(|_| SigningIdentity::from_seed(&rand::random()));
    let roster = Roster::new(2, identities.iter().map(SigningIdentity::member_id).collect(), Split::Refused)?;
    let (network, session) = (Network::Regtest, SessionId(rand::random()));
    let wallet = DkgParams::wallet_id("example", network, &roster, &session);
    let params = DkgParams { wallet, network, roster, session, context: [0; 32] };

    let (mut members, mut queue) = (BTreeMap::new(), VecDeque::new());
    for identity in identities {
        let (dkg, messages) = Dkg::start_for(EcdsaModes::V2Only, params.clone(), identity, rand::random())?;
        queue.push_back((dkg.me(), messages));
        members.insert(dkg.me(), dkg);
    }
    deliver(&mut members, queue, Dkg::receive)?;
    let shares: Option<Vec<Arc<KeyShare>>> = members.values().map(|dkg| dkg.finished().cloned()).collect();
    shares.ok_or_else(|| "the key generation did not finish".into())
}

/// Has the holders of exactly t shares sign all items in one session.
fn sign(shares: &[Arc<KeyShare>], items: Vec<SignItem>) -> Result<Vec<Signature>, Box<dyn Error>> {
    let signers = shares.iter().map(|share| share.me()).collect();
    let params = SignParams { session: SessionId(rand::random()), signers, items, banned: BTreeSet::new() };
    let params = AnyKeyParams::from(&params);

    let (mut members, mut queue) = (BTreeMap::new(), VecDeque::new());
    for share in shares {
        // Never use a seed twice: the nonces come from it.
        let seed: [u8; 32] = rand::random();
        let (session, messages) = SigningSession::start_in(EcdsaMode::V2, Arc::clone(share), &params, &seed)?;
        queue.push_back((share.me(), messages));
        members.insert(share.me(), session);
    }
    deliver(&mut members, queue, SigningSession::receive)?;
    // Every signer ends with all signatures.
    members.values().find_map(SigningSession::finished).ok_or_else(|| "the signing did not finish".into())
}

/// Stands in for the network: hands each message to its recipients and queues their answers, until none is left.
fn deliver<M, E>(
    members: &mut BTreeMap<PartyIndex, M>,
    mut queue: VecDeque<(PartyIndex, Vec<Outgoing>)>,
    receive: impl Fn(&mut M, PartyIndex, &[u8]) -> Result<Vec<Outgoing>, E>,
) -> Result<(), E> {
    while let Some((from, messages)) = queue.pop_front() {
        for message in messages {
            for (&to, member) in members.iter_mut() {
                if to != from && (message.to == Recipient::All || message.to == Recipient::One(to)) {
                    queue.push_back((to, receive(member, from, &message.body)?));
                }
            }
        }
    }
    Ok(())
}

/// Derives a key from its account's xpub, by BIP32.
fn derive(public: &PublicKeys, key: KeyId) -> Result<Xpub, Box<dyn Error>> {
    let path = [ChildNumber::from_normal_idx(key.chain.branch.number())?, ChildNumber::from_normal_idx(key.index)?];
    Ok(public.account(key.chain.address_type)?.xpub.derive_pub(SECP256K1, &path)?)
}
