//! This member's signing policy.

use super::*;

const LIMIT: &[Field] = &[
    amount("amount", "The most BTC that may leave in the window, fees included."),
    number("seconds", "The length of the rolling window, in block time."),
];

const RULE: &[Field] = &[
    string("name", "The name shown in decisions and in the audit log."),
    string("action", "\"sign\", \"ask\" (wait for the operator) or \"refuse\"."),
    amount("max_amount", "Match only if the payments total at most this many BTC.").optional(),
    strings("recipients", "Match only payments to these addresses or descriptors.").optional(),
    strings("coordinators", "Match only requests from these members, given by name or peer ID.").optional(),
    string("hours", "Match only during \"HH:MM-HH:MM\", in UTC.").optional(),
    object("limit", "Match only while the outflow under all rules stays within this limit.", LIMIT).optional(),
    strings(
        "approvals",
        "Members, by name or peer ID, whose operators must all approve before this member signs. It may name this member.",
    )
    .optional(),
];

pub(super) const POLICY: &[Field] = &[
    amount("max_fee", "The highest fee in BTC; null for no cap.").or("null").default("0.1"),
    amount("max_feerate", "The highest fee rate in sat/vB; null for no cap.").or("null").default("1000"),
    list(
        "limits",
        "Caps on the total outflow. A request above a cap is refused, whichever rule matches.",
        &[record(LIMIT)],
    )
    .default("[]"),
    boolean(
        "any_sighash",
        "Allow sighash types other than DEFAULT and ALL. A coin whose signature leaves outputs or other inputs open \
         counts as paid in full to an unknown recipient.",
    )
    .default("false"),
    boolean(
        "unknown_prevouts",
        "Allow coins that this node does not know. Each counts for the value proven by its previous transaction in \
         the PSBT or by the signatures; on regtest, for the value in the request.",
    )
    .default("false"),
    boolean("test_acceptance", "Require that this node's mempool would accept the transaction, signatures aside.")
        .default("true"),
    boolean(
        "resign",
        "Let the rules decide when an already signed coin is to pay other recipients, or none. If false, the operator \
         is asked.",
    )
    .default("false"),
    boolean("messages", "Let the rules decide on signmessage and BIP322 requests. If false, they are refused.")
        .default("false"),
    number(
        "max_tip_age",
        "Refuse during initial block download and when the newest block is older than this many seconds; null turns \
         the check off.",
    )
    .or("null")
    .default("86400"),
    boolean(
        "cross_scheme",
        "Let the wallet's taproot key sign by ECDSA, and its ECDSA key in taproot scripts. Set it to false unless a \
         descriptor uses a key that way. Imported keys are not affected.",
    )
    .default("true")
    .optional(),
    boolean("distinct_approver", "An approval does not count if it comes from the RPC user who made the request.")
        .default("false")
        .optional(),
    number(
        "loosening_delay",
        "The seconds, up to 30 days, that any later loosening waits, including a shorter delay. Tightening is immediate.",
    )
    .default("0")
    .optional(),
    list(
        "rules",
        "The first rule whose conditions all hold decides. If none does, the request is refused.",
        &[record(RULE)],
    )
    .default("[]"),
];

pub(super) const VERSION: Field = number("version", "How many times the policy was set; 0 for the initial one.");
pub(super) const LIMITS_WORTH: Field = list(
    "limits_worth",
    "How far a limit that all members set alike can be exceeded, because different sets of members can sign.",
    &[record(&[
        number("compromised", "A number of compromised members."),
        number("factor", "The multiple of the limit that can then leave, rounded up to three decimals."),
    ])],
);
pub(super) const LIMITS_USED: Field = list(
    "limits_used",
    "Each limit with its use, if there are limits: those at the top level, then those of the rules.",
    &[record(&[
        amount("amount", "The limit in BTC."),
        number("seconds", "The length of its window."),
        string("rule", "The rule that it belongs to, if any.").optional(),
        amount("used", "The BTC that this member has signed away in the window, fees included."),
        amount("remaining", "The BTC that the limit still allows."),
    ])],
)
.optional();
const SCHEDULED: Field = object(
    "scheduled",
    "The change that waits for loosening_delay, if there is one.",
    &[
        number("effective", "When it takes effect (Unix time)."),
        strings("loosens", "A sentence for each safeguard that it weakens."),
        field("policy", Shape::Plain(Kind::Obj), "The policy that is in force from then on."),
    ],
)
.optional();

pub(super) const PAGES: &[Page] = &[
    page("getsigningpolicy")
        .details(&["On regtest, a wallet starts with a policy that signs everything below a fee cap. On other \
                    networks it starts with none, and this member signs nothing."])
        .returns(&[record(&[
            VERSION,
            object("policy", "The policy, or null if none is set.", POLICY).or("null"),
            LIMITS_WORTH,
            LIMITS_USED,
            SCHEDULED,
        ])]),
    page("setsigningpolicy")
        .details(&[
            "The new policy replaces the old one entirely. It applies to this member only; the others have their own.",
            "A \"sign\" rule with recipients matches if there is a payment and each goes to one of them. \
             A \"refuse\" rule matches if any payment does. An \"ask\" rule matches if every payment does, or if any does and a later rule \
             would sign.",
            "A rule with recipients allows no fee above the payments' total, and one with max_amount none above that \
             amount. Both allow a fee of up to 0.001 BTC.",
            "The other members are told of a loosening. If the policy in force has loosening_delay, the loosening is \
             only scheduled. Any other policy that is set meanwhile cancels it.",
        ])
        .params(&[param(
            "policy",
            "The policy: an object, or a string with the text of a JSON file. The text may start with a byte order mark, \
             and a syntax error in it is reported with its line and column. A duplicate key is refused in both forms.",
        ).contents(Shape::Object(POLICY))])
        .returns(&[record(&[
            VERSION,
            field(
                "policy",
                Shape::Plain(Kind::Obj),
                "The policy now in force, in the form above, with its defaults filled in.",
            ),
            LIMITS_WORTH,
            LIMITS_USED,
            SCHEDULED,
            strings("warnings", "Says so if the change waits.").optional(),
        ])])
        .examples(&[
            r#"[{"rules":[{"name":"small","action":"sign","max_amount":0.01},{"name":"large","action":"ask"}]}]"#,
        ]),
    page("testsigningpolicy")
        .details(&["Nothing is signed or recorded, and no other member is asked."])
        .params(&[
            param("psbt", "The PSBT, in base64."),
            param("coordinator", "The name or peer ID of the member that would send the request.").default("this node"),
        ])
        .returns(&[record(&[
            string("decision", "\"sign\", \"ask\" (this operator), \"wait\" (only for other members' approvals) or \"refuse\"."),
            string("rule", "The name of the rule that decided, if one did.").optional(),
            string("reason", "Why this member would not sign by itself.").optional(),
            strings("approvals", "The peer IDs of the other members whose approvals are needed.").optional(),
            hex("txid", "The ID of the unsigned transaction.").optional(),
            PAYMENTS,
            PROVEN_CHANGE,
            amount("fee", "The fee in BTC, if known.").optional(),
        ])])
        .examples(&[r#"["<psbt>"]"#]),
];
