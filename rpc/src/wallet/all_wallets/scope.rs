//! Which of this node's wallets an action covers, and which of them it still needs. Nothing else decides that.
//!
//! The answer follows from the shares, so it is right after a restart and after a call for a single wallet. Only a refresh and
//! a recovery also need a stored plan.

use std::collections::BTreeSet;
use std::sync::Arc;

use keyless_api::all_wallets::{
    Action, DueRefresh, HeldShare, HeldShares, OfferedPlace, Plan, Plans, ReadPlans, Remaining, the_wallets,
};

use crate::backend::Ctx;
use crate::error::Explained;
use crate::wallet::backend::{RemoteWallet, Wallets, ask_node};

const DAY_SECS: i64 = 86_400;
/// An older refresh is not continued but repeated, because the operator who asks for one now wants new shares now.
const REFRESH_CONTINUES_SECS: i64 = DAY_SECS;
/// An older plan counts as given up.
const PLAN_LIFETIME_SECS: i64 = 7 * DAY_SECS;

/// An action, and the peer ID of the member that it is about.
#[derive(Clone, Copy)]
pub(in crate::wallet) struct Task<'a> {
    pub action: Action,
    pub member: Option<&'a str>,
}

impl From<Action> for Task<'_> {
    fn from(action: Action) -> Self {
        Self { action, member: None }
    }
}

impl<'a> Task<'a> {
    pub fn about(action: Action, member: &'a str) -> Self {
        Self { action, member: Some(member) }
    }

    fn is_among(self, members: &[String]) -> bool {
        members.iter().any(|member| self.member == Some(member.as_str()))
    }

    fn covers(self, share: &HeldShare) -> bool {
        match self.action {
            Action::Freeze | Action::Unfreeze => true,
            // A former member can still freeze a wallet through a relay.
            Action::Suspend => self.is_among(&share.members) || self.is_among(&share.former_members),
            Action::Resume => self.is_among(&share.suspended),
            Action::Replace => self.is_among(&share.members) && !share.is_embedded && !share.is_removed,
            Action::Refresh => !share.is_removed,
            Action::Unlock | Action::Encrypt => share.is_loaded,
            Action::Recover | Action::Restore | Action::Unknown => false,
        }
    }

    fn is_done(self, share: &HeldShare) -> bool {
        match self.action {
            Action::Freeze => share.is_frozen,
            Action::Unfreeze => !share.is_frozen,
            Action::Suspend => self.is_among(&share.suspended),
            Action::Unlock => !share.is_locked,
            Action::Encrypt => share.is_encrypted,
            _ => false,
        }
    }

    /// What it means that these wallets remain.
    pub fn summary(self, wallets: &[String]) -> String {
        let member = self.member.unwrap_or_default();
        let wallets = the_wallets(wallets);
        match self.action {
            Action::Freeze => format!("This node is not frozen in {wallets}."),
            Action::Unfreeze => format!("This node is still frozen in {wallets}."),
            Action::Suspend => format!("{member} is not suspended in {wallets}."),
            Action::Resume => format!("{member} is still suspended in {wallets}."),
            Action::Replace => format!("{member} is still a member of {wallets}."),
            Action::Recover => format!("This node has not taken its place in {wallets} yet."),
            Action::Refresh => format!("The refresh has not covered {wallets}."),
            Action::Restore => format!("This node has no share of {wallets}, although others report it as a member."),
            Action::Unlock => format!("The share is locked in {wallets}."),
            Action::Encrypt => format!("The share has no passphrase in {wallets}."),
            Action::Unknown => String::new(),
        }
    }

    /// The arguments of `keyless-cli` that continue it.
    pub fn command(self) -> Vec<&'a str> {
        let member = self.member.unwrap_or_default();
        match self.action {
            Action::Freeze => vec!["freezeallwallets", "<reason>"],
            Action::Unfreeze => vec!["unfreezeallwallets"],
            Action::Suspend => vec!["suspendinallwallets", member],
            Action::Resume => vec!["resumeinallwallets", member],
            Action::Replace => vec!["replaceinallwallets", member, "<code>", "<fingerprint>"],
            Action::Recover => vec!["recoverallwallets"],
            Action::Refresh => vec!["refreshallwallets"],
            Action::Restore => vec!["restoreallwallets", "<files>"],
            Action::Unlock | Action::Encrypt => vec!["-setup"],
            Action::Unknown => Vec::new(),
        }
    }

    pub fn row(self, wallets: Vec<String>) -> Remaining {
        Remaining {
            action: self.action,
            member: self.member.map(str::to_owned),
            summary: (!wallets.is_empty()).then(|| self.summary(&wallets)),
            command: self.command().into_iter().map(str::to_owned).collect(),
            wallets,
        }
    }
}

/// The node's shares and plans at one moment.
pub(super) struct Scope {
    pub node: Arc<dyn Wallets>,
    /// The Unix time.
    pub now: i64,
    shares: Vec<HeldShare>,
    plans: Plans,
}

impl Scope {
    /// `member` is the one that the caller will ask about.
    pub async fn load(ctx: &Ctx, member: Option<&str>) -> Result<Self, Explained> {
        let node = Arc::clone(ctx.wallets()?);
        let shares = ask_node(node.as_ref(), HeldShares { former: member.map(str::to_owned) }).await?;
        let plans = ask_node(node.as_ref(), ReadPlans).await?;
        Ok(Self { node, now: ctx.services.control.time_secs(), shares, plans })
    }

    pub fn share(&self, wallet: &str) -> Option<&HeldShare> {
        self.shares.iter().find(|share| share.wallet == wallet)
    }

    /// The shares that a task covers, whether or not it is done there.
    pub fn covered(&self, task: Task<'_>) -> Vec<&HeldShare> {
        self.shares.iter().filter(|share| task.covers(share)).collect()
    }

    /// The wallets that a task needs, whether or not it has begun.
    pub async fn remaining(&self, task: Task<'_>) -> Result<Vec<String>, Explained> {
        Ok(match task.action {
            Action::Refresh => self.refresh_plan().wallets.into_iter().map(|due| due.wallet).collect(),
            Action::Recover => self.open_places().into_iter().map(|place| place.wallet).collect(),
            Action::Restore => self.missing().await?,
            _ => {
                let open = self.covered(task).into_iter().filter(|share| !task.is_done(share));
                open.map(|share| share.wallet.clone()).collect()
            }
        })
    }

    /// The actions that have begun and still need wallets, the most urgent first.
    pub async fn unfinished(&self) -> Result<Vec<Remaining>, Explained> {
        let suspended = BTreeSet::from_iter(self.shares.iter().flat_map(|share| &share.suspended));
        let has_left = |member: &String| {
            self.shares.iter().any(|share| share.suspended.contains(member) && !share.members.contains(member))
        };
        let mut begun = Vec::from_iter(self.shares.iter().any(|share| share.is_frozen).then(|| Action::Freeze.into()));
        begun.extend(suspended.iter().map(|member| Task::about(Action::Suspend, member)));
        begun.extend(
            suspended.iter().filter(|member| has_left(member)).map(|member| Task::about(Action::Replace, member)),
        );
        begun.extend([Action::Recover, Action::Restore].map(Task::from));
        let mut rows = Vec::new();
        for task in begun {
            rows.push(task.row(self.remaining(task).await?));
        }
        let due = self.due_refreshes(PLAN_LIFETIME_SECS).into_iter().flat_map(|plan| plan.wallets);
        rows.push(Task::from(Action::Refresh).row(due.map(|due| due.wallet).collect()));
        rows.retain(|row| !row.wallets.is_empty());
        Ok(rows)
    }

    /// What is left of a recent refresh, or else a new one of all wallets.
    pub fn refresh_plan(&self) -> Plan<DueRefresh> {
        self.due_refreshes(REFRESH_CONTINUES_SECS).unwrap_or_else(|| {
            let due = |share: &HeldShare| DueRefresh { wallet: share.wallet.clone(), epoch: share.epoch };
            Plan { started: self.now, wallets: self.covered(Action::Refresh.into()).into_iter().map(due).collect() }
        })
    }

    fn due_refreshes(&self, max_age_secs: i64) -> Option<Plan<DueRefresh>> {
        let mut plan = self.plans.refresh.clone().filter(|plan| self.age_secs(plan) < max_age_secs)?;
        plan.wallets
            .retain(|due| self.share(&due.wallet).is_some_and(|share| !share.is_removed && share.epoch == due.epoch));
        (!plan.wallets.is_empty()).then_some(plan)
    }

    /// The places that were offered to this node, and that it has not taken.
    pub fn open_places(&self) -> Vec<OfferedPlace> {
        self.offered_places().into_iter().filter(|place| !self.has_taken(place)).collect()
    }

    /// All places of a recovery whose end no call has reported.
    pub fn offered_places(&self) -> Vec<OfferedPlace> {
        let plan = self.plans.recovery.iter().filter(|plan| self.age_secs(plan) < PLAN_LIFETIME_SECS);
        plan.flat_map(|plan| &plan.wallets).cloned().collect()
    }

    pub fn has_taken(&self, place: &OfferedPlace) -> bool {
        let share = self.share(&place.wallet);
        share.is_some_and(|share| !share.is_embedded && !share.is_removed && !share.members.contains(&place.lost))
    }

    fn age_secs<T>(&self, plan: &Plan<T>) -> i64 {
        self.now.saturating_sub(plan.started)
    }

    /// The wallets of which the connected co-signers report this node as a member, and of which it has no share. The word
    /// of a suspended co-signer does not count.
    async fn missing(&self) -> Result<Vec<String>, Explained> {
        let is_trusted = |member: &String| self.shares.iter().all(|share| !share.suspended.contains(member));
        let is_missing = |claim: &RemoteWallet| {
            claim.reported_by.iter().any(is_trusted)
                && claim.quorum.iter().flat_map(|quorum| &quorum.members).any(|member| member.is_self)
        };
        let claims = self.node.remote_wallets(None).await?.into_iter().filter(is_missing);
        Ok(BTreeSet::from_iter(claims.map(|claim| claim.name)).into_iter().collect())
    }
}

/// Names the other wallets that a task still needs, after a call has done it for one wallet.
pub(in crate::wallet) async fn others_remaining(ctx: &Ctx, task: Task<'_>, wallet: &str) -> Option<String> {
    let scope = Scope::load(ctx, task.member).await.ok()?;
    // A wallet without a share says nothing about this member's other wallets.
    scope.share(wallet)?;
    let mut others = scope.remaining(task).await.ok()?;
    others.retain(|other| other != wallet);
    (!others.is_empty()).then(|| task.summary(&others))
}

/// The same as a warning that names the method for all wallets.
pub(in crate::wallet) async fn left_out(ctx: &Ctx, task: Task<'_>, wallet: &str) -> Option<String> {
    let summary = others_remaining(ctx, task, wallet).await?;
    Some(format!("{summary} To cover all wallets, run {}.", task.command().first()?))
}
