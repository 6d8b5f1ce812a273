//! Wiping of the stack after work on secrets.
//!
//! Moves and register spills leave copies of a secret in dead stack frames, which `Drop` never reaches. Threads are reused,
//! so those copies could stay for the life of the process.

use std::hint::black_box;

/// More than key parsing and dealing use, also in an unoptimized build.
const WIPED_BYTES: usize = 128 << 10;

/// Runs `work`, then overwrites the stack that it used. Its result must keep any secret on the heap.
pub fn wipe_after<T>(work: impl FnOnce() -> T) -> T {
    let result = in_own_frame(work);
    wipe();
    result
}

/// Keeps the locals of `work` below the caller's frame, where [`wipe`] reaches them.
#[inline(never)]
fn in_own_frame<T>(work: impl FnOnce() -> T) -> T {
    work()
}

/// Overwrites the stack below the caller's frame.
#[inline(never)]
pub fn wipe() {
    black_box(&mut [0_u8; WIPED_BYTES]);
}
