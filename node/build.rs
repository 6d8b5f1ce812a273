//! Tells the daemon which Cargo profile builds it, so that an unoptimized one can say so.

fn main() -> Result<(), std::env::VarError> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=KEYLESS_PROFILE={}", std::env::var("PROFILE")?);
    Ok(())
}
