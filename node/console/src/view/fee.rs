//! The choice of a fee: its form fields, and the RPC options that they stand for.

use maud::{Markup, html};
use serde_json::{Value, json};

use crate::form::Form;
use crate::node::{CallError, CallResult, ErrorKind};
use crate::page::Page;

/// Confirmation targets in blocks.
const TARGETS: [(&str, &str); 3] =
    [("6", "Normal: about an hour"), ("2", "Fast: about 20 minutes"), ("144", "Economy: about a day")];

pub fn fields(page: &Page, default_target: &str) -> Markup {
    html! {
        div.pair {
            label {
                "Speed"
                select name="target" {
                    @for (blocks, name) in TARGETS {
                        option value=(blocks) selected[page.typed_or("target", default_target) == blocks] { (name) }
                    }
                }
            }
            label {
                "Or a fee rate in sat/vB"
                input name="rate" inputmode="decimal" value=(page.typed("rate")) placeholder="Optional";
            }
        }
    }
}

pub fn options(form: &Form) -> CallResult<Value> {
    let rate = form.get("rate");
    match form.decimal("rate")? {
        None => Ok(json!({"conf_target": form.number("target")?})),
        Some(rate) if rate.parse::<f64>().is_ok_and(|rate| rate > 0.0) => Ok(json!({"fee_rate": rate})),
        _ => Err(CallError::invalid(format!("\"{rate}\" is not a fee rate. Enter sat/vB above zero, such as 2.5."))),
    }
}

pub fn is_missing_estimate(error: &CallError) -> bool {
    error.kind == ErrorKind::NoFeeEstimate
}

/// Replaces Core's advice for a missing estimate, which needs a restart, with what the form offers.
pub fn with_advice(error: CallError) -> CallError {
    if !is_missing_estimate(&error) {
        return error;
    }
    let message = "This node has not seen enough transactions confirm to estimate a fee. Enter a fee rate in sat/vB \
                   instead of a speed. A block explorer shows the current rates, and you can speed the payment up later.";
    CallError { message: message.to_owned(), ..error }
}
