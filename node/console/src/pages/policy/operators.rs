//! The question whether different people run the members, in the forms that write a whole policy.

use keyless_api::quorum::QuorumInfo;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::form::Form;
use crate::page::Page;

const FIELD: &str = "operators";

/// Empty if all members run in this process.
pub fn question(page: &Page, quorum: &QuorumInfo, proposes_different: bool) -> Markup {
    let answer = page.typed_or(FIELD, if proposes_different { "different" } else { "one" });
    html! {
        @if !quorum.devquorum {
            label {
                "Do different people run the members?"
                select name=(FIELD) {
                    option value="different" { "Yes, different people" }
                    option value="one" selected[answer == "one"] { "No, one person runs several" }
                }
                small { "If so, each name may approve a payment on only one member." }
            }
        }
    }
}

pub fn apply(form: &Form, policy: &mut Value) {
    if let Some(answer) = form.find(FIELD) {
        policy["one_approval_per_user"] = json!(answer != "one");
    }
}
