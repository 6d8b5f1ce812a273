//! Looks for each build tool the way the build scripts that need it do.

use std::env;
use std::process::{Command, Stdio};

/// A build tool, with its package for apt and for dnf.
struct Tool {
    name: &'static str,
    apt: &'static str,
    dnf: &'static str,
    found: bool,
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let builds_node = env::var_os("CARGO_FEATURE_BITCOIN_CORE").is_some();
    // Only the node needs Linux. A program that uses `tss-wallet` as a library does not.
    let system = env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    if builds_node && system != "linux" {
        println!(
            "cargo::error=Keyless runs only on Linux, not on {system}. Build it in a Linux container or virtual machine."
        );
        return;
    }
    let missing: Vec<_> = tools(builds_node).into_iter().filter(|tool| !tool.found).collect();
    if !missing.is_empty() {
        let list = |field: fn(&Tool) -> &'static str| missing.iter().map(field).collect::<Vec<_>>();
        println!("cargo::error=Keyless cannot be built without {}.", list(|tool| tool.name).join(", "));
        println!("cargo::error=On Debian or Ubuntu, run: sudo apt install {}", list(|tool| tool.apt).join(" "));
        println!("cargo::error=On Fedora, run: sudo dnf install {}", list(|tool| tool.dnf).join(" "));
    }
}

fn tools(builds_node: bool) -> Vec<Tool> {
    let has_compiler = preprocesses("vector");
    let mut tools = vec![
        Tool { name: "a C++ compiler", apt: "build-essential", dnf: "gcc-c++", found: has_compiler },
        Tool { name: "libclang", apt: "libclang-dev", dnf: "clang-devel", found: clang_sys::load().is_ok() },
    ];
    if builds_node {
        // CMake also finds Boost in places that the compiler does not search.
        let has_boost_hint =
            ["CMAKE_PREFIX_PATH", "Boost_DIR", "Boost_ROOT", "BOOST_ROOT"].map(env::var_os).iter().any(Option::is_some);
        let has_boost = has_boost_hint || !has_compiler || preprocesses("boost/version.hpp");
        tools.extend([
            Tool { name: "CMake", apt: "cmake", dnf: "cmake", found: runs("cmake") },
            Tool { name: "make", apt: "make", dnf: "make", found: runs("make") },
            Tool { name: "Boost's headers", apt: "libboost-dev", dnf: "boost-devel", found: has_boost },
        ]);
    }
    tools
}

fn succeeds(command: &mut Command) -> bool {
    command.stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
}

fn runs(program: &str) -> bool {
    succeeds(Command::new(program).arg("--version"))
}

/// Whether the C++ compiler runs and finds a header.
fn preprocesses(header: &str) -> bool {
    let compiler = cc::Build::new().cpp(true).cargo_metadata(false).cargo_warnings(false).try_get_compiler();
    compiler.is_ok_and(|compiler| succeeds(compiler.to_command().args(["-x", "c++", "-E", "-include", header, "-"])))
}
