//! The checks of the protocol by name, so that tests can show that each one is needed.

use subtle::Choice;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    Extension,
    Commitment,
    Correction,
    Nonce,
    Key,
    KeySum,
    View,
    Signature,
}

#[cfg(test)]
thread_local! {
    pub(crate) static SKIPPED: std::cell::Cell<Option<Check>> = const { std::cell::Cell::new(None) };
}

impl Check {
    /// Returns `passed`, unless a test of this crate skips the check.
    pub fn holds(self, passed: Choice) -> Choice {
        #[cfg(test)]
        if SKIPPED.get() == Some(self) {
            return Choice::from(1);
        }
        passed
    }

    /// The same for a check of public values.
    pub fn fails(self, passed: bool) -> bool {
        !bool::from(self.holds(Choice::from(u8::from(passed))))
    }
}
