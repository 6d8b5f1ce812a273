//! Verifying a backup, and restoring one on a new machine.

use axum::response::Response;
use keyless_api::members::{OwnInfo, SetupCode};
use keyless_api::shares::BackupCheck;
use maud::{Markup, html};
use serde_json::json;

use super::{UNLOCK_SECS, pasted_lines};
use crate::markup::{Tone, card, hidden};
use crate::node::{CallError, CallResult, ErrorKind};
use crate::outcome::Outcome;
use crate::page::Page;
use crate::pages::setup;
use crate::upload::Upload;
use crate::view::layout;
use crate::view::member::Name;

pub const RESTORE: &str = "/recovery/restore";

fn file_fields() -> Markup {
    html! {
        label { "Backup file" input type="file" data-upload required; }
        label { "Its passphrase" input name="passphrase" type="password" placeholder="Empty if it has none"; }
    }
}

pub fn verify_form(page: &Page) -> Markup {
    page.post(
        "/recovery/verify",
        "stack",
        html! { (hidden("back", &page.path)) (file_fields()) button { "Verify the backup" } },
    )
}

fn passphrase(page: &Page) -> Option<&str> {
    Some(page.form.verbatim("passphrase")).filter(|typed| !typed.is_empty())
}

async fn check(page: &Page, path: &str) -> CallResult<BackupCheck> {
    page.rpc.for_wallet(None).call("verifysharebackup", json!([path, passphrase(page)])).await
}

fn unusable(checked: &BackupCheck) -> CallError {
    // The reason for an outdated backup has advice for the command line.
    CallError::invalid(if checked.outdated {
        format!(
            "This backup is outdated: it is of epoch {}, and the shares have changed since. Make a new one on its member.",
            checked.epoch.unwrap_or_default()
        )
    } else {
        format!(
            "This backup cannot be used: {}. Check the file and its passphrase.",
            checked.reason.as_deref().unwrap_or_default()
        )
    })
}

pub async fn verify(mut upload: Upload) -> Response {
    let (file, page) = (upload.store("verifysharebackup").await, upload.page);
    let verified = async {
        let file = file?;
        let checked = check(&page, &file.path()).await?;
        if !checked.valid {
            return Err(unusable(&checked));
        }
        let (wallet, member) = (checked.wallet.unwrap_or_default(), checked.peerid.unwrap_or_default());
        let said = format!(
            "The backup is valid. It holds the share of {member} in the wallet \"{wallet}\", of epoch {}.",
            checked.epoch.unwrap_or_default()
        );
        let mut outcome = Outcome::done(said, &[]);
        if page.rpc.get::<OwnInfo>("getcosignerinfo").await.is_ok_and(|own| own.peerid != member) {
            let warning = format!(
                "It is not this node's backup. Compare the fingerprint of {member}, {}, with its operator, and keep the \
                 file apart from the other members' backups.",
                Name::of(&page, &member).fingerprint
            );
            outcome.notices.push((Tone::Warn, warning));
        }
        Ok(outcome)
    };
    page.finish(page.back(&[super::PATH, "/share"]), verified.await)
}

pub async fn show(page: Page) -> Response {
    let content = page.rpc.get::<OwnInfo>("getcosignerinfo").await.map(|own| {
        let form = page.post(RESTORE, "stack", html! {
            (file_fields())
            @if !own.listening { (setup::name_fields(&page, &own)) }
            label {
                "The other members' setup codes"
                small { "One on each line. Each operator finds theirs under Recovery." }
                textarea.mono name="codes" rows="4" spellcheck="false" { (page.typed("codes")) }
            }
            label.choice {
                input type="checkbox" name="force";
                "All machines are lost. The others restore their backups too, so nobody can confirm this one."
            }
            label.choice { input type="checkbox" name="gone" required; "The old machine will never run again" }
            button.primary { "Restore the backup" }
        });
        html! {
            p.lead { "This node becomes the member whose backup you choose. It must not be a member of any wallet yet." }
            div #restore .narrow { (card("The backup and the other members", form)) }
        }
    });
    layout::page(&page, "Restore a backup", content).await
}

pub async fn restore(mut upload: Upload) -> Response {
    let (file, mut page) = (upload.store("restorewallet").await, upload.page);
    let restored = match &file {
        Ok(file) => restore_file(&page, &file.path()).await,
        Err(error) => Err(error.clone()),
    };
    match restored {
        Ok((wallet, outcome)) => {
            page.rpc.wallet = Some(wallet);
            page.finish(super::PATH, Ok(outcome))
        }
        Err(error) => page.finish(RESTORE, Err(error)),
    }
}

/// Returns the wallet's name. The file and the codes are read before anything changes.
async fn restore_file(page: &Page, path: &str) -> CallResult<(String, Outcome)> {
    let node = page.rpc.for_wallet(None);
    let checked = check(page, path).await?;
    // An outdated backup still restores the member's identity, with which it asks for a repair.
    let wallet = checked.wallet.as_deref().ok_or_else(|| unusable(&checked))?;
    let mut codes = Vec::new();
    for code in pasted_lines(page.form.get("codes")) {
        if Some(node.call::<SetupCode>("decodesetupcode", json!([code])).await?.peerid) != checked.peerid {
            codes.push(code);
        }
    }
    if page.form.find("own_name").is_some() {
        setup::save_name(page).await?;
    }
    for code in codes {
        node.act("addcosigner", json!([code])).await?;
    }
    let force = page.form.find("force").is_some();
    let params = json!({"wallet_name": wallet, "backup_file": path, "force": force, "passphrase": passphrase(page)});
    let warnings = node.act("restorewallet", params).await.map_err(|error| match error.kind {
        ErrorKind::PassphraseNeeded => {
            CallError::invalid("This backup has a passphrase. Enter it, and choose the file again.")
        }
        _ => error,
    })?;
    let mut outcome = Outcome::done("The backup is restored.", &warnings);
    if let Some(passphrase) = passphrase(page) {
        let unlocked = node.for_wallet(Some(wallet)).act("walletpassphrase", json!([passphrase, UNLOCK_SECS])).await;
        outcome.notices.extend(unlocked.err().map(|error| (Tone::Warn, error.message)));
    }
    Ok((wallet.to_owned(), outcome))
}
