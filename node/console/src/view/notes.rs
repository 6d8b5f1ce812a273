//! The notes of a transaction and of its outputs, with their authors.

use maud::{Markup, html};
use serde_json::{Value, json};

use super::member::authorship;
use crate::json::Fields as _;
use crate::markup::{card, hidden};
use crate::page::Page;

/// The result of `getnotes`. It is empty for a user who may not call that.
pub struct Notes(Value);

impl Notes {
    pub async fn load(page: &Page, txid: &str) -> Self {
        Self(page.rpc.call("getnotes", json!([txid])).await.unwrap_or_default())
    }

    /// The note of an output, or with null that of the transaction.
    fn of(&self, vout: &Value) -> &Value {
        self.0.items().iter().find(|note| note["vout"] == *vout).unwrap_or(&Value::Null)
    }

    /// The transaction's note, and those of outputs that `details` lacks, such as change.
    pub fn card(&self, page: &Page, comment: &str, details: &[Value]) -> Markup {
        let is_unlisted =
            |note: &&Value| !note["vout"].is_null() && details.iter().all(|row| row["vout"] != note["vout"]);
        let content = html! {
            @if !comment.is_empty() { p { bdi { (comment) } " " (authorship(page, self.of(&Value::Null))) } }
            @for note in self.0.items().iter().filter(is_unlisted) {
                div { "Output " (note["vout"].int()) ": " (self.of_output(page, &note["vout"])) }
            }
            @if page.rpc.may_call("setnote") { (form(page, &Value::Null, comment)) }
        };
        html! { div #notes .narrow { (card("Note", content)) } }
    }

    pub fn of_output(&self, page: &Page, vout: &Value) -> Markup {
        let note = self.of(vout);
        html! {
            @if !vout.is_null() {
                bdi { (note["text"].text()) } " " (authorship(page, note))
                @if page.rpc.may_call("setnote") {
                    details { summary.muted { "Edit" } (form(page, vout, note["text"].text())) }
                }
            }
        }
    }
}

fn form(page: &Page, vout: &Value, text: &str) -> Markup {
    page.post_to(
        &page.url_with("/wallet/note", &[("txid", page.query.get("txid"))]),
        "inline",
        html! {
            @if !vout.is_null() { (hidden("vout", &vout.to_string())) }
            input name="note" value=(text) aria-label="Note" placeholder="All members see it";
            button { "Save note" }
        },
    )
}
