//! Payments that are reviewed before they are signed: `reviewpsbt` describes a PSBT from the wallet's own records, and
//! `sendpsbt` has exactly its transaction signed and broadcast.

use std::collections::BTreeSet;

use bitcoin::{Amount, Transaction, TxOut, Txid};
use tss_wallet::wallet::spend::fees::{money, signed_weight, vbytes};

use crate::args::{self, Args};
use crate::backend::Ctx;
use crate::error::RpcError;
use crate::json::Value;
use crate::local;
use crate::table::{Arg, Kind, Method, RpcResult};

use super::backend::{CoinState, FeeChoice, FeeRate, Ledger, Payment, Result, Reviewed, SendNote, WalletHandle};
use super::policy::payments_value;
use super::replacements::{self, Spenders};
use super::{params, psbt, select, signing};

pub(super) const METHODS: &[Method] = &[
    Method::ours(
        "reviewpsbt",
        &[Arg::req("psbt", Kind::Str)],
        "Shows what sendpsbt would pay, at what fee, and what it would replace.",
        local!(reviewpsbt),
    ),
    Method::ours(
        "sendpsbt",
        &[
            Arg::req("psbt", Kind::Str),
            Arg::opt("options", Kind::NamedObj).oneline("options").inner(&[
                Arg::opt("comment", Kind::Str),
                Arg::opt("replaces", Kind::Hex),
                Arg::opt("wait", Kind::Bool),
                Arg::opt("ask_others", Kind::Bool),
            ]),
        ],
        "Has the quorum sign exactly the transaction of a PSBT, and broadcasts it.",
        local!(sendpsbt),
    ),
];

/// A transaction that spends only the wallet's coins.
struct Draft {
    tx: Transaction,
    /// The output that each input spends.
    coins: Vec<TxOut>,
    fee: Amount,
    /// The size once signed, at most.
    vsize: u64,
    spenders: Spenders,
}

impl Draft {
    async fn read(ctx: &Ctx, wallet: &dyn WalletHandle, text: &str) -> Result<Self> {
        let tx = match psbt::decode(text) {
            Ok((psbt, _)) => psbt.unsigned_tx,
            Err(error) => return Err(signing::refusal(ctx, text, &error).await),
        };
        select::query(wallet, |ledger| Self::of(ledger, tx))?
    }

    /// Amounts come from the ledger, never from the PSBT.
    fn of(ledger: &dyn Ledger, tx: Transaction) -> Result<Self> {
        let bad = RpcError::invalid_parameter;
        if tx.input.is_empty() || tx.output.is_empty() {
            return Err(bad("The PSBT needs at least one input and one output".to_owned()));
        }
        let (mut coins, mut sizes, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        for outpoint in tx.input.iter().map(|input| input.previous_output) {
            if !seen.insert(outpoint) {
                return Err(bad(format!("The PSBT spends {outpoint} twice")));
            }
            let coin = ledger.own_output(&outpoint);
            let spending = coin.as_ref().and_then(|coin| ledger.spending(&coin.script_pubkey));
            let (coin, spending) = coin.zip(spending).ok_or_else(|| {
                bad(format!(
                    "The PSBT spends {outpoint}, which is not a coin of this wallet. To sign only this wallet's inputs \
                     of a joint transaction, use walletprocesspsbt"
                ))
            })?;
            coins.push(coin);
            sizes.push((spending.weight, spending.segwit));
        }
        let fee = total(&coins).zip(total(&tx.output)).and_then(|(spent, paid)| spent.checked_sub(paid));
        let fee = fee.ok_or_else(|| bad("The PSBT's outputs are worth more than its inputs".to_owned()))?;
        let (vsize, spenders) = (vbytes(signed_weight(&tx, &sizes)), replacements::spenders(ledger, &tx));
        Ok(Self { tx, coins, fee, vsize, spenders })
    }

    /// Refuses a fee that the wallet would not choose, and any replacement but the one that the caller names.
    async fn check(&self, wallet: &dyn WalletHandle, replaces: Option<Txid>) -> Result<()> {
        let others = &self.spenders.others;
        if let Some(other) = others.iter().find(|other| other.confirmations > 0) {
            let text = format!("{} has spent a coin of this transaction, and is confirmed", other.txid());
            return Err(RpcError::wallet(format!("{text}. Nothing was sent")));
        }
        if let Some(other) = others.iter().find(|other| Some(other.txid()) != replaces) {
            let text = format!("{} already spends a coin of this transaction. Nothing was sent", other.txid());
            return Err(RpcError::wallet(format!("{text}: draft it again, with the coins that are free now")));
        }
        if let Some(txid) = replaces.filter(|_| others.is_empty()) {
            let text = format!("{txid} shares no coin with this transaction, or can no longer confirm");
            return Err(RpcError::invalid_parameter(format!("{text}. Nothing was sent")));
        }
        let max_fee = wallet.settings().max_tx_fee;
        if self.fee > max_fee {
            let (fee, max_fee) = (money(self.fee), money(max_fee));
            return Err(RpcError::wallet(format!("The fee of {fee} BTC is above -maxtxfee ({max_fee} BTC)")));
        }
        let rate = FeeRate { sat_per_kvb: self.fee.to_sat().saturating_mul(1_000) / self.vsize };
        wallet.fee_rate(FeeChoice::Rate { rate, override_min: false }).await.map(|_| ())
    }
}

fn total(outputs: &[TxOut]) -> Option<Amount> {
    outputs.iter().try_fold(Amount::ZERO, |sum, output| sum.checked_add(output.value))
}

async fn reviewpsbt(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets()?.network();
    let Draft { tx, coins, fee, vsize, spenders } = Draft::read(&ctx, wallet.as_ref(), args.str(0)?).await?;
    select::query(wallet.as_ref(), |ledger| {
        let inputs = tx.input.iter().map(|input| input.previous_output).zip(&coins).map(|(outpoint, coin)| {
            let row = Value::obj().with("txid", outpoint.txid).with("vout", outpoint.vout).with("amount", coin.value);
            row.with("locked", ledger.coin(&outpoint) == CoinState::Unspent { locked: true })
        });
        let payments = replacements::payments_of(ledger, &tx);
        let change = tx.output.iter().filter(|output| replacements::is_change(ledger, output));
        let change: Vec<Payment> =
            change.map(|output| Payment { script: output.script_pubkey.clone(), amount: output.value }).collect();
        Value::obj()
            .with("txid", tx.compute_txid())
            .with("inputs", Value::arr(inputs))
            .with("payments", payments_value(&payments, network))
            .with("change", payments_value(&change, network))
            .with("fee", fee)
            .with("vsize", vsize)
            .with("locktime", if tx.is_lock_time_enabled() { tx.lock_time.to_consensus_u32() } else { 0 })
            .with_opt("sent", spenders.itself.as_ref().map(|sent| sent.txid()))
            .with_opt("replaces", replacements::describe(ledger, &spenders.others, &payments, Some(fee), network))
    })
}

async fn sendpsbt(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let (wallet, options) = (wallet.as_ref(), args.get(1));
    params::check_options(
        options,
        &[
            ("ask_others", Some("bool")),
            ("comment", Some("string")),
            ("replaces", Some("string")),
            ("wait", Some("bool")),
        ],
    )?;
    let replaces = params::optional(options, "replaces", params::txid_of)?;
    let ask_others = params::optional(options, "ask_others", args::bool_of)?.unwrap_or(false);
    let note = SendNote {
        comment: params::nonempty(options.member("comment").as_str()),
        detached: !params::optional(options, "wait", args::bool_of)?.unwrap_or(true),
        ..SendNote::default()
    };
    let draft = Draft::read(&ctx, wallet, args.str(0)?).await?;
    if let Some(sent) = &draft.spenders.itself {
        return Ok(Value::obj().with("txid", sent.txid()));
    }
    select::ensure_keys(wallet)?;
    select::ensure_unlocked(wallet)?;
    draft.check(wallet, replaces).await?;
    let reviewed = Reviewed { tx: draft.tx, replaces, ask_others };
    Ok(if note.detached {
        Value::obj().with("session", wallet.send_reviewed_later(reviewed, &note).await?)
    } else {
        Value::obj().with("txid", wallet.send_reviewed(reviewed, &note).await?)
    })
}
