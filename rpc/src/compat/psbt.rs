//! `-walletpsbtversion` for the PSBTs that Core's handlers make.

use keyless_api::json::Value;
use keyless_api::payments::PsbtVersion;

use super::params::positional;
use crate::backend::Control;
use crate::table::Method;

const ARGUMENT: &str = "psbt_version";

/// Asks for version 0, if that is the node's default and the call chooses none.
pub(crate) fn apply_default_version(control: &dyn Control, method: &Method, params: &mut Value) {
    let required = match method.name {
        "converttopsbt" => 1,
        "createpsbt" => 2,
        _ => return,
    };
    if control.psbt_version() == PsbtVersion::Zero
        && let Some(version @ Value::Null) = version_argument(method, required, params)
    {
        *version = 0.into();
    }
}

/// The place of the version among the parameters, which is added if the call has its `required` arguments.
fn version_argument<'a>(method: &Method, required: usize, params: &'a mut Value) -> Option<&'a mut Value> {
    let position = method.args.iter().position(|arg| arg.name() == ARGUMENT)?;
    if params.member("args").as_arr().is_some_and(|args| args.len() > position) {
        return positional(params)?.get_mut(position);
    }
    if params.as_obj().is_some_and(|members| !members.is_empty()) {
        if params.find(ARGUMENT).is_none() {
            params.push(ARGUMENT, Value::Null);
        }
        return params.find_mut(ARGUMENT);
    }

    // A shorter call must still get Core's usage text.
    let values = positional(params).filter(|values| values.len() >= required)?;
    values.resize(values.len().max(position + 1), Value::Null);
    values.get_mut(position)
}
