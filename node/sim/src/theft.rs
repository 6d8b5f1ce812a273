//! Reads a member's share as a thief would, because the signer hands it to nobody.

use std::sync::Arc;

use keyless_cosigner::EpochState;
use tss_wallet::KeyShare;
use tss_wallet::seal::SealKey;

pub trait ShareOnDisk {
    /// The active share in the member's database. `None` if it has a passphrase or was erased.
    fn stolen_share(&self) -> Option<Arc<KeyShare>>;
}

impl ShareOnDisk for EpochState {
    fn stolen_share(&self) -> Option<Arc<KeyShare>> {
        let key = SealKey::load(self.secret().key_file()).ok()?;
        self.store().unlock(&key).ok().map(Arc::new)
    }
}
