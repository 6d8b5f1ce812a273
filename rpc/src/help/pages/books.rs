//! History by transaction, statements, and labels in and out.

use super::*;

const FROM: Param = param("from", "The first day, as YYYY-MM-DD in UTC.").default("the beginning");
const TO: Param = param("to", "The last day, which is included.").default("no limit");

const TRANSACTION: &[Field] = &[
    hex("txid", "The transaction ID."),
    number("time", "Its block's time, or else when this node first saw it (Unix time)."),
    string(
        "category",
        "\"receive\", \"send\", \"cancellation\", \"transfer\" (within the wallet), \"mined\" or \"joint\" (with other \
         people's inputs).",
    ),
    string(
        "status",
        "\"confirmed\" or \"unconfirmed\". If it does not count toward the balance: \"replaced\", \"cancelled\", \
         \"abandoned\" or \"conflicted\".",
    ),
    number("confirmations", "As in gettransaction."),
    amount("amount", "The change in balance in BTC, fee included."),
    amount("fee", "The fee in BTC, if the wallet paid all of it.").optional(),
    number("vsize", "The virtual size."),
    list(
        "details",
        "What entered or left the wallet, other than the fee.",
        &[record(&[
            string("address", "The address that was paid.").optional(),
            string("label", "Its label.").optional(),
            amount("amount", "In BTC; negative if it left."),
        ])],
    ),
    string("comment", "The payment's note.").optional(),
    hex("replaces_txid", "The transaction that it replaced.").optional(),
    hex("replaced_by_txid", "The transaction that now spends its coins.").optional(),
];

pub(super) const PAGES: &[Page] = &[
    page("listhistory")
        .details(&["Unlike listtransactions, this has one row for each transaction, and includes those that pay only \
                    change, such as cancellations."])
        .params(&[
            OPTIONS,
            param("count", "How many transactions to return, at most 10000.").default("20"),
            param("skip", "How many of the newest matches to skip.").default("0"),
            param(
                "search",
                "Words that must all occur in the ID, note, addresses, labels or amounts. Case is ignored.",
            ),
            param("category", "Only transactions of this category."),
            param("status", "Only transactions with this status."),
            FROM,
            TO,
            param("txid", "Only this transaction."),
        ])
        .returns(&[record(&[
            list("transactions", "The matches.", &[record(TRANSACTION)]),
            boolean("more", "Whether there are older matches."),
        ])])
        .examples(&["[]", r#"[{"search":"rent","from":"2025-01-01"}]"#]),
    page("exporthistory")
        .details(&[
            "Each payment, receipt and fee has one row, dated by its block. Replaced and unconfirmed transactions have \
             none, and a transfer within the wallet has only its fee. The amounts add up to closing_balance minus \
             opening_balance.",
            "Text that a spreadsheet would run as a formula gets an apostrophe in front.",
        ])
        .params(&[FROM, TO])
        .returns(&[record(&[
            amount("opening_balance", "The confirmed balance in BTC before the first day, immature coins included."),
            amount("closing_balance", "The same after the last day."),
            number("unconfirmed", "How many of the wallet's transactions still wait for a block."),
            string("csv", "The rows, after a header."),
        ])])
        .examples(&[r#"["2025-01-01","2025-03-31"]"#]),
    page("exportlabels").returns(&[string("", "One JSON object on each line, of type addr, tx or output.")]),
    page("importlabels")
        .details(&["An addr record acts as setlabel, and replaces the address's label. An output record with \
                    \"spendable\" locks or unlocks that coin. Other records are counted as skipped. If a line is \
                    malformed, nothing is imported."])
        .params(&[param("labels", "The text of the file.")])
        .returns(&[record(&[
            number("labels", "How many addresses now have the file's label."),
            number("locked", "How many coins were locked."),
            number("unlocked", "How many coins were unlocked."),
            list(
                "skipped",
                "What was not imported.",
                &[record(&[string("reason", "Why."), number("count", "How many records.")])],
            ),
        ])])
        .examples(&[r#"["<text>"]"#]),
];
