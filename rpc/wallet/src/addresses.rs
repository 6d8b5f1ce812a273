//! Addresses handed out, and the labels on them.

use keyless_api::error::{RpcError, code};
use keyless_api::json::Value;
use keyless_api_macros::handler;
use keyless_rpc::args::Args;
use keyless_rpc::table::RpcResult;
use keyless_wallet::LoadedWallet;
use tss_wallet::wallet::labels::Purpose;

use super::{describe, moving, params, select};
use crate::Ctx;

/// The largest range of a descriptor.
const MAX_KEYPOOL: u32 = 1_000_000;

#[handler]
async fn getnewaddress(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    ensure_has_keys(&wallet, false)?;
    moving::ensure_not_retired(&wallet)?;
    let label = params::label(args.get("label"))?;
    let address_type = params::address_type(args.get("address_type"))?.unwrap_or(wallet.settings().address_type);
    Ok(wallet.addresses().new_address(&label, address_type).await?.into())
}

#[handler]
async fn getrawchangeaddress(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    ensure_has_keys(&wallet, true)?;
    moving::ensure_not_retired(&wallet)?;
    let settings = wallet.settings();
    let default = settings.change_type.unwrap_or(settings.address_type);
    let address_type = params::address_type(args.get("address_type"))?.unwrap_or(default);
    Ok(wallet.addresses().change_address(address_type).await?.into())
}

fn ensure_has_keys(wallet: &LoadedWallet, change: bool) -> Result<(), RpcError> {
    if !select::query(wallet, |ledger| ledger.can_hand_out(change))? {
        return Err(RpcError::wallet("Error: This wallet has no available keys"));
    }
    Ok(())
}

#[handler]
async fn keypoolrefill(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let size = match args.opt_int::<i32>("newsize")? {
        None => None,
        Some(size) => Some(
            u32::try_from(size).map_err(|_| RpcError::invalid_parameter("Invalid parameter, expected valid size."))?,
        ),
    };
    if size.is_some_and(|size| size > MAX_KEYPOOL) {
        return Err(RpcError::invalid_parameter(format!("Invalid parameter, newsize must be at most {MAX_KEYPOOL}.")));
    }
    select::ensure_unlocked(&wallet)?;
    if !select::query(&wallet, |ledger| ledger.can_hand_out(false))? {
        // Without a size, Core asks for no address at all of a wallet that has no active descriptor.
        let is_idle = select::query(&wallet, |ledger| ledger.descriptors().iter().all(|view| !view.active))?;
        let is_enough = is_idle && size.unwrap_or(0) == 0;
        return if is_enough { Ok(Value::Null) } else { Err(RpcError::wallet("Error refreshing keypool.")) };
    }
    wallet.addresses().keypool_refill(size.filter(|size| *size > 0)).await?;
    Ok(Value::Null)
}

#[handler]
async fn setlabel(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let network = ctx.wallets().network();
    let script = params::address_script(args.str("address")?, network, "Invalid Bitcoin address")?;
    let label = params::label(args.get("label"))?;
    wallet.addresses().set_label(&script, &label).await?;
    Ok(Value::Null)
}

#[handler]
async fn listlabels(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let purpose = match args.opt_str("purpose")?.unwrap_or_default() {
        "" => None,
        "receive" => Some(Purpose::Receive),
        "send" => Some(Purpose::Send),
        "refund" => return Ok(Value::Arr(Vec::new())),
        _ => {
            return Err(RpcError::invalid_parameter(
                "Invalid 'purpose' argument, must be a known purpose string, typically 'send', or 'receive'.",
            ));
        }
    };
    select::query(&wallet, |ledger| {
        let book = ledger.address_book().labels().filter(|(.., known)| purpose.is_none() || *known == purpose);

        // Most addresses have the empty label, which comes first without any comparison.
        let mut has_empty = false;
        let mut names = Vec::new();
        for (_, label, _) in book {
            if label.is_empty() { has_empty = true } else { names.push(label) }
        }
        names.sort_unstable();
        names.dedup();

        Value::arr(has_empty.then_some("").into_iter().chain(names))
    })
}

#[handler]
async fn getaddressesbylabel(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let network = ctx.wallets().network();
    let label = params::label(args.get("label"))?;
    let (mut out, mut found) = (Value::obj(), false);
    select::query(&wallet, |ledger| {
        let mut entries: Vec<_> = ledger.address_book().labels().filter(|(_, known, _)| *known == label).collect();
        entries.sort_by_cached_key(|&(script, ..)| params::address_order(script));
        for (script, _, purpose) in entries {
            let Some(address) = params::address_of(script, network) else { continue };
            out.push(&address.to_string(), Value::obj().with("purpose", purpose.map_or("unknown", Purpose::as_str)));
            found = true;
        }
    })?;
    if found {
        return Ok(out);
    }
    Err(RpcError::new(code::RPC_WALLET_INVALID_LABEL_NAME, format!("No addresses with label {label}")))
}

#[handler]
async fn getaddressinfo(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let network = ctx.wallets().network();
    let text = args.str("address")?;
    let Some(script) = params::script_of(text, network) else {
        return Err(describe::refusal(&ctx, text).await);
    };
    let address = params::address_of(&script, network).map_or_else(|| text.to_owned(), |found| found.to_string());
    select::query(&wallet, |ledger| describe::address_info(ledger, &address, &script, network))
}
