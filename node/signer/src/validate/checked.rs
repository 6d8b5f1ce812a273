//! The proof that a request has passed this member's own checks.

use std::ops::Deref;
use std::sync::Arc;

use tss_wallet::{MemberId, WalletId};

use crate::env::Chain;
use crate::state::epoch::EpochSigner;
use crate::validate::ancestors::Coordinator;
use crate::validate::request::{self, Findings, WalletView};
use crate::wire::approval::repeated_id;
use crate::wire::refusal::Refusal;
use crate::wire::subject::Subject;

/// A request that was checked against a signer's own keys. Its findings can be read, but neither supplied nor changed.
#[derive(Debug, Clone)]
pub struct Checked {
    wallet: WalletId,
    member: MemberId,
    findings: Arc<Findings>,
}

impl Checked {
    /// Checks what `coordinator` asks to sign, and computes the hashes to sign from it.
    pub fn new(
        chain: &dyn Chain,
        signer: &EpochSigner,
        coordinator: MemberId,
        subject: &Subject,
        idempotency_key: Option<&str>,
    ) -> Result<Self, Refusal> {
        let is_remote = coordinator != signer.member();
        let view = WalletView {
            wallet: signer.wallet(),
            keys: signer.keys(),
            imported: signer,
            marks: &signer.leases().high_water_marks(),
            chain,
            enforcer: Some(signer.enforcer()),
            coordinator: is_remote.then_some(Coordinator { member: coordinator, signer }),
        };

        let findings = request::check(view, subject, idempotency_key)?;
        Ok(Self { wallet: signer.wallet(), member: signer.member(), findings: Arc::new(findings) })
    }

    /// The same subject, asked for again after `repeat` earlier requests have ended. It gets a new id, so their approvals do not count.
    #[must_use]
    pub fn repeated(mut self, repeat: u32) -> Self {
        let findings = Arc::make_mut(&mut self.findings);
        findings.request = repeated_id(&findings.request, repeat);
        self
    }

    /// Refuses a request that another wallet or member has checked: what is change there is a payment here.
    pub(crate) fn check_is_for(&self, signer: &EpochSigner) -> Result<(), Refusal> {
        let is_same = self.wallet == signer.wallet() && self.member == signer.member();
        if is_same { Ok(()) } else { Err(Refusal::UnknownWallet) }
    }
}

impl Deref for Checked {
    type Target = Findings;

    fn deref(&self) -> &Findings {
        &self.findings
    }
}
