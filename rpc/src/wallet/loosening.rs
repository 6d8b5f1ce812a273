//! Changes that loosen the policy: `comparesigningpolicy` and `cancelpolicychange`.

use tss_wallet::policy::{FullPolicy, Policy};

use crate::args::Args;
use crate::backend::Ctx;
use crate::error::RpcError;
use crate::json::Value;
use crate::local;
use crate::table::{Arg, Kind, Method, RpcResult};

use super::{policy, select};

pub(super) const METHODS: &[Method] = &[
    Method::ours(
        "comparesigningpolicy",
        &[Arg::req("policy", Kind::Obj).unchecked().either().oneline("policy")],
        "Shows what a policy would allow that this member's current policy does not.",
        local!(comparesigningpolicy),
    ),
    Method::ours(
        "cancelpolicychange",
        &[],
        "Cancels the loosening of this member's policy that waits for its delay.",
        local!(cancelpolicychange),
    ),
];

async fn comparesigningpolicy(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    let new = policy::given_policy(&ctx, wallet.as_ref(), &args).await?;
    let current = wallet.policy_status()?;
    let delay_seconds = wallet.policy_delay()?.seconds;
    let old = FullPolicy::new(current.info.policy.unwrap_or_else(Policy::strict), current.restrictions, delay_seconds);
    let loosens = wallet.loosenings(&old, &new)?;
    let delay = (delay_seconds > 0 && !loosens.is_empty()).then_some(delay_seconds);
    Ok(Value::obj().with("version", current.info.version).with("loosens", Value::arr(loosens)).with_opt("delay", delay))
}

async fn cancelpolicychange(ctx: Ctx, _args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    if !wallet.cancel_policy_change().await? {
        return Err(RpcError::wallet(
            "No change of the policy is scheduled. It may have taken effect; check getsigningpolicy",
        ));
    }
    policy::info_value(wallet.as_ref())
}
