//! Gives this crate an `OUT_DIR`, in which the scenarios cache their quorums.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
