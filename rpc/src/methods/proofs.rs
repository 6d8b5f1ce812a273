//! `verifymessageproof`. The kernel verifies, in `node/kernel/shim/proofs.cpp`.

use keyless_api::error::RpcError;
use keyless_api::json::Value;
use keyless_api::proof_check::{ProofCheck, Verdict};
use keyless_api_macros::reads;

use crate::args::Args;
use crate::backend::Ctx;
use crate::declaration::prelude::*;
use crate::psbt;

/// The kernel's name for the check. No declaration has this name, so no client can call it.
const KERNEL_METHOD: &str = "keyless_checkproof";

pub(super) const METHODS: &[Declaration] = &[own_node(
    "verifymessageproof",
    Category::Util,
    Viewer,
    Quick,
    answer!(verify),
)
.about(&[
    "Verifies a BIP322 proof of an address or of funds. It needs no wallet.",
    "A proof of funds stays valid after its coins are spent, so read its amount too. The amount comes from this \
         node's UTXO set, and ignores the mempool.",
])
.params(params![
    req("address", Kind::Str, "The address that the proof is for."),
    req("signature", Kind::Str, "The result of signmessageproof or signmessage, or another wallet's proof.").text(),
    req("message", Kind::Str, "The exact text that was signed.").text(),
])
.examples(&[r#"["<address>","<signature>","my message"]"#])];

#[reads(verifymessageproof)]
async fn verify(ctx: Ctx, args: Args) -> Result<ProofCheck, RpcError> {
    let signature = args.str("signature")?.trim();
    // Core's PSBT reader has no such limit.
    if let Some(Err(error)) = signature.strip_prefix("pof").map(psbt::check_counts) {
        let reason = Some(format!("The signature's PSBT is too large: {error}"));
        return Ok(ProofCheck { result: Verdict::Invalid, reason, format: Some("pof".into()), ..Default::default() });
    }
    let request = Value::arr([args.str("address")?, signature, args.str("message")?]);
    let answer = ctx.kernel(KERNEL_METHOD, request).await?;
    serde_json::from_str(&answer)
        .map_err(|error| RpcError::internal(format!("the kernel's verdict is unreadable: {error}")))
}
