//! Files for the accountant and for other wallets: a statement, labels in and out, and descriptors.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::markup::format::count;
use crate::markup::{Tone, card, copyable, file_into};
use crate::node::CallResult;
use crate::outcome::Outcome;
use crate::page::{Page, download};
use crate::results::wallet::{Descriptor, Descriptors, ImportedLabels, Statement};
use crate::view::layout;

const PATH: &str = "/export";

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Export and import", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    page.require_wallet().await?;
    let descriptors = page.rpc.get::<Descriptors<Descriptor>>("listdescriptors").await;
    let is_receiving = |row: &&Descriptor| row.active && !row.internal;
    Ok(html! {
        div.columns {
            (card("Statement", page.post("/export/history", "stack", html! {
                p.muted {
                    "A CSV file with a row for every confirmed payment, receipt and fee, and the balance after it. \
                     Days are in UTC. Leave a date empty for no limit."
                }
                div.pair {
                    label { "First day" input type="date" name="from" value=(page.typed("from")); }
                    label { "Last day" input type="date" name="to" value=(page.typed("to")); }
                }
                button.primary data-download { "Download CSV" }
            })))
            (card("Labels", html! {
                p.muted { "In the BIP329 format of other wallets. An import replaces labels and notes on every member, and freezes or unfreezes coins." }
                (page.post("/export/labels", "stack", html! { button data-download { "Download labels" } }))
                (page.post("/export/import", "stack", html! {
                    label {
                        "Labels to import"
                        textarea.mono name="labels" rows="3" required spellcheck="false" wrap="off" { (page.typed("labels")) }
                    }
                    (file_into("labels", "Or choose a file"))
                    button { "Import labels" }
                }))
            }))
        }
        (card("Watch-only descriptors", html! {
            p.muted {
                "Descriptors let another wallet see every address and payment. They cannot spend. Bitcoin Core can \
                 import the file; below are the receiving descriptors, one for each \
                 address type."
            }
            @match &descriptors {
                Ok(listed) => {
                    (page.post("/export/descriptors", "stack", html! { button data-download { "Download descriptors" } }))
                    @for row in listed.descriptors.iter().filter(is_receiving) { (copyable(&row.desc)) }
                },
                Err(error) => p { (error.message) },
            }
        }))
    })
}

/// Answers with a file named after the wallet, or with the error.
fn file(page: &Page, name: &str, text: CallResult<String>) -> Response {
    match text {
        Ok(text) => download(&format!("{}-{name}", page.rpc.wallet.as_deref().unwrap_or_default()), text.into_bytes()),
        Err(error) => page.finish(PATH, Err(error)),
    }
}

pub async fn history(page: Page) -> Response {
    let (from, to) = (page.form.get("from"), page.form.get("to"));
    let statement = page.rpc.call::<Statement>("exporthistory", json!([from, to])).await;
    let parts: Vec<&str> = ["statement", from, to].into_iter().filter(|part| !part.is_empty()).collect();
    // Without a byte order mark, Excel does not read the file as UTF-8.
    file(&page, &(parts.join("_") + ".csv"), statement.map(|statement| format!("\u{feff}{}", statement.csv)))
}

pub async fn labels(page: Page) -> Response {
    file(&page, "labels.jsonl", page.rpc.get::<String>("exportlabels").await)
}

pub async fn descriptors(page: Page) -> Response {
    let requests = page
        .rpc
        .get::<Descriptors<Value>>("listdescriptors")
        .await
        .map(|listed| format!("{:#}\n", Value::Array(listed.descriptors)));
    file(&page, "descriptors.json", requests)
}

pub async fn import(page: Page) -> Response {
    let imported =
        page.rpc.call::<ImportedLabels>("importlabels", json!([page.form.verbatim("labels")])).await.map(|result| {
            let (labels, frozen) = (count(result.labels, "label"), count(result.locked, "coin"));
            let notes = count(result.notes, "note");
            let mut outcome = Outcome::done(
                format!("Imported {labels} and {notes}, froze {frozen} and unfroze {}.", result.unlocked),
                &result.warnings,
            );
            outcome.notices.extend(result.skipped.iter().map(|skipped| {
                (Tone::Warn, format!("Skipped {}: {}.", count(skipped.count, "record"), skipped.reason))
            }));
            outcome
        });
    page.finish(PATH, imported)
}
