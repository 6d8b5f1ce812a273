//! What this member's operator must do next. The steps follow from the node's state, so they survive a restart, and every
//! member sees its own part of a recovery that another has begun.

use keyless_api::members::Cosigner;
use keyless_api::quorum::{Member, Session};
use maud::{Markup, html};

use super::replace;
use crate::markup::{self, Tone, banner, hidden};
use crate::page::Page;
use crate::quorum::Quorum;
use crate::view::member::{Name, chip, prose};

struct Step {
    tone: Tone,
    title: String,
    text: Markup,
    /// A link or a form.
    action: Markup,
}

impl Step {
    fn new(tone: Tone, title: impl Into<String>, text: Markup) -> Self {
        Self { tone, title: title.into(), text, action: html! {} }
    }

    fn leading_to(self, page: &Page, path: &str, label: &str) -> Self {
        Self { action: html! { a href=(page.url(path)) { (label) } }, ..self }
    }
}

/// The steps of a recovery that is under way in the quorum.
fn under_way(page: &Page, quorum: &Quorum) -> Vec<Step> {
    if quorum.info.removed {
        let text = html! { "The others go on without it, so its share signs nothing. Destroy its backups." };
        return vec![Step::new(Tone::Bad, "This node is no longer a member", text)];
    }
    let behind = quorum.info.behind.then(|| {
        let text = html! {
            "It signs nothing until the others have dealt it a new one. Unlock it, and have every operator approve the \
             repair under Approvals. If no repair is in progress, ask for one."
        };
        Step::new(Tone::Warn, "This node's share is out of date", text).leading_to(page, "/members", "Repair the share")
    });
    let others = quorum.members().iter().filter(|member| !member.is_self);
    behind.into_iter().chain(others.filter_map(|member| about_member(page, quorum, member))).collect()
}

fn about_member(page: &Page, quorum: &Quorum, member: &Member) -> Option<Step> {
    let name = Name::of(page, &member.peerid);
    let short = name.short();
    Some(if member.suspended {
        let text = html! {
            "If a new machine takes its place, every member that stays must let it in and send it a line. Its operator \
             then finishes the replacement."
        };
        Step::new(Tone::Warn, format!("You have suspended {short}"), text).leading_to(
            page,
            replace::PATH,
            "Make the line again",
        )
    } else if let [suspender, ..] = member.suspended_by.as_slice() {
        let text =
            html! { "Ask " (chip(page, suspender)) " why. If a new machine takes its place, let that in here too." };
        let title = format!("Another operator has suspended {short}");
        Step::new(Tone::Warn, title, text).leading_to(page, replace::PATH, "Replace a member")
    } else if quorum.cosigner(member).is_none() && !quorum.is_embedded() {
        let text = html! { "This node cannot connect to " (name.full_chip()) " without it." };
        Step::new(Tone::Warn, format!("Add the setup code of {short}"), text).leading_to(page, "/setup", "Add a code")
    } else if !member.share {
        let text = html! { "Its operator must unlock it and open Recovery there. Then approve its repair here." };
        Step::new(Tone::Warn, format!("{short} needs a new share"), text)
    } else {
        return None;
    })
}

/// What every member does after it has got a share, and after each change of shares.
fn housekeeping(page: &Page, quorum: &Quorum) -> Vec<Step> {
    let mut steps = Vec::new();
    if quorum.policy.as_ref().is_some_and(|policy| policy.version == 0) {
        let text = html! { "A new share starts without one of your own." };
        steps.push(Step::new(Tone::Warn, "Set a policy", text).leading_to(page, "/policy", "Choose the policy"));
    }
    let share = |title: &str, text: &str, label| {
        Step::new(Tone::Warn, title, html! { (text) }).leading_to(page, "/share", label)
    };
    if !quorum.is_encrypted() {
        steps.push(share(
            "Set a passphrase",
            "Without one, a stolen disk or backup is a stolen share.",
            "Choose a passphrase",
        ));
    }
    if quorum.info.backup.as_ref().is_some_and(|backup| backup.backup_outdated) {
        steps.push(share(
            "Make a new backup",
            "No backup holds the current share. Make one, then destroy any older ones.",
            "Get the backup",
        ));
    } else if !quorum.info.backup_verified {
        steps.push(share("Verify the backup", "Check that the file that you keep opens.", "Choose the file"));
    }
    let is_replaced = |peer: &&Cosigner| peer.suspended && peer.wallets.is_empty();
    for id in quorum.cosigners.iter().filter(is_replaced).map(|peer| peer.peerid.as_str()) {
        let text =
            html! { (Name::of(page, id).full_chip()) " is no longer a member, but may still connect to this node." };
        let fields = html! { (hidden("peerid", id)) (hidden("back", super::PATH)) button.small { "Remove it" } };
        steps.push(Step {
            action: page.post("/setup/remove", "", fields),
            ..Step::new(Tone::Warn, "Forget the old machine", text)
        });
    }
    steps
}

async fn all(page: &Page, quorum: Option<&Quorum>) -> Vec<Step> {
    let mut steps = Vec::new();
    if quorum.is_some_and(Quorum::is_locked) {
        let text = html! { "A locked share takes no part in a recovery." };
        steps.push(Step::new(Tone::Warn, "Unlock the share", text).leading_to(page, "/share", "Enter the passphrase"));
    }
    let pending = page.requests(false).await.unwrap_or_default();
    for request in pending.iter().filter(|request| !matches!(request.kind.as_str(), "transaction" | "message")) {
        let step =
            Step::new(Tone::Warn, "Answer a request", prose(page, request.message.as_deref().unwrap_or_default()));
        steps.push(step.leading_to(page, "/approvals", "Review it"));
    }
    let sessions = page.rpc.get::<Vec<Session>>("listsigningsessions").await.unwrap_or_default();
    let latest = sessions.iter().rfind(|session| session.kind == "change");
    if let Some(error) = latest.and_then(|change| change.error.as_deref()) {
        steps.push(Step::new(Tone::Bad, "The last change of shares has failed", prose(page, error)));
    }
    if let Some(quorum) = quorum {
        steps.extend(under_way(page, quorum));
        for reason in quorum.health.reasons.iter().filter(|reason| reason.kind == "rule_unmeetable") {
            let step = Step::new(Tone::Bad, "A rule can no longer be met", prose(page, &reason.message));
            steps.push(step.leading_to(page, "/policy", "Change the rule"));
        }
        for member in quorum.members().iter().filter(|member| !member.online && !member.suspended) {
            let text =
                html! { "If it stays away, choose a recovery below. If it has moved, add its new code under Set up." };
            steps.push(Step::new(Tone::Plain, format!("{} is offline", Name::of(page, &member.peerid).short()), text));
        }
        if !quorum.info.removed {
            steps.extend(housekeeping(page, quorum));
        }
    }
    steps
}

/// Empty on a node without a quorum that has nothing to do.
pub async fn card(page: &Page, quorum: Option<&Quorum>) -> Markup {
    let steps = all(page, quorum).await;
    let content = html! {
        @for Step { tone, title, text, action } in &steps {
            (banner(*tone, html! { strong { bdi { (title) } } p { (text) } (action) }))
        }
        @if steps.is_empty() { (banner(Tone::Good, html! { "Nothing. This member is in order." })) }
        @if let Some(quorum) = quorum {
            p {
                "The wallet's fingerprint is " code #fingerprint { (quorum.info.fingerprint) }
                ". Read it to each other after every recovery: it must be the same on every member."
            }
        }
    };
    html! { @if quorum.is_some() || !steps.is_empty() { (markup::card("What to do next", content)) } }
}

/// For the overview: points to the steps while a recovery is under way.
pub fn pointer(page: &Page, quorum: &Quorum) -> Markup {
    html! {
        @if let Some(step) = under_way(page, quorum).first() {
            (banner(step.tone, html! {
                bdi { (step.title) } ". "
                @if page.rpc.is_offered_page(super::PATH) {
                    a href=(page.url(super::PATH)) { "See what to do next" }
                } @else { "Tell the node's administrator." }
            }))
        }
    }
}
