//! Raw transactions, PSBTs and messages that the quorum signs.

use bitcoin::consensus::encode::serialize_hex;
use bitcoin::{Amount, OutPoint, ScriptBuf, Transaction};
use keyless_api::amount;
use keyless_api::error::{Result, RpcError, code};
use keyless_api::json::Value;
use keyless_api_macros::{handler, reads};
use keyless_rpc::args::{self, Args};
use keyless_rpc::psbt;
use keyless_rpc::table::RpcResult;
use keyless_wallet::LoadedWallet;
use keyless_wallet::model::{InputError, PrevOut, PsbtOptions, SighashType, SignedTransaction, SpendRequest};

use super::params::{self, Forms};
use super::spending::change_position;
use super::{options, select, updating};
use crate::Ctx;

/// How much of a script Core shows in an error.
const SHOWN_SCRIPT_DIGITS: usize = 30;

fn undecodable(text: impl Into<String>) -> RpcError {
    RpcError::new(code::RPC_DESERIALIZATION_ERROR, text)
}

#[handler]
async fn signrawtransactionwithwallet(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let forms = Forms { witness: true, no_witness: false };
    let tx = params::decode_transaction(args.str("hexstring")?, forms)
        .filter(|tx| !tx.input.is_empty())
        .ok_or_else(|| undecodable("TX decode failed. Make sure the tx has at least one input."))?;
    select::ensure_unlocked(&wallet)?;
    let mut prevouts = Vec::new();
    for entry in args.opt_arr("prevtxs")?.unwrap_or_default() {
        prevouts.push(prevout_of(entry)?);
    }
    let sighash = params::sighash(args.get("sighashtype"))?.unwrap_or(SighashType(0));
    wallet.synced().await?;
    let mut signed = wallet.signing().sign_transaction(tx, &prevouts, sighash).await?;
    // In Core, the errors come from the descriptors that have tried to sign.
    if !signed.errors.is_empty() && select::query(&wallet, |ledger| ledger.descriptors().is_empty())? {
        signed.errors.clear();
    }
    signed_value(&signed, &prevouts)
}

fn prevout_of(entry: &Value) -> Result<PrevOut> {
    if entry.as_obj().is_none() {
        return Err(undecodable("expected object with {\"txid'\",\"vout\",\"scriptPubKey\"}"));
    }
    params::require_members(entry, &[("scriptPubKey", "string"), ("txid", "string"), ("vout", "number")])?;
    let txid = params::txid_of(entry.member("txid"))?;
    let vout: i32 = args::int_of(entry.member("vout"))?;
    let vout = u32::try_from(vout).map_err(|_| undecodable("vout cannot be negative"))?;
    let script = args::hex_of(entry.member("scriptPubKey"), "scriptPubKey")?;
    let script_in = |name: &str| -> Result<Option<ScriptBuf>> {
        params::optional(entry, name, |value| args::hex_of(value, name).map(ScriptBuf::from_bytes))
    };
    Ok(PrevOut {
        outpoint: OutPoint { txid, vout },
        script: ScriptBuf::from_bytes(script),
        amount: entry.find("amount").map(amount::from_value).transpose()?,
        redeem_script: script_in("redeemScript")?,
        witness_script: script_in("witnessScript")?,
    })
}

fn signed_value(signed: &SignedTransaction, prevouts: &[PrevOut]) -> RpcResult {
    let mut errors = Vec::with_capacity(signed.errors.len());
    for error in &signed.errors {
        errors.push(error_value(&signed.tx, error, prevouts)?);
    }
    let out = Value::obj().with("hex", serialize_hex(&signed.tx)).with("complete", signed.complete);
    Ok(if errors.is_empty() { out } else { out.with("errors", Value::Arr(errors)) })
}

fn error_value(tx: &Transaction, error: &InputError, prevouts: &[PrevOut]) -> RpcResult {
    let input =
        tx.input.get(error.input).ok_or_else(|| RpcError::internal("an error names an input that is not there"))?;
    if error.text == "Missing amount" {
        let prevout = prevouts.iter().find(|prevout| prevout.outpoint == input.previous_output);
        return Err(missing_amount(prevout));
    }
    use bitcoin::hex::DisplayHex;
    let witness = Value::arr(input.witness.iter().map(|item| item.to_lower_hex_string()));
    Ok(Value::obj()
        .with("txid", input.previous_output.txid)
        .with("vout", input.previous_output.vout)
        .with("witness", witness)
        .with("scriptSig", input.script_sig.to_hex_string())
        .with("sequence", input.sequence.0)
        .with("error", error.text.as_str()))
}

/// −3, naming the output as Core prints it.
fn missing_amount(prevout: Option<&PrevOut>) -> RpcError {
    let value = prevout.and_then(|prevout| prevout.amount).unwrap_or(Amount::MAX_MONEY);
    let script = prevout.map(|prevout| prevout.script.to_hex_string()).unwrap_or_default();
    let shown: String = script.chars().take(SHOWN_SCRIPT_DIGITS).collect();
    let value = amount::to_value(value).compact();
    RpcError::type_error(format!("Missing amount for CTxOut(nValue={value}, scriptPubKey={shown})"))
}

#[handler]
async fn walletcreatefundedpsbt(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets().network();
    let empty = Value::obj();
    let options = if args.is_null("options") { &empty } else { args.get("options") };
    let rbf = params::optional(options, "replaceable", args::bool_of)?.unwrap_or(wallet.settings().signal_rbf);
    let lock_time = params::lock_time(args.get("locktime"))?;
    let version = params::tx_version(args.opt_int::<i64>("version")?.unwrap_or(2))?;
    let inputs = options::chosen_inputs(args.get("inputs"), lock_time, rbf)?;
    let outputs = params::outputs(args.get("outputs"), network)?;
    let mut request = SpendRequest {
        recipients: options::recipients(outputs, options.member("subtractFeeFromOutputs"))?,
        add_inputs: inputs.is_empty(),
        inputs,
        lock_time: Some(lock_time),
        version,
        ..SpendRequest::default()
    };
    options::input_weights(&mut request, args.get("inputs"), options)?;
    options::apply(&wallet, &mut request, options, network, true)?;
    let bip32_derivs = args.opt_bool("bip32derivs")?.unwrap_or(true);
    // As in Core, a failure to fund is reported before a wrong PSBT version.
    let funded = wallet.payments().fund(&request).await?;
    let version = updating::chosen_version(args.opt_int::<i32>("psbt_version")?.map(i64::from), &wallet)?;
    let update = PsbtOptions { sign: false, sighash: None, bip32_derivs, finalize: true };
    Ok(Value::obj()
        .with("psbt", updating::funded(&wallet, funded.tx, version, update).await?.base64)
        .with("fee", funded.fee)
        .with("changepos", change_position(funded.change_position)))
}

#[handler]
async fn walletprocesspsbt(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let text = args.str("psbt")?;
    let options = match processing_options(&wallet, &args) {
        Ok(options) => options,
        // As in Core, an invalid PSBT is reported first.
        Err(error) => return Err(ctx.kernel("decodepsbt", Value::arr([text])).await.err().unwrap_or(error)),
    };
    let signs = options.sign && wallet.settings().private_keys_enabled;
    let options = PsbtOptions { sign: signs, ..options };
    let updated = wallet.signing().update_psbt(text.to_owned(), options).await?;
    let out = Value::obj().with("psbt", updated.base64).with("complete", updated.tx.is_some());
    Ok(out.with_opt("hex", updated.tx.as_ref().map(transaction_hex)))
}

#[reads(walletprocesspsbt)]
fn processing_options(wallet: &LoadedWallet, args: &Args) -> Result<PsbtOptions> {
    let options = PsbtOptions {
        sign: args.opt_bool("sign")?.unwrap_or(true),
        sighash: params::sighash(args.get("sighashtype"))?,
        bip32_derivs: args.opt_bool("bip32derivs")?.unwrap_or(true),
        finalize: args.opt_bool("finalize")?.unwrap_or(true),
    };
    if options.sign {
        select::ensure_unlocked(wallet)?;
    }
    Ok(options)
}

/// The `bitcoin` crate gives a transaction without inputs a witness marker, and Core does not.
fn transaction_hex(tx: &Transaction) -> String {
    if tx.input.is_empty() {
        return serialize_hex(&(tx.version, &tx.input, &tx.output, tx.lock_time));
    }
    serialize_hex(tx)
}

/// −22 in the words of Core's own reader.
pub(super) async fn refusal(ctx: &Ctx, text: &str, reason: &psbt::DecodeError) -> RpcError {
    match ctx.kernel("decodepsbt", Value::arr([text])).await {
        Ok(_) => undecodable(format!("TX decode failed {reason}")),
        Err(error) => error,
    }
}

#[handler]
async fn signmessage(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    select::ensure_unlocked(&wallet)?;
    let network = ctx.wallets().network();
    let script = params::address_script(args.str("address")?, network, "Invalid address")?;
    if !script.is_p2pkh() {
        return Err(RpcError::type_error("Address does not refer to key"));
    }
    Ok(wallet.signing().sign_message(&script, args.str("message")?).await?.into())
}
