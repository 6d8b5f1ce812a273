//! `keylessd`: see the library's documentation.

use std::alloc::System;

use zeroizing_alloc::ZeroAlloc;

/// Wipes each heap block when it is freed, and the old block on reallocation. The signing libraries free temporary
/// copies of key shares and OT secrets without wiping them. C and C++ code allocates separately and is not covered.
#[global_allocator]
static ALLOCATOR: ZeroAlloc<System> = ZeroAlloc(System);

/// Read here and not in the library, so that a new commit recompiles only this file.
const COMMIT: &str =
    git_version::git_version!(args = ["--always", "--abbrev=12", "--dirty", "--exclude=*"], fallback = "unknown");

fn main() {
    let argv: Vec<_> = std::env::args_os().collect();
    std::process::exit(keyless_node::app::run(&argv, COMMIT));
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::fs::File;
    use std::hint::black_box;
    use std::os::unix::fs::FileExt;

    const SECRET: u8 = 0xa5;
    const BYTES: usize = 512;

    /// Whether the second half of a block still holds the secret after `release`. The C library writes its free-list
    /// pointers to the first half.
    fn secret_survives(release: impl FnOnce(Vec<u8>) -> Vec<u8>) -> bool {
        let memory = File::open("/proc/self/mem").unwrap();
        let block = black_box(vec![SECRET; BYTES]);
        let address = block.as_ptr().expose_provenance() + BYTES / 2;
        let _kept = black_box(release(block));
        let mut found = [0; BYTES / 2];
        memory.read_exact_at(&mut found, address as u64).unwrap();
        found.windows(16).any(|window| window == [SECRET; 16])
    }

    #[test]
    fn freed_and_reallocated_blocks_are_wiped() {
        assert!(secret_survives(|block| block), "a live block is readable");
        assert!(!secret_survives(|block| {
            drop(block);
            Vec::new()
        }));
        assert!(!secret_survives(|mut block| {
            block.reserve_exact(1 << 20);
            block
        }));
        assert!(!secret_survives(|mut block| {
            block.truncate(1);
            block.shrink_to_fit();
            block
        }));
    }
}
