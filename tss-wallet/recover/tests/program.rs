//! The program without a backup. `cargo test` builds a package's programs only if it has an integration test, and the tests
//! in `tests/` need this one.
#![allow(clippy::unwrap_used)]

use std::process::Command;

#[test]
fn the_exit_code_tells_wrong_usage_from_an_unreadable_file() {
    for (argument, code, text) in
        [("--unknown", 2, "--unknown is not an option"), ("absent", 1, "absent: it cannot be read")]
    {
        let output = Command::new(env!("CARGO_BIN_EXE_keyless-recover")).arg(argument).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{said}");
        assert!(said.contains(text) && output.stdout.is_empty(), "{said}");
    }
}
