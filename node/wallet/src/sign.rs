//! Signing of transactions, PSBTs and messages. The wallet's quorum makes every signature.

use std::collections::{BTreeMap, HashSet};

use bitcoin::psbt::Input;
use bitcoin::{Network, OutPoint, Psbt, Script, ScriptBuf, Transaction, TxOut, Witness};
use keyless_cosigner::QuorumError;
use keyless_cosigner::signing::{self, Terms};
use keyless_cosigner::wire::{Blob, InputKey, OutputKey, Subject};
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::{InputError, PrevOut, ProcessedPsbt, PsbtOptions, SighashType, SignedTransaction};
use tss_wallet::Signature;
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::wallet::message::{MessageError, encode_message_signature};
use tss_wallet::wallet::psbt::{PsbtError, coins_of, extract};
use tss_wallet::wallet::signing::{GroupSignature, PrevCoin, SighashChoice, SighashKind, SigningItem};

use crate::loaded::Loaded;

/// Byte quota for the parent transactions attached to a signing request, in addition to those that legacy inputs
/// require.
const MAX_PROOFS: usize = 1 << 20;

/// Converts a quorum error to an RPC error (−4, unless the share is locked) with the reason and the members concerned.
pub(super) fn quorum_error(error: &QuorumError) -> RpcError {
    let text = format!("Error: {error}");
    match error {
        QuorumError::Locked => RpcError::new(code::RPC_WALLET_UNLOCK_NEEDED, text),
        _ => RpcError::wallet(text),
    }
}

/// Why the quorum produced no signatures.
pub(super) enum SignFailure {
    /// Another co-signer is spending this coin, so other coins must be selected.
    CoinTaken(OutPoint),
    /// Too few coins are free. Payments in progress may release some or produce change.
    NoCoins(RpcError),
    /// Other members may still complete the transaction, so any retry must conflict with it.
    HalfSigned(RpcError),
    Other(RpcError),
}

impl From<QuorumError> for SignFailure {
    fn from(error: QuorumError) -> Self {
        match error {
            QuorumError::CoinTaken(coin) => Self::CoinTaken(coin),
            error @ QuorumError::HalfSigned(_) => Self::HalfSigned(quorum_error(&error)),
            other => Self::Other(quorum_error(&other)),
        }
    }
}

impl From<RpcError> for SignFailure {
    fn from(error: RpcError) -> Self {
        Self::Other(error)
    }
}

impl From<SignFailure> for RpcError {
    fn from(failure: SignFailure) -> Self {
        match failure {
            SignFailure::CoinTaken(coin) => quorum_error(&QuorumError::CoinTaken(coin)),
            SignFailure::NoCoins(error) | SignFailure::HalfSigned(error) | SignFailure::Other(error) => error,
        }
    }
}

fn sighash_byte(kind: SighashKind) -> u8 {
    match kind {
        // Every ECDSA sighash type fits in a byte.
        SighashKind::Ecdsa(kind) => kind.to_u32().to_le_bytes()[0],
        SighashKind::Taproot(kind) => kind as u8,
    }
}

fn group_signature(signature: &Signature) -> GroupSignature {
    match signature {
        Signature::Ecdsa { signature, .. } => GroupSignature::Ecdsa(*signature),
        Signature::Schnorr(signature) => GroupSignature::Schnorr(*signature),
    }
}

fn sighash_choice(sighash: SighashType) -> Result<SighashChoice, RpcError> {
    SighashChoice::new(sighash.0).map_err(|error| RpcError::invalid_parameter(error.to_string()))
}

impl Loaded {
    /// Has the quorum sign the items of a transaction. Returns the signatures in item order.
    pub(super) async fn quorum_sign(
        &self,
        tx: &Transaction,
        coins: &[Option<TxOut>],
        items: &[SigningItem],
        shown: &[Input],
        terms: Terms<'_>,
    ) -> Result<Vec<GroupSignature>, SignFailure> {
        if items.is_empty() {
            return Ok(Vec::new());
        }
        let subject = self.subject(tx, coins, items, shown)?;
        let keys = self.signing_keys()?;
        let signed = signing::sign(keys.quorum.core(), &keys.holding, &subject, terms).await;
        Ok(signed?.iter().map(group_signature).collect())
    }

    /// Builds the signing request for a transaction. `shown` supplies per-input data that the mempool acceptance test
    /// needs: scripts that combine this wallet's keys with external ones, and the final signatures of other parties.
    pub(super) fn subject(
        &self,
        tx: &Transaction,
        coins: &[Option<TxOut>],
        items: &[SigningItem],
        shown: &[Input],
    ) -> Result<Subject, RpcError> {
        let mut bare = tx.clone();
        for input in &mut bare.input {
            input.script_sig = ScriptBuf::new();
            input.witness = Witness::new();
        }
        let mut psbt = Psbt::from_unsigned_tx(bare).map_err(|error| RpcError::internal(error.to_string()))?;
        for ((input, coin), signed) in psbt.inputs.iter_mut().zip(coins).zip(&tx.input) {
            input.witness_utxo.clone_from(coin);
            input.final_script_sig = Some(signed.script_sig.clone()).filter(|script| !script.is_empty());
            input.final_script_witness = Some(signed.witness.clone()).filter(|witness| !witness.is_empty());
        }
        for (input, shown) in psbt.inputs.iter_mut().zip(shown) {
            input.redeem_script.clone_from(&shown.redeem_script);
            input.witness_script.clone_from(&shown.witness_script);
            input.final_script_sig.clone_from(&shown.final_script_sig);
            input.final_script_witness.clone_from(&shown.final_script_witness);
        }
        self.add_proofs(&mut psbt, items, shown);
        let inputs: Vec<InputKey> = items
            .iter()
            .map(|item| InputKey {
                // The number of inputs of a transaction fits in a u32.
                input: item.input as u32,
                key: item.key.id,
                sighash: sighash_byte(item.sighash),
            })
            .collect();
        let change = {
            let wallet = self.wallet();
            let keys = tx.output.iter().zip(0_u32..);
            let ours = keys.filter_map(|(output, number)| Some((number, wallet.keys().key_of(&output.script_pubkey)?)));
            ours.filter(|(_, key)| key.chain.branch.is_change())
                .map(|(output, key)| OutputKey { output, key })
                .collect()
        };
        let count = u32::try_from(inputs.len()).unwrap_or(u32::MAX);
        Ok(Subject::Transaction { psbt: Blob(psbt.serialize()), inputs, change, first: 0, count })
    }

    /// Attaches parent transactions for members that may not have them. Legacy inputs need them because a legacy
    /// signature does not commit to amounts. Except on regtest, parents of other inputs are attached too, within the
    /// byte quota, unless only Taproot signatures are requested, which commit to all input amounts.
    fn add_proofs(&self, psbt: &mut Psbt, items: &[SigningItem], shown: &[Input]) {
        let of_type = |address_type| move |item: &&SigningItem| item.key.address_type() == address_type;
        let legacy: HashSet<usize> = items.iter().filter(of_type(AddressType::Legacy)).map(|item| item.input).collect();
        let is_taproot = items.iter().all(|item| of_type(AddressType::Bech32m)(&item));
        let mut room = if is_taproot || self.chain.network() == Network::Regtest { 0 } else { MAX_PROOFS };
        for (index, (input, spent)) in psbt.inputs.iter_mut().zip(&psbt.unsigned_tx.input).enumerate() {
            let (coin, is_legacy) = (&spent.previous_output, legacy.contains(&index));
            if !is_legacy && room == 0 {
                continue;
            }
            let told = shown.get(index).and_then(|shown| shown.non_witness_utxo.as_ref());
            let told = told.filter(|_| is_legacy || self.chain.output(coin).is_none());
            let made = self.unconfirmed_parent(coin).or_else(|| self.chain.mempool_transaction(&coin.txid));
            let proves = |parent: &Transaction| parent.output.get(coin.vout as usize) == input.witness_utxo.as_ref();
            let proof = made.or_else(|| told.cloned()).filter(proves);
            let size = proof.as_ref().map_or(0, Transaction::total_size);
            if is_legacy {
                input.non_witness_utxo = proof;
            } else if size <= room {
                room -= size;
                input.non_witness_utxo = proof;
            }
        }
    }

    /// The unconfirmed transaction that created a coin, which other members may not have seen yet.
    fn unconfirmed_parent(&self, coin: &OutPoint) -> Option<Transaction> {
        let wallet = self.wallet();
        let record = wallet.ledger().get(&coin.txid).filter(|record| wallet.ledger().depth(record) < 1)?;
        Some(record.tx.as_ref().clone())
    }

    /// `signrawtransactionwithwallet`.
    pub(super) async fn sign_raw(
        &self,
        tx: Transaction,
        prevouts: &[PrevOut],
        sighash: SighashType,
    ) -> Result<SignedTransaction, RpcError> {
        let choice = sighash_choice(sighash)?;
        let coins = self.coins_for(&tx, prevouts)?;
        let outputs: Vec<Option<TxOut>> = tx
            .input
            .iter()
            .map(|input| {
                let coin = coins.get(&input.previous_output)?;
                Some(TxOut {
                    value: coin.amount.unwrap_or(bitcoin::Amount::MAX_MONEY),
                    script_pubkey: coin.script.clone(),
                })
            })
            .collect();
        let check =
            |tx: &Transaction, input: usize, _: &TxOut, _: Option<&[TxOut]>| self.chain.verify_input(tx, input, &coins);
        let raw = self.wallet().raw_signing(tx, &coins, choice, &check);
        let signatures = self.quorum_sign(raw.transaction(), &outputs, raw.items(), &[], Terms::default()).await?;
        let signed = raw.finish(&signatures, &check).map_err(|error| RpcError::internal(error.to_string()))?;
        let complete = signed.complete();
        let errors = signed.errors.into_iter().map(|error| InputError { input: error.input, text: error.text });
        Ok(SignedTransaction { tx: signed.tx, complete, errors: errors.collect() })
    }

    /// Collects a transaction's previous outputs from the node and from the caller's `prevouts`.
    fn coins_for(&self, tx: &Transaction, prevouts: &[PrevOut]) -> Result<BTreeMap<OutPoint, PrevCoin>, RpcError> {
        let mut coins = BTreeMap::new();
        for input in &tx.input {
            if let Some(output) = self.chain.output(&input.previous_output) {
                coins.insert(
                    input.previous_output,
                    PrevCoin { script: output.script_pubkey, amount: Some(output.value) },
                );
            }
        }
        for prevout in prevouts {
            if let Some(known) = coins.get(&prevout.outpoint)
                && known.script != prevout.script
            {
                let text = format!(
                    "Previous output scriptPubKey mismatch:\n{}\nvs:\n{}",
                    self.chain.script_asm(&known.script),
                    self.chain.script_asm(&prevout.script)
                );
                return Err(RpcError::new(code::RPC_DESERIALIZATION_ERROR, text));
            }
            coins.insert(prevout.outpoint, PrevCoin { script: prevout.script.clone(), amount: prevout.amount });
        }
        Ok(coins)
    }

    /// `walletprocesspsbt`.
    pub(super) async fn process(&self, mut psbt: Psbt, options: PsbtOptions) -> Result<ProcessedPsbt, RpcError> {
        let choice = options.sighash.map(sighash_choice).transpose()?;
        let items = {
            let wallet = self.wallet();
            wallet.fill_psbt(&mut psbt, options.bip32_derivs).map_err(psbt_error)?;
            // Needed even without signing: this records the requested sighash type and checks it against the one in the
            // PSBT.
            let items = wallet.psbt_items(&mut psbt, choice).map_err(psbt_error)?;
            if options.sign { items } else { Vec::new() }
        };
        let coins: Vec<Option<TxOut>> = match coins_of(&psbt).map_err(psbt_error)? {
            Some(coins) => coins.into_iter().map(Some).collect(),
            None => psbt.iter_funding_utxos().map(|utxo| utxo.ok().cloned()).collect(),
        };
        let signatures = self.quorum_sign(&psbt.unsigned_tx, &coins, &items, &psbt.inputs, Terms::default()).await?;
        let wallet = self.wallet();
        wallet.apply_psbt(&mut psbt, &items, &signatures, options.finalize).map_err(psbt_error)?;
        if options.finalize {
            wallet.finalize_psbt(&mut psbt).map_err(psbt_error)?;
        }
        drop(wallet);
        // As in Core, an input is incomplete if it is not finalized or its signatures do not verify, and complete if it
        // needs no signatures.
        let tx = extract(&psbt);
        let spent = tx.input.iter().map(|input| input.previous_output).zip(&coins);
        let known = |(outpoint, coin): (OutPoint, &Option<TxOut>)| {
            let TxOut { value, script_pubkey } = coin.clone()?;
            Some((outpoint, PrevCoin { script: script_pubkey, amount: Some(value) }))
        };
        let complete = self.chain.verifies(&tx, &spent.filter_map(known).collect());
        Ok(ProcessedPsbt { psbt, complete, tx: complete.then_some(tx) })
    }

    /// `signmessage`.
    pub(super) async fn sign_text(&self, script: &Script, text: &str) -> Result<String, RpcError> {
        let item = self.wallet().message_item(script, text).map_err(message_error)?;
        let subject = Subject::Message { text: text.to_owned(), key: item.key.id };
        let keys = self.signing_keys()?;
        let signatures = signing::sign(keys.quorum.core(), &keys.holding, &subject, Terms::default()).await;
        match signatures.map_err(|error| quorum_error(&error))?.first() {
            Some(Signature::Ecdsa { signature, .. }) => {
                encode_message_signature(&item, signature).map_err(message_error)
            }
            _ => Err(message_error(MessageError::Invalid)),
        }
    }
}

pub(super) fn psbt_error(error: PsbtError) -> RpcError {
    match error {
        PsbtError::SighashMismatch => RpcError::new(code::RPC_DESERIALIZATION_ERROR, error.to_string()),
        PsbtError::MissingInputs => RpcError::new(code::RPC_TRANSACTION_ERROR, error.to_string()),
        other => RpcError::wallet(other.to_string()),
    }
}

fn message_error(error: MessageError) -> RpcError {
    let code = match error {
        MessageError::NotAKey => code::RPC_TYPE_ERROR,
        MessageError::NotOurs => code::RPC_WALLET_ERROR,
        MessageError::Invalid => code::RPC_INVALID_ADDRESS_OR_KEY,
    };
    RpcError::new(code, error.to_string())
}
