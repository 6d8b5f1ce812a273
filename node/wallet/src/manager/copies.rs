//! Switches between copies of one share. A node uses one copy at a time: the one that was last loaded or restored.

use std::sync::Arc;

use keyless_cosigner::protocol::displaced;
use keyless_cosigner::{Cosigner, EpochState};
use tss_wallet::WalletId;

use crate::manager::checks::UnusableCause;
use crate::manager::registry::{NameReservation, Registry};
use crate::manager::startup_list::StartupList;

/// The share of an unloaded wallet, closed in favour of a copy. The wallet cannot be loaded meanwhile.
pub(crate) struct Replaced<'a> {
    cosigner: &'a Cosigner,
    closed: Arc<EpochState>,
    _name: NameReservation<'a>,
}

impl<'a> Replaced<'a> {
    /// Closes the open share of a wallet, if there is one. Refuses while that wallet is loaded.
    pub(crate) async fn close(
        cosigner: &'a Cosigner,
        registry: &'a Registry,
        wallet: WalletId,
    ) -> Result<Option<Self>, UnusableCause> {
        let Some(closed) = cosigner.state(&wallet) else { return Ok(None) };
        let name = registry.reserve(closed.name()).ok().filter(|_| registry.by_id(wallet).is_none());
        let name = name.ok_or_else(|| UnusableCause::AlreadyHeld(closed.name().to_owned()))?;
        displaced::close_for_copy(cosigner.share_changes(), wallet).await;
        Ok(Some(Self { cosigner, closed, _name: name }))
    }

    /// Opens the closed share again if the copy has not taken its place. Returns warnings.
    pub(crate) async fn finish(self, startup: &StartupList) -> Vec<String> {
        let name = self.closed.name();
        let Some(copy) = self.cosigner.state(&self.closed.wallet()) else {
            displaced::reopen(self.cosigner.share_changes(), name, self.closed.dir()).await;
            return Vec::new();
        };
        let mut warnings = vec![format!(
            "This copy of the share takes the place of the wallet \"{name}\", which no longer co-signs or loads at \
             startup. The copy's own signing policy applies: check it with getsigningpolicy"
        )];
        // Loading it at the next start would roll this member back.
        startup.set(name, Some(false), &mut warnings);
        warnings.iter().for_each(|warning| tracing::warn!(wallet = copy.name(), "{warning}"));
        warnings
    }
}
