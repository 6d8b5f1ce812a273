//! Checks that a key signs where a request says it does: the scripts in the PSBT are those that the coin commits to, and
//! they name the key.
//!
//! Each script is verified and parsed once, however many of the wallet's keys sign in it.
//! Source: BIP16, BIP141, BIP341, BIP342.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};

use bitcoin::hashes::{Hash, hash160};
use bitcoin::key::TapTweak;
use bitcoin::opcodes::all::{OP_CLTV, OP_CSV};
use bitcoin::psbt::Input;
use bitcoin::script::Instruction;
use bitcoin::secp256k1::{PublicKey, SECP256K1, XOnlyPublicKey};
use bitcoin::taproot::{ControlBlock, LeafVersion};
use bitcoin::{CompressedPublicKey, Psbt, Script, ScriptBuf, TapLeafHash, TxOut};
use tss_wallet::keys::KeyRef;
use tss_wallet::sign::any_key::SignMethod;
use tss_wallet::wallet::keychain::Keychains;

use crate::validate::keys::{WalletKey, WalletView};
use crate::validate::prevouts::Prevout;
use crate::wire::refusal::Refusal;
use crate::wire::script_input::{ScriptInput, SpendPath};

/// A requested signature whose key and scripts have been verified.
pub(super) struct Signing<'a> {
    pub request: ScriptInput,
    pub coin: &'a TxOut,
    pub method: SignMethod,
    pub lock: Lock<'a>,
}

/// What the signature unlocks.
#[derive(Clone, Copy)]
pub(super) enum Lock<'a> {
    SingleKey(SingleKey),
    /// A script that may need more than this signature.
    Script {
        place: Place<'a>,
        has_timelock: bool,
    },
}

/// A coin that one signature spends.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SingleKey {
    /// P2PK.
    Pk,
    /// P2PKH.
    Pkh(bitcoin::PublicKey),
    /// P2WPKH.
    Wpkh(CompressedPublicKey),
    /// P2WPKH nested in P2SH.
    ShWpkh(CompressedPublicKey),
    /// The key path of a taproot output.
    TaprootKey,
}

/// Where the script that names a key lies.
#[derive(Clone, Copy)]
pub(super) enum Place<'a> {
    /// The coin's own script.
    Bare,
    Sh(&'a Script),
    /// With the redeem script, if it is nested in P2SH.
    Wsh(&'a Script, Option<&'a Script>),
    Leaf(TapLeafHash),
}

impl Signing<'_> {
    /// Whether the signature hashes the whole transaction and commits to no amount.
    pub fn is_legacy(&self) -> bool {
        matches!(
            self.lock,
            Lock::SingleKey(SingleKey::Pk | SingleKey::Pkh(_)) | Lock::Script { place: Place::Bare | Place::Sh(_), .. }
        )
    }

    /// Whether a generated key signs by the scheme of the other one. An imported key belongs to neither scheme.
    pub(crate) fn crosses_schemes(&self) -> bool {
        matches!(self.request.key, KeyRef::Generated(id) if SignMethod::of_address(id).scheme() != self.method.scheme())
    }

    pub(crate) const fn single_key(&self) -> Option<SingleKey> {
        match self.lock {
            Lock::SingleKey(form) => Some(form),
            Lock::Script { .. } => None,
        }
    }
}

/// Verifies every requested signature. The result is in the same order.
pub(super) fn verify<'a>(
    view: WalletView<'_>,
    psbt: &'a Psbt,
    prevouts: &'a [Prevout],
    requests: &[ScriptInput],
) -> Result<Vec<Signing<'a>>, Refusal> {
    let mut scripts = Scripts::default();
    let verify_one = |request: &ScriptInput| {
        let index = request.input as usize;
        let (input, prevout) =
            psbt.inputs.get(index).zip(prevouts.get(index)).ok_or(Refusal::NoSuchInput(request.input))?;
        let coin = prevout.output.as_ref().ok_or(Refusal::UnknownPrevout(request.input))?;

        let key = view.key(request.key, request.input)?;
        let unlocked = scripts.unlocked_by(view.keys, &key, request, input, &coin.script_pubkey);
        let (method, lock) = unlocked.ok_or(Refusal::OtherScript(request.input))?;
        Ok(Signing { request: *request, coin, method, lock })
    };
    requests.iter().map(verify_one).collect()
}

/// The scripts of one request that have been looked at.
#[derive(Default)]
struct Scripts<'a> {
    parsed: HashMap<(u32, SpendPath), Parsed<'a>>,
    /// Each input's unverified leaves.
    leaves: HashMap<u32, HashMap<TapLeafHash, (&'a ControlBlock, &'a Script)>>,
}

impl<'a> Scripts<'a> {
    fn unlocked_by(
        &mut self,
        keys: &Keychains,
        key: &WalletKey,
        request: &ScriptInput,
        input: &'a Input,
        coin: &'a Script,
    ) -> Option<(SignMethod, Lock<'a>)> {
        let key_path = |method| (method, Lock::SingleKey(SingleKey::TaprootKey));
        let x_only = || key.public_key.x_only_public_key().0;
        match request.path {
            // The wallet's own taproot addresses are cached. Their Merkle root is this member's, whatever the request says.
            SpendPath::TaprootKey if coin.is_p2tr() && key.address.as_deref() == Some(coin) => {
                let KeyRef::Generated(id) = request.key else { return None };
                Some(key_path(SignMethod::TweakedSchnorr { merkle_root: keys.merkle_root(id) }))
            }
            SpendPath::TaprootKey => {
                let merkle_root = input.tap_merkle_root;
                let tweaked = x_only().tap_tweak(SECP256K1, merkle_root).0.to_x_only_public_key();
                (output_key(coin)? == tweaked).then(|| key_path(SignMethod::TweakedSchnorr { merkle_root }))
            }
            SpendPath::UntweakedKey => (output_key(coin)? == x_only()).then(|| key_path(SignMethod::Schnorr)),
            SpendPath::TaprootLeaf(_) => {
                let script = self.parsed(request, input, coin)?;
                script.names(&x_only().serialize()).then_some((SignMethod::Schnorr, script.lock))
            }
            SpendPath::Ecdsa => {
                let key = key.public_key;
                if let Some(form) = single_key(coin, key) {
                    return Some((SignMethod::Ecdsa, Lock::SingleKey(form)));
                }
                let script = self.parsed(request, input, coin)?;
                let is_named = script.names(&key.serialize()) || script.names(&key.serialize_uncompressed());
                is_named.then_some((SignMethod::Ecdsa, script.lock))
            }
        }
    }

    /// The script on the request's path. `None` unless the coin commits to it.
    fn parsed(&mut self, request: &ScriptInput, input: &'a Input, coin: &'a Script) -> Option<&Parsed<'a>> {
        let vacant = match self.parsed.entry((request.input, request.path)) {
            Entry::Occupied(known) => return Some(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };

        let (script, place) = if let SpendPath::TaprootLeaf(leaf) = request.path {
            let (control, script) = *self.leaves.entry(request.input).or_insert_with(|| leaves(input)).get(&leaf)?;
            let is_committed = control.verify_taproot_commitment(SECP256K1, output_key(coin)?, script);
            is_committed.then_some((script, Place::Leaf(leaf)))?
        } else {
            ecdsa_script(input, coin)?
        };
        Some(vacant.insert(Parsed::new(script, place)))
    }
}

/// A script that its coin commits to.
struct Parsed<'a> {
    lock: Lock<'a>,
    /// The pushes that are long enough to be a key or a key hash.
    pushes: HashSet<&'a [u8]>,
}

impl<'a> Parsed<'a> {
    fn new(script: &'a Script, place: Place<'a>) -> Self {
        let mut pushes = HashSet::new();
        let mut has_timelock = false;
        for instruction in script.instructions().flatten() {
            match instruction {
                Instruction::PushBytes(push) if push.len() >= hash160::Hash::LEN => {
                    pushes.insert(push.as_bytes());
                }
                Instruction::Op(OP_CLTV | OP_CSV) => has_timelock = true,
                _ => {}
            }
        }
        Self { lock: Lock::Script { place, has_timelock }, pushes }
    }

    fn names(&self, key: &[u8]) -> bool {
        self.pushes.contains(key) || self.pushes.contains(&hash160::Hash::hash(key)[..])
    }
}

/// The form of a coin that this key spends with one ECDSA signature.
fn single_key(coin: &Script, key: PublicKey) -> Option<SingleKey> {
    let compressed = CompressedPublicKey(key);
    let program = || ScriptBuf::new_p2wpkh(&compressed.wpubkey_hash());
    let mut encodings = [bitcoin::PublicKey::new(key), bitcoin::PublicKey::new_uncompressed(key)].into_iter();
    if coin.is_p2wpkh() {
        (program() == *coin).then_some(SingleKey::Wpkh(compressed))
    } else if coin.is_p2sh() {
        (program().to_p2sh() == *coin).then_some(SingleKey::ShWpkh(compressed))
    } else if coin.is_p2pkh() {
        encodings.find(|key| ScriptBuf::new_p2pkh(&key.pubkey_hash()) == *coin).map(SingleKey::Pkh)
    } else {
        encodings.any(|key| ScriptBuf::new_p2pk(&key) == *coin).then_some(SingleKey::Pk)
    }
}

/// The legacy or segwit v0 script that runs when a coin is spent. `None` unless the input shows it.
fn ecdsa_script<'a>(input: &'a Input, coin: &'a Script) -> Option<(&'a Script, Place<'a>)> {
    let redeem = match coin.is_p2sh() {
        true => Some(input.redeem_script.as_deref().filter(|script| script.to_p2sh() == *coin)?),
        false => None,
    };

    let outer = redeem.unwrap_or(coin);
    if !outer.is_witness_program() {
        return Some((outer, redeem.map_or(Place::Bare, Place::Sh)));
    }
    let script = input.witness_script.as_deref().filter(|script| script.to_p2wsh() == *outer)?;
    Some((script, Place::Wsh(script, redeem)))
}

/// An input's tapscript leaves. Other leaf versions have no signature hash.
fn leaves(input: &Input) -> HashMap<TapLeafHash, (&ControlBlock, &Script)> {
    let tapscripts = input.tap_scripts.iter().filter(|(control, _)| control.leaf_version == LeafVersion::TapScript);
    tapscripts.map(|(control, (script, _))| (script.tapscript_leaf_hash(), (control, script.as_script()))).collect()
}

fn output_key(coin: &Script) -> Option<XOnlyPublicKey> {
    XOnlyPublicKey::from_slice(coin.as_bytes().get(2..).filter(|_| coin.is_p2tr())?).ok()
}
