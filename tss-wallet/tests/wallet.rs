//! The public half of a wallet against a chain made in memory. One plain key stands in for the quorum.
#![allow(clippy::unwrap_used, clippy::panic)]

#[path = "wallet/addresses.rs"]
mod addresses;
#[path = "wallet/adopt.rs"]
mod adopt;
#[path = "wallet/database.rs"]
mod database;
#[path = "wallet/fallback.rs"]
mod fallback;
#[path = "wallet/funding.rs"]
mod funding;
#[path = "wallet/imports.rs"]
mod imports;
#[path = "wallet/ledger.rs"]
mod ledger;
#[path = "wallet/notices.rs"]
mod notices;
#[path = "wallet/paging.rs"]
mod paging;
#[path = "wallet/psbt.rs"]
mod psbt;
#[path = "wallet/selection.rs"]
mod selection;
#[path = "wallet/signing.rs"]
mod signing;
#[path = "wallet/spend.rs"]
mod spend;
#[path = "wallet/support.rs"]
mod support;
