//! The flag that tells running work that its co-signer is stopping.

use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Default)]
pub struct Shutdown(AtomicBool);

impl Shutdown {
    pub(super) fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn is_stopping(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
