//! What differs between a release build and one of Cargo's dev profile (ADR 36).

const IS_RELEASE: bool = matches!(env!("KEYLESS_PROFILE").as_bytes(), b"release");

/// For the threads that run async code, whose stack frames are many times larger when it is not optimized.
pub const STACK_BYTES: usize = if IS_RELEASE { 2 << 20 } else { 16 << 20 };

/// What `-version` and the log say about this build.
pub const NOTICE: Option<&str> = if IS_RELEASE {
    None
} else {
    Some("This is an unoptimized development build, for regtest. For real coins, use a package or contrib/install.")
};
