//! The books of a wallet: its history by transaction, a statement as CSV, and labels in BIP329's format.

mod bip329;
mod dates;
mod listing;
mod statement;
mod summary;

use crate::local;
use crate::table::{Arg, Kind, Method};

const FROM: Arg = Arg::opt("from", Kind::Str).text();
const TO: Arg = Arg::opt("to", Kind::Str).text();

pub(super) const METHODS: &[Method] = &[
    Method::ours(
        "listhistory",
        &[Arg::opt("options", Kind::NamedObj).oneline("options").inner(&[
            Arg::opt("count", Kind::Num),
            Arg::opt("skip", Kind::Num),
            Arg::opt("search", Kind::Str),
            Arg::opt("category", Kind::Str),
            Arg::opt("status", Kind::Str),
            FROM,
            TO,
            Arg::opt("txid", Kind::Hex),
        ])],
        "Lists the wallet's transactions, newest first, with search and filters.",
        local!(listing::listhistory),
    ),
    Method::ours(
        "exporthistory",
        &[FROM, TO],
        "Returns the confirmed transactions of a range of dates as CSV.",
        local!(statement::exporthistory),
    ),
    Method::ours(
        "exportlabels",
        &[],
        "Returns the wallet's labels, comments and locked coins in the format of BIP329.",
        local!(bip329::exportlabels),
    ),
    Method::ours(
        "importlabels",
        &[Arg::req("labels", Kind::Str).text()],
        "Sets address labels and coin locks from a BIP329 file.",
        local!(bip329::importlabels),
    ),
];
