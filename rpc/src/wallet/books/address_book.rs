//! `listaddressbook`: the labelled addresses, a page at a time, with the authors of their labels.

use bitcoin::Script;
use keyless_api::books::{self, AddressBook};

use super::paging::{Paging, one_of};
use super::search::Word;
use crate::args::Args;
use crate::backend::Ctx;
use crate::wallet::backend::{BookEntry, Purpose, Result};
use crate::wallet::{params, select, shared};

pub(super) async fn listaddressbook(ctx: Ctx, args: Args) -> Result<AddressBook> {
    let (wallet, network, options) = (select::wallet(&ctx)?, ctx.wallets()?.network(), args.get(0));
    let paging = Paging::read(options)?;
    let (wanted, words) = (one_of(options, "purpose", &["receive", "send"])?, Word::all(options, network));
    let purpose = |entry: &BookEntry| entry.purpose.unwrap_or(Purpose::Send).as_str();
    let has_words =
        |script: &Script, label: &str| words.iter().all(|word| word.is_in(label) || word.starts_address(script));
    let found = select::query(wallet.as_ref(), |ledger| ledger.find_labels(&has_words))?;
    let book = found.into_iter().filter(|entry| wanted.is_none_or(|wanted| wanted == purpose(entry)));
    let (entries, more) =
        paging.select(book.map(|entry| (entry.label.to_lowercase(), purpose(&entry), entry.script)).collect());
    let mut rows = Vec::new();
    for (_, purpose, script) in entries {
        let label = shared::label(wallet.as_ref(), &script).await?;
        if let Some((address, label)) = params::address_text(&script, network).zip(label) {
            rows.push(books::BookEntry { address, purpose: purpose.to_owned(), label });
        }
    }
    Ok(AddressBook { addresses: rows, more })
}
