//! The error that every reader of options returns.

/// An option was refused. The text has no `Error: ` prefix, and is Core's where Core has one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OptionError(pub String);
