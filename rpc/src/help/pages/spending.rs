//! Funding and sending payments, and fee bumps.

use super::*;

pub(super) const CONF_TARGET: Param =
    param("conf_target", "Estimate a fee that confirms within this many blocks, from 1 to 1008.")
        .default("-txconfirmtarget");
pub(super) const ESTIMATE_MODE: Param =
    param("estimate_mode", "\"economical\", \"conservative\", or \"unset\" to let the wallet choose.")
        .default("\"unset\"");
pub(super) const FEE_RATE: Param =
    param("fee_rate", "The fee rate in sat/vB. Cannot be combined with conf_target or estimate_mode.")
        .default("an estimate");
const REPLACEABLE: Param = param("replaceable", "Signal BIP125 replaceability.").default("-walletrbf");
const COMMENT: Param = param("comment", "A note that stays in this node's wallet. It is not part of the transaction.");
const VERBOSE: Param = param("verbose", "Return an object that also says how the fee was chosen.").default("false");
const IDEMPOTENCY_KEY: Param = param(
    "idempotency_key",
    "Your own identifier for this payment, at most 255 bytes. Repeating the call with the same key returns the same \
     txid or an error, and does not pay again. With wait=false, a repeat returns the same session while it runs. \
     An empty string means no key.",
);
pub(super) const WAIT: Param = param(
    "wait",
    "false returns a session ID at once, without waiting for the signatures. listsigningsessions shows the outcome.",
)
.default("true");

const MINCONF: Param = param("minconf", "Select only coins with at least this many confirmations.").default("0");
const MAXCONF: Param = param("maxconf", "Select only coins with at most this many confirmations.").default("no limit");
const INCLUDE_UNSAFE: Param = param(
    "include_unsafe",
    "Also select coins that listunspent marks as unsafe. The payment becomes invalid if such a coin's transaction is \
     replaced.",
)
.default("false");
const CHANGE_ADDRESS: Param =
    param("change_address", "Send the change to this address.").default("a new change address");
const CHANGE_POSITION: Param = param("change_position", "The index of the change output.").default("random");
const CHANGE_TYPE: Param = param(
    "change_type",
    "The type of the new change address: \"legacy\", \"p2sh-segwit\", \"bech32\" or \"bech32m\". Cannot be combined \
     with a change address.",
)
.default("-changetype");
const LOCK_UNSPENTS: Param = param("lock_unspents", "Lock the selected coins, as lockunspent does.").default("false");
const SUBTRACT_FEE: Param = param(
    "subtract_fee_from_outputs",
    "The indexes of the outputs that share the fee equally, counted from 0 before change is added.",
)
.default("the wallet pays the fee")
.contents(Shape::List(&[number("", "")]));
const MAX_TX_WEIGHT: Param =
    param("max_tx_weight", "Fail if the transaction would weigh more. Version 3 is capped at 40000.").default("400000");
const SOLVING_DATA: Param =
    param("solving_data", "What the wallet needs to estimate the size of inputs that it does not own.").contents(
        Shape::Object(&[
            hexes("pubkeys", "Public keys used by those inputs.").optional(),
            hexes("scripts", "Their redeem and witness scripts.").optional(),
            strings("descriptors", "Descriptors that match them.").optional(),
        ]),
    );
const ADD_TO_WALLET: Param =
    param("add_to_wallet", "false returns the signed transaction without storing or broadcasting it.").default("true");
const AS_PSBT: Param =
    param("psbt", "Return a PSBT and do not store or broadcast the transaction. The quorum still signs it.")
        .default("false");
const LOCKTIME: Param = param("locktime", "The transaction's nLockTime.").default("near the current height");
const MODE_NEEDED: &str = "conf_target needs an estimate_mode other than \"unset\". Each fee setting can be given as \
                           an argument or as an option, but not as both.";

pub(super) const ADD_INPUTS: Param = param("add_inputs", "Select more coins if the given inputs are not enough.")
    .default("true only if no inputs are given");
pub(super) const TX_VERSION: Param = param("version", "The transaction version, from 1 to 3.").default("2");
pub(super) const PSBT_VERSION: Param = param("psbt_version", "0 (BIP174) or 2 (BIP370).").default("-walletpsbtversion");

const SEQUENCE: Field = number("sequence", "The input's nSequence.").default("set by replaceable and locktime");
const WEIGHT: Field = number("weight", "The input's largest possible weight once signed, from 165 to 400000.");
pub(super) const INPUTS: Param = param("inputs", "Coins that the transaction must spend.")
    .default("automatic selection")
    .contents(Shape::List(&[record(&[inline(OUTPOINT), SEQUENCE, WEIGHT.default("an estimate")])]));

const AMOUNTS: Shape = Shape::Map(&amount("address", "The key is the address, the value the amount in BTC."));
pub(super) const OUTPUTS: Param = param(
    "outputs",
    "The outputs in order, each an object with one key. An address may appear once, and so may \"data\". A single \
     object with all the keys is also accepted.",
)
.contents(Shape::List(&[field("", AMOUNTS, ""), record(&[hex("data", "The payload of an OP_RETURN output.")])]));

/// The options of both fundrawtransaction and walletcreatefundedpsbt.
pub(super) const FUNDING_OPTIONS: &[Param] = &[
    INCLUDE_UNSAFE,
    MINCONF,
    MAXCONF,
    Param { name: "changeAddress", ..CHANGE_ADDRESS },
    Param { name: "changePosition", ..CHANGE_POSITION },
    CHANGE_TYPE,
    param("includeWatching", IGNORED),
    Param { name: "lockUnspents", ..LOCK_UNSPENTS },
    FEE_RATE,
    param("feeRate", "The fee rate in BTC/kvB, as an alternative to fee_rate."),
    Param { name: "subtractFeeFromOutputs", ..SUBTRACT_FEE },
    MAX_TX_WEIGHT,
    CONF_TARGET,
    ESTIMATE_MODE,
    REPLACEABLE,
    SOLVING_DATA,
];

/// The options of both send and sendall.
const SEND_OPTIONS: &[Param] = &[
    CONF_TARGET,
    ESTIMATE_MODE,
    FEE_RATE,
    MINCONF,
    MAXCONF,
    ADD_TO_WALLET,
    param("include_watching", IGNORED),
    LOCKTIME,
    LOCK_UNSPENTS,
    AS_PSBT,
    REPLACEABLE,
    TX_VERSION,
];

/// The options of both bumpfee and psbtbumpfee.
const BUMP_OPTIONS: &[Param] = &[
    CONF_TARGET,
    Param {
        text: "The new fee rate in sat/vB. It must exceed the old rate by at least the incremental relay fee.",
        ..FEE_RATE
    },
    REPLACEABLE.default("true"),
    ESTIMATE_MODE,
    Param { text: "Outputs to use instead of the original ones. Must not be empty.", ..OUTPUTS }
        .default("the original outputs"),
    param(
        "original_change_index",
        "The output of the original transaction to treat as change and take the extra fee from. Cannot be combined \
         with outputs.",
    )
    .default("detected by the wallet"),
];
const BUMPED_TXID: Param = param("txid", "The unconfirmed wallet transaction to replace.");
pub(super) const BUMPED: &[Field] = &[
    amount("origfee", "The original transaction's fee in BTC."),
    amount("fee", "The replacement's fee in BTC."),
    strings("errors", "Problems that did not prevent the replacement. Usually empty."),
];

pub(super) const FUNDED: &[Field] =
    &[amount("fee", "The fee in BTC."), number("changepos", "The index of the change output, or -1 if there is none.")];

const JOINED: Field =
    boolean("joined", "True if the call repeats one whose caller hung up, and has returned that payment.").optional();

const PAID: &[Field] = &[
    hex("by default", "The transaction ID."),
    object(
        "if verbose is true",
        "",
        &[hex("txid", "The transaction ID."), string("fee_reason", "Where the fee rate came from."), JOINED],
    ),
    object("if wait is false", "", &[hex("session", "The payment's ID in listsigningsessions.")]),
];

const SENT: &[Field] = &[record(&[
    string("psbt", "The PSBT in base64, if the transaction was not broadcast.").optional(),
    hex("txid", "The transaction ID, if complete.").optional(),
    hex("hex", "The signed transaction, if complete and not broadcast.").optional(),
    boolean("complete", "Whether every input is signed."),
    JOINED,
])];

pub(super) const QUORUM_SIGNS: &str =
    "This member's share must be unlocked. Each signing member checks the transaction against its own signing policy.";
const UNSIGNED_FALLBACK: &str =
    "If the wallet is watch-only or this member's share is locked, the call returns an unsigned PSBT.";

pub(super) const PAGES: &[Page] = &[
    page("sendtoaddress")
        .details(&[QUORUM_SIGNS])
        .params(&[
            param("address", "The recipient."),
            param("amount", "The amount in BTC."),
            COMMENT,
            param("comment_to", "A note about the recipient that stays in this node's wallet."),
            param("subtractfeefromamount", "Take the fee out of the amount, so that the recipient gets less.")
                .default("false"),
            REPLACEABLE,
            CONF_TARGET,
            ESTIMATE_MODE,
            param(
                "avoid_reuse",
                "Do not select coins on addresses that were already spent from. true needs the wallet's avoid_reuse \
                 flag.",
            )
            .default("the wallet's flag"),
            FEE_RATE,
            VERBOSE,
            IDEMPOTENCY_KEY,
            WAIT,
        ])
        .returns(PAID)
        .examples(&[
            r#"["<address>",0.25]"#,
            r#"{"address":"<address>","amount":0.25,"fee_rate":5,"idempotency_key":"invoice-1042","wait":false}"#,
        ]),
    page("sendmany")
        .details(&[QUORUM_SIGNS])
        .params(&[
            param("dummy", "Must be \"\" if given."),
            param("amounts", "The recipients and what each gets.").contents(AMOUNTS),
            param("minconf", IGNORED),
            COMMENT,
            param("subtractfeefrom", "The addresses among the recipients that share the fee equally.")
                .default("the wallet pays the fee")
                .contents(STRINGS),
            REPLACEABLE,
            CONF_TARGET,
            ESTIMATE_MODE,
            FEE_RATE,
            VERBOSE,
            IDEMPOTENCY_KEY,
            WAIT,
        ])
        .returns(PAID)
        .examples(&[
            r#"["",{"<address>":0.25,"<address2>":0.5}]"#,
            r#"{"amounts":{"<address>":0.25,"<address2>":0.5},"idempotency_key":"payroll-12"}"#,
        ]),
    page("fundrawtransaction")
        .details(&["The wallet adds a change output if one is needed. Nothing is signed: pass the result to \
                    signrawtransactionwithwallet. Inputs that the wallet does not own need solving_data or \
                    input_weights."])
        .params(&[
            param("hexstring", "The transaction to fund, in hex."),
            OPTIONS,
            param("iswitness", "Whether the hex uses the segwit serialization.").default("try both"),
            ADD_INPUTS.default("true"),
            param("input_weights", "Weights to assume for inputs, in place of the wallet's estimates.")
                .contents(Shape::List(&[record(&[inline(OUTPOINT), WEIGHT])])),
        ])
        .shared_options(FUNDING_OPTIONS)
        .returns(&[record(&[hex("hex", "The funded transaction."), inline(FUNDED)])])
        .examples(&[r#"["<hex>"]"#, r#"["<hex>",{"fee_rate":5,"lockUnspents":true}]"#]),
    page("send")
        .details(&[UNSIGNED_FALLBACK, MODE_NEEDED])
        .params(&[
            OUTPUTS,
            OPTIONS,
            Param {
                text: "Your own identifier for this payment, as in sendtoaddress. Allowed only if all inputs belong \
                       to the wallet and this call signs and broadcasts the transaction.",
                ..IDEMPOTENCY_KEY
            },
            ADD_INPUTS,
            INCLUDE_UNSAFE,
            CHANGE_ADDRESS,
            CHANGE_POSITION,
            CHANGE_TYPE,
            INPUTS,
            SUBTRACT_FEE,
            MAX_TX_WEIGHT,
            SOLVING_DATA,
        ])
        .shared_options(SEND_OPTIONS)
        .returns(SENT)
        .examples(&[
            r#"[[{"<address>":0.25}]]"#,
            r#"{"outputs":[{"<address>":0.25},{"data":"c0ffee"}],"fee_rate":5,"add_to_wallet":false}"#,
        ]),
    page("sendall")
        .details(&["Locked coins and unconfirmed coins from others are left out.", UNSIGNED_FALLBACK, MODE_NEEDED])
        .params(&[
            param(
                "recipients",
                "Addresses without an amount share equally what remains after the fee and the fixed amounts. There \
                 must be at least one of them.",
            )
            .contents(Shape::List(&[
                string("", "An address that gets a share of the remainder."),
                field("", AMOUNTS, ""),
            ])),
            OPTIONS,
            param(
                "inputs",
                "Spend exactly these coins of the wallet. Cannot be combined with send_max, minconf or maxconf.",
            )
            .default("all coins")
            .contents(Shape::List(&[record(&[inline(OUTPOINT), SEQUENCE])])),
            param("send_max", "Leave out coins that cost more in fees than they are worth.").default("false"),
            param("solving_data", IGNORED),
        ])
        .shared_options(SEND_OPTIONS)
        .returns(SENT)
        .examples(&[
            r#"[["<address>"]]"#,
            r#"{"recipients":["<address>",{"<address2>":0.25}],"fee_rate":5,"send_max":true}"#,
        ]),
    page("bumpfee")
        .details(&[
            "The extra fee comes out of the change, and the wallet adds inputs if that is not enough. The replacement \
             is signed and broadcast.",
            QUORUM_SIGNS,
        ])
        .params(&[BUMPED_TXID, OPTIONS])
        .shared_options(BUMP_OPTIONS)
        .returns(&[record(&[hex("txid", "The replacement's transaction ID."), inline(BUMPED)])])
        .examples(&[r#"["<txid>"]"#, r#"["<txid>",{"fee_rate":20}]"#]),
    page("psbtbumpfee")
        .details(&["The replacement is built as in bumpfee, but is neither signed nor broadcast. This also works in \
                    a watch-only wallet."])
        .params(&[BUMPED_TXID, OPTIONS, PSBT_VERSION])
        .shared_options(BUMP_OPTIONS)
        .returns(&[record(&[string("psbt", "The unsigned replacement, in base64."), inline(BUMPED)])])
        .examples(&[r#"["<txid>",{"fee_rate":20}]"#]),
];
