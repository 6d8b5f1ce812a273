//! What came of a form, for the next page to show.

use std::any::Any;
use std::sync::Arc;

use crate::form::Form;
use crate::markup::Tone;

#[derive(Clone, Default)]
pub struct Outcome {
    pub notices: Vec<(Tone, String)>,
    /// The submitted fields, if the next page is to show them again.
    pub fields: Form,
    /// A result for the next page to show. The form's module knows its type.
    pub result: Option<Arc<dyn Any + Send + Sync>>,
}

impl Outcome {
    /// A confirmation, followed by the warnings of an RPC result.
    pub fn done(message: impl Into<String>, warnings: &[String]) -> Self {
        let warnings = warnings.iter().map(|warning| (Tone::Warn, warning.clone()));
        Self { notices: [(Tone::Good, message.into())].into_iter().chain(warnings).collect(), ..Self::default() }
    }

    pub fn showing(self, result: impl Any + Send + Sync) -> Self {
        Self { result: Some(Arc::new(result)), ..self }
    }

    pub fn shown<T: Any>(&self) -> Option<&T> {
        self.result.as_deref()?.downcast_ref()
    }
}
