//! Arguments and sentences that Core's methods and Keyless's own share.

use super::param::{Param, opt};
use crate::table::Kind;

pub(crate) const QUORUM_SIGNS: &str =
    "This member's share must be unlocked. Each signing member checks the transaction against its own signing policy.";

pub(crate) const OPTIONS: Param =
    opt("options", Kind::NamedObj, "An object with any of the named arguments listed below.");
pub(crate) const CONF_TARGET: Param =
    opt("conf_target", Kind::Num, "Estimate a fee that confirms within this many blocks, from 1 to 1008.")
        .default("-txconfirmtarget");
pub(crate) const FEE_RATE: Param =
    opt("fee_rate", Kind::Amount, "The fee rate in sat/vB. Cannot be combined with conf_target or estimate_mode.")
        .default("an estimate");
pub(crate) const ESTIMATE_MODE: Param =
    opt("estimate_mode", Kind::Str, "\"economical\", \"conservative\", or \"unset\" to let the wallet choose.")
        .default("\"unset\"");
pub(crate) const WAIT: Param = opt(
    "wait",
    Kind::Bool,
    "false returns a session ID at once, without waiting for the signatures. listsigningsessions shows the outcome.",
)
.default("true");
