//! What came of a form, for the next page to show.

use serde_json::Value;

use crate::form::Form;
use crate::json::Fields as _;
use crate::markup::Tone;

#[derive(Default)]
pub struct Outcome {
    pub notices: Vec<(Tone, String)>,
    /// The submitted fields, if the next page is to show them again.
    pub fields: Form,
    /// A result for the next page to show.
    pub result: Value,
}

impl Outcome {
    /// A confirmation, followed by the `warnings` of an RPC result.
    pub fn done(message: impl Into<String>, result: &Value) -> Self {
        let warnings = result["warnings"].items().iter().map(|warning| (Tone::Warn, warning.text().to_owned()));
        Self { notices: [(Tone::Good, message.into())].into_iter().chain(warnings).collect(), ..Self::default() }
    }
}
