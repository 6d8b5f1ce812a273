//! The failure of a test that needs something which this machine does not allow.

use std::fmt::Display;

/// Fails the test, so that it never counts as passed without having run.
#[track_caller]
pub fn lacks(ability: &str, cause: impl Display) -> ! {
    panic!(
        "This test needs {ability}, which this machine does not allow: {cause}\n\
         Run contrib/test, which skips the tests that contrib/unsupported-tests lists for this machine."
    )
}
