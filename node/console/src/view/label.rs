//! The name of a recipient, for its payer and its approvers.

use maud::{Markup, html};
use serde_json::Value;

use super::member::chip;
use crate::json::Fields as _;
use crate::markup::{Tone, badge};
use crate::page::Page;

/// A recipient's label. Any member can set one, so it is shown with its author.
pub fn label(page: &Page, label: &Value) -> Markup {
    html! {
        @if let Some(text) = label["text"].as_str() {
            p {
                "Labelled " q { bdi { (text) } }
                @if let Some(author) = label["author"].as_str() { " by " (chip(page, author)) }
                @if !label["confirmed"].is_true() { " " (badge(Tone::Bad, "Not confirmed by you")) }
            }
        }
    }
}
