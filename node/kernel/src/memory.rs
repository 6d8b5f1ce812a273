//! What the process gives back to the operating system.

/// Returns freed memory that the allocator keeps: after a large wallet was loaded or closed, most of what it took.
/// Takes milliseconds. Does nothing where the C library is not GNU's.
pub fn give_back() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim(3) may be called by any thread at any time.
    let _ = unsafe { libc::malloc_trim(0) };
}

/// Makes the C library return large blocks to the system as soon as they are freed. By default it raises these limits up to
/// 32 and 64 MiB, and each thread that has handled a large request may then keep that much. Call it before any thread starts.
pub fn limit_retained_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: mallopt(3) only sets parameters of the allocator.
    unsafe {
        // Above the largest signing message and the largest block, which are allocated often.
        libc::mallopt(libc::M_MMAP_THRESHOLD, 8 << 20);
        // Above what one signing round frees. The next round would otherwise fault every page in again.
        libc::mallopt(libc::M_TRIM_THRESHOLD, 32 << 20);
        // Sessions run on changing threads, and each arena keeps what its last session freed. The default is 8 for each core.
        libc::mallopt(libc::M_ARENA_MAX, 4);
    }
}
