//! Gives a test a process of its own under `cargo test`, which otherwise runs all tests of a program as threads of one.
//!
//! This file uses only the standard library: the tests of crates below the simulation include it by its path.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// The first statement of a test that uses or measures process-wide state. The rest of the test runs in a process of its own.
#[macro_export]
macro_rules! own_process {
    () => {
        if $crate::own_process::passed_in_child() {
            return;
        }
    };
}

/// Runs the calling test in a child process, and panics unless it passes there. Returns false instead if this process was
/// started for this test alone, as the child is, and every process of nextest.
pub fn passed_in_child() -> bool {
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test has the test's name");
    let (flags, filters): (Vec<_>, Vec<_>) = std::env::args().skip(1).partition(|arg| arg.starts_with('-'));
    if filters == [test] && flags.iter().any(|flag| flag == "--exact") {
        return false;
    }
    let (output, input) = std::io::pipe().expect("a pipe");
    let mut child = Command::new(std::env::current_exe().expect("a test has a path"))
        .args([test, "--exact", "--include-ignored", "--nocapture", "--quiet", "--color=never"])
        .stdin(Stdio::null())
        .stdout(input.try_clone().expect("a free file descriptor"))
        .stderr(input)
        .spawn()
        .expect("the test program starts");
    // A filter that matches no test also ends with success.
    let mut has_passed = false;
    for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
        has_passed |= line.starts_with(b"test result: ok. 1 passed;");
        println!("{}", String::from_utf8_lossy(&line));
    }
    let status = child.wait().expect("a child can be waited for");
    assert!(status.success() && has_passed, "{test} did not pass in its own process ({status})");
    true
}
