//! Satisfying scripts without private keys, in two passes: a survey lists every signature that could help, and once the
//! quorum has made some of them, a second pass puts them in place.

use std::collections::BTreeMap;
use std::sync::Arc;

use bitcoin::bip32::KeySource;
use bitcoin::taproot::{ControlBlock, TapNodeHash};
use bitcoin::{ScriptBuf, TapLeafHash, Transaction, TxOut};

use super::{EngineError, Solver};

/// Where in an input a key signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotKind {
    Ecdsa,
    /// The key path, by the internal key.
    TaprootKey,
    /// The key path, by the output key.
    UntweakedKey,
    TaprootLeaf(TapLeafHash),
    /// The key is a participant of a MuSig2 aggregate.
    Musig2,
}

/// A place for one signature in an input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slot {
    pub kind: SlotKind,
    /// The public key as the script has it: 32, 33 or 65 bytes.
    pub key: Vec<u8>,
}

/// The open slots of an input, and the scripts that lead to them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InputSurvey {
    pub slots: Vec<Slot>,
    pub redeem_script: Option<ScriptBuf>,
    pub witness_script: Option<ScriptBuf>,
    pub merkle_root: Option<TapNodeHash>,
    pub leaves: BTreeMap<ControlBlock, ScriptBuf>,
}

/// What a wallet adds to one input.
#[derive(Debug, Clone, Default)]
pub struct WalletInput {
    pub solver: Solver,
    /// Each signature as a script takes it, with its sighash byte.
    pub signatures: Vec<(Slot, Vec<u8>)>,
}

/// What a PSBT says about one input.
#[derive(Debug, Clone, Default)]
pub struct InputOutline {
    pub coin: Option<TxOut>,
    pub parent: Option<Transaction>,
    /// The keys listed with their origin: 32, 33 or 65 bytes each.
    pub listed_keys: Vec<(Vec<u8>, KeySource)>,
}

/// What a wallet must read of a PSBT to find its own part in it.
#[derive(Debug, Clone)]
pub struct PsbtOutline {
    /// With the scripts of the inputs that are final.
    pub tx: Transaction,
    pub inputs: Vec<InputOutline>,
}

/// A PSBT with what a wallet knows of it.
#[derive(Debug, Clone)]
pub struct PsbtJob<'a> {
    pub base64: &'a str,
    pub sighash: Option<u8>,
    pub bip32_derivs: bool,
    pub finalize: bool,
    /// False for a wallet without descriptors, which leaves the inputs alone.
    pub updates_inputs: bool,
    /// The wallet's transactions that the inputs spend from.
    pub parents: Vec<Arc<Transaction>>,
    pub inputs: Vec<WalletInput>,
    pub outputs: Vec<Solver>,
}

/// A PSBT after a wallet's update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdatedPsbt {
    pub base64: String,
    /// The signed transaction, if every input is final and valid.
    pub tx: Option<Transaction>,
}

/// A raw transaction with what a wallet knows of it.
#[derive(Debug, Clone)]
pub struct TransactionJob<'a> {
    pub tx: &'a Transaction,
    pub sighash: u8,
    /// The output that each input spends. `Amount::MAX_MONEY` stands for an unknown amount.
    pub coins: &'a [Option<TxOut>],
    pub inputs: Vec<WalletInput>,
}

/// What is wrong with one input, in Core's words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputError {
    pub input: usize,
    pub text: String,
}

/// A raw transaction after signing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawSigned {
    pub tx: Transaction,
    /// Empty when the transaction is complete.
    pub errors: Vec<InputError>,
}

impl RawSigned {
    pub fn complete(&self) -> bool {
        self.errors.is_empty()
    }
}

/// Reads, updates and finalizes PSBTs and raw transactions. PSBTs are base64 text, of version 0 or 2.
pub trait Satisfier {
    fn create_psbt(&self, unsigned: &Transaction, version: u32) -> Result<String, EngineError>;

    fn outline_psbt(&self, base64: &str) -> Result<PsbtOutline, EngineError>;

    /// One entry for each input.
    fn survey_psbt(&self, job: &PsbtJob<'_>) -> Result<Vec<InputSurvey>, EngineError>;

    fn complete_psbt(&self, job: &PsbtJob<'_>) -> Result<UpdatedPsbt, EngineError>;

    /// One entry for each input.
    fn survey_transaction(&self, job: &TransactionJob<'_>) -> Result<Vec<InputSurvey>, EngineError>;

    fn complete_transaction(&self, job: &TransactionJob<'_>) -> Result<RawSigned, EngineError>;
}
