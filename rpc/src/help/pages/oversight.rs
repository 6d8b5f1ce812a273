//! Operator approvals, the audit log, and accusations against other members.

use super::*;

const REQUEST_ID: Param = param(
    "id",
    "The request's ID from listpendingapprovals, or a unique prefix of at least 4 digits. To change an earlier answer, \
     give the full ID. If the request path names no wallet, all wallets are searched.",
);
const ANSWERED_ID: Field = hex("id", "The request's full ID.");

const PAGING: &[Param] = &[
    param("count", "How many entries to return, at most 10000.").default("100"),
    param("skip", "How many of the newest entries to skip.").default("0"),
];

const EARLIER_ANSWERS: Field = list(
    "earlier_answers",
    "The rejections of recent requests for the same payment.",
    &[record(&[
        string("member", "The member's peer ID."),
        boolean("approved", "Always false."),
        string("user", "The RPC user who answered there.").optional(),
        string("reason", "The operator's reason."),
        number("time", "When the operator answered (Unix time)."),
        hex("request", "The ID of that request."),
    ])],
)
.optional();

const ANSWERS: Field = list(
    "answers",
    "The operators' answers, each as its own member reports it.",
    &[record(&[
        string("member", "The member's peer ID."),
        boolean("approved", "False for a rejection."),
        string("user", "The RPC user who answered there.").optional(),
        string("reason", "For a rejection: the operator's reason.").optional(),
        number("time", "When the operator answered (Unix time)."),
    ])],
);
pub(super) const OBSTACLE: Field = object(
    "obstacle",
    "What a waiting payment needs next.",
    &[
        string("type", "\"approval\", \"locked\", \"frozen\", \"offline\", \"clock\", \"coins\" or \"unavailable\"."),
        strings("members", "The peer IDs of the members on which it can be removed."),
        string("message", "The cause and the next step."),
    ],
)
.optional();
const PAYERS_NOTE: Field =
    string("comment", "The payer's note, up to 2000 characters. Nothing verifies it.").optional();

const PENDING: &[Field] = &[
    string("wallet", "The wallet's name.").optional(),
    hex("id", "The ID to pass to approvesigning or rejectsigning."),
    string(
        "kind",
        "\"transaction\", \"message\", \"newwallet\", \"takeshare\" (this node is to hold a share of an existing \
         wallet), \"refresh\", \"reshare\", \"repair\", \"replace\", \"import\" or \"other\".",
    ),
    string("member", "The peer ID of the member whose operator is asked. It varies only with -devquorum."),
    string("coordinator", "The peer ID of the member that sent the request."),
    hex("txid", "For a transaction: its ID.").optional(),
    string(
        "message",
        "For other requests: the text to sign, or a description of the wallet or change of shares to approve.",
    )
    .optional(),
    string("address", "For a text: the address that would sign it.").optional(),
    strings("joins", "For a new wallet or a change of shares: the peer IDs of the new members.").optional(),
    strings("leaves", "Likewise, those of the members that leave.").optional(),
    strings("members", "Likewise, those of all members afterwards.").optional(),
    number("threshold", "Likewise, the threshold afterwards.").optional(),
    number("old_threshold", "For a change of shares: the threshold now.").optional(),
    hex("hex", "The unsigned transaction.").optional(),
    list(
        "sighash",
        "The inputs with a sighash type other than DEFAULT or ALL. Anyone who has such a signature can change the \
         transaction afterwards.",
        &[record(&[number("input", "The input's index."), string("type", "Its sighash type.")])],
    )
    .optional(),
    PAYMENTS,
    PROVEN_CHANGE,
    amount("fee", "The fee in BTC, if known.").or("null"),
    reviewed::REPLACES,
    EARLIER_ANSWERS,
    PAYERS_NOTE,
    ANSWERS.optional(),
    OBSTACLE,
    string("user", "With review: the RPC user who asked.").optional(),
    amount("total", "With review: the payments and the fee, if that is known, in BTC.").optional(),
    reviewed::UNUSUAL.optional(),
    strings("agreed", "The members that have already agreed, as the coordinator claims."),
    string("rule", "The policy rule, or other reason, that requires approval."),
    number("asked", "When the request began to wait (Unix time)."),
    number("expires", "Until when it can be answered (Unix time)."),
];

const COURSE_WALLET: Field = string("wallet", "The wallet's name.");
const ASKER: Field = string("coordinator", "The peer ID of the member that asked.");
const REASON: Field = string("reason", "If it was rejected, was refused or failed: why.").optional();
const AWAITED: Field = strings("waiting_for", "While it waits: the members whose operators have yet to answer.");
const ASKED: Field = number("asked", "When it was requested (Unix time).");
const EXPIRES: Field = number("expires", "When it expires if it still waits (Unix time).");
const ENDED: Field = number("ended", "When it ended (Unix time).").optional();
const COURSE_DETAILS: &str = "Every member gives the same list. If the request path names no wallet, it covers all loaded \
    wallets. Each entry is the claim of the member that asked, with times by that member's clock. Members that have not been \
    upgraded report nothing.";

const PAYMENT_REQUEST: &[Field] = &[
    COURSE_WALLET,
    hex("id", "The request's ID, as in listpendingapprovals."),
    ASKER,
    string("user", "The RPC user who asked there.").optional(),
    PAYERS_NOTE,
    hex("txid", "The transaction's ID."),
    PAYMENTS,
    amount("fee", "The fee in BTC, if known.").or("null"),
    ANSWERS,
    EARLIER_ANSWERS,
    string(
        "state",
        "\"waiting\", \"paid\", \"signed\" (the signatures went to the caller), \"rejected\" (by an operator), \
         \"refused\" (by a policy), \"expired\", \"aborted\", \"failed\" or \"partially_signed\" (stopped, but other \
         members may still complete the transaction).",
    ),
    string(
        "outcome",
        "If paid, according to this node: \"pending\" or \"confirmed\" (itself or a fee bump), \"cancelled\" (a \
         cancellation has confirmed), \"replaced\", \"abandoned\" or \"conflicted\".",
    )
    .optional(),
    list(
        "versions",
        "If paid: the transaction and all that compete for its coins, oldest first.",
        &[record(&[
            hex("txid", "The transaction's ID."),
            string("effect", "\"feebump\" (the same payments), \"cancellation\" (no payments) or \"different\"."),
            string("status", "\"pending\", \"confirmed\", \"replaced\", \"abandoned\" or \"conflicted\"."),
        ])],
    )
    .optional(),
    REASON,
    AWAITED,
    OBSTACLE,
    ASKED,
    EXPIRES,
    ENDED,
];

const CHANGE_REQUEST: &[Field] = &[
    COURSE_WALLET,
    hex("id", "The ID of the change in listsigningsessions on the member that asked."),
    ASKER,
    string("kind", "\"refresh\", \"reshare\" (also for deleteshare), \"repair\" or \"import\"."),
    number("threshold", "For a reshare: the threshold afterwards.").optional(),
    strings("members", "For a reshare: the peer IDs of all members afterwards.").optional(),
    string("state", "\"waiting\", \"done\", \"rejected\", \"expired\", \"aborted\" or \"failed\"."),
    REASON,
    AWAITED,
    ASKED,
    EXPIRES,
    ENDED,
];

const AUDIT_ENTRY: &[Field] = &[
    number("number", "The entry's position in the log, from 0."),
    number("time", "When it was written (Unix time)."),
    string(
        "kind",
        "\"request\", \"signed\", \"approval\", \"policy\", \"blame\", \"shares\", \"fence\" (rollback detection) or \
         \"suspension\" (also freezes).",
    ),
    string("outcome", "What was decided or done."),
    string(
        "user",
        "The RPC user who did it. For another member's request, the user who asked there, as that member claims.",
    )
    .optional(),
    string("detail", "The particulars, as text."),
    hex("txid", "The transaction concerned.").optional(),
    string("peerid", "The member concerned.").optional(),
    hex("request", "The ID of the request concerned.").optional(),
    hex("session", "The ID of the session concerned.").optional(),
    hex("previous", "The hash of the preceding entry."),
    hex("body", "The serialized entry."),
    hex("hash", "The hash over \"previous\", \"number\" and \"body\"."),
];

const ACCUSATION: &[Field] = &[
    string("peerid", "The accused member."),
    string(
        "kind",
        "\"malformed\", \"invalid share\", \"failed check\", \"wrong fragment\", \"false complaint\", \
         \"equivocation\" or \"nonce reuse\".",
    ),
    hex("session", "The session in which it happened."),
    number("time", "When it happened (Unix time)."),
    string("reason", "What this member observed."),
    hexes("evidence", "Messages that the accused member signed. Empty if there is nothing to show."),
    boolean(
        "banned",
        "Whether this member refuses to make ECDSA signatures with the accused until their pairwise setup is redone \
         (refreshshares).",
    ),
];

pub(super) const PAGES: &[Page] = &[
    page("listpendingapprovals")
        .params(&[
            param("review", "Add user, total and unusual to each transaction. This reads the recent history.")
                .default("false"),
            param("peek", "No person reads the result, so the user does not count as having seen the rejections in it.")
                .default("false"),
        ])
        .details(&["A request is a transaction, a message or a change of shares. If the request path names no \
                    wallet, the list covers all loaded wallets, and the wallets that other members want this node \
                    to join."])
        .returns(&[array(&[record(PENDING)])]),
    page("approvesigning")
        .details(&["This also overrides an earlier rejection, as long as the request waits. A request that has ended cannot be \
                    approved, and the error says how it ended."])
        .params(&[REQUEST_ID])
        .returns(&[record(&[
            ANSWERED_ID,
            boolean("approved", "Always true."),
            WARNINGS,
            boolean(
                "asked_again",
                "True if the approval does not count, because this user has not been shown a rejection. The warning quotes \
                 it, and the request stays open.",
            )
            .optional(),
        ])])
        .examples(&[r#"["<id>"]"#]),
    page("rejectsigning")
        .details(&[
            "The rejection binds this member only. The others can still sign if they reach the threshold without it, \
             unless their policies require its approval.",
        ])
        .params(&[REQUEST_ID, param("reason", "Why the request is rejected.").default("\"\"")])
        .returns(&[record(&[
            ANSWERED_ID,
            boolean("approved", "Always false."),
            strings("warnings", "Present if the rejection came too late.").optional(),
        ])])
        .examples(&[r#"["<id>","unknown recipient"]"#]),
    page("listpaymentrequests")
        .details(&[COURSE_DETAILS, "Payments that every policy signs by itself are not listed. \"payments\" has at most 100 entries."])
        .params(PAGING)
        .returns(&[list("", "The newest requests, oldest first.", &[record(PAYMENT_REQUEST)])])
        .examples(&["[]", "[10,0]"]),
    page("listchangerequests")
        .details(&[COURSE_DETAILS, "A new wallet, and the repair of a node without a share, are listed only by listsigningsessions on the node that asked."])
        .params(PAGING)
        .returns(&[list("", "The newest requests, oldest first.", &[record(CHANGE_REQUEST)])])
        .examples(&["[]", "[10,0]"]),
    page("getauditlog")
        .details(&[
            "The log records what this member was asked to sign, what it decided and what it signed. The entries form \
             a hash chain. `keyless-cli -verifyauditlog=<file>` checks saved output without a node.",
            "Every request for which this member released a partial signature is logged. Refusals are rate-limited, \
             so that no peer can fill the log: for each requesting member, a burst of 256 and then one every ten \
             seconds. An identical refusal is logged once a minute. Later entries count the ones left out.",
            "To export a long log, save each page to its own file, raising skip by 10000 until a page is empty. \
             Entries added meanwhile make the pages overlap, but none is missed.",
        ])
        .params(PAGING)
        .returns(&[list("", "The newest entries, oldest first.", &[record(AUDIT_ENTRY)])])
        .examples(&["[]", "[10000,10000]"]),
    page("verifyauditlog")
        .details(&["This cannot detect a log that was rewritten on this machine together with its head. To detect \
                    that, keep \"entries\" and \"head\" elsewhere: the entry whose \"number\" is entries - 1 must \
                    always have that head as its \"hash\"."])
        .returns(&[record(&[
            boolean("valid", "Whether every hash matches."),
            number("entries", "How many entries the log has."),
            hex("head", "The hash of the newest entry."),
            hex("signature", "This member's signature over the wallet, the number of entries and the head."),
            string("error", "If not valid: what does not match.").optional(),
        ])]),
    page("listblame")
        .details(&[
            "\"evidence\" holds the envelopes that the accused member signed, or only the signed headers of long \
             ones. Older accusations keep only the last headers, and \"reason\" says so.",
            "For \"equivocation\", the evidence is two broadcasts that contradict each other. Each has 32 bytes of \
             ceremony ID, 1 byte of round number, 32 bytes of content hash and 64 bytes of signature. For \"wrong \
             fragment\", it is what the member broadcast when it dealt its share and the fragment that does not match \
             it, each with its signature.",
        ])
        .params(PAGING)
        .returns(&[list("", "The newest accusations, oldest first.", &[record(ACCUSATION)])])
        .examples(&["[]", "[10,0]"]),
];
