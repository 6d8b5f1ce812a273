//! Addresses and labels.

use super::*;

const ADDRESS_TYPE: Param = param("address_type", "\"legacy\", \"p2sh-segwit\", \"bech32\" or \"bech32m\".");

/// What is known about a script, both for an address and for the script that it wraps.
const SCRIPT: &[Field] = &[
    boolean("isscript", "Whether it is P2SH, P2WSH, taproot or an anchor. Absent for unknown witness versions.")
        .optional(),
    boolean("iswitness", "Whether it is a native segwit address."),
    number("witness_version", "Its segwit version.").optional(),
    hex("witness_program", "Its witness program.").optional(),
    string(
        "script",
        "The type of the wrapped script, if known: pubkey, pubkeyhash, scripthash, multisig, witness_v0_keyhash, \
         witness_v0_scripthash or nonstandard.",
    )
    .optional(),
    hex("hex", "The wrapped script.").optional(),
    number("sigsrequired", "For a wrapped multisig script: how many signatures it needs.").optional(),
    hexes("pubkeys", "For a wrapped multisig script: its public keys.").optional(),
    hex("pubkey", "The public key of a single-key address other than taproot.").optional(),
    boolean("iscompressed", "For a legacy address: whether the key is compressed.").optional(),
];

const ADDRESS_INFO: &[Field] = &[
    string("address", "The address."),
    hex("scriptPubKey", "Its output script."),
    boolean("ismine", "Whether it belongs to this wallet."),
    boolean("solvable", "Whether the wallet knows how to build an input that spends from it."),
    string("desc", "If solvable: a descriptor for this address alone.").optional(),
    string("parent_desc", "The wallet descriptor that it derives from.").optional(),
    boolean("iswatchonly", "Always false."),
    inline(SCRIPT),
    object(
        "embedded",
        "The wrapped script, if that has an address of its own.",
        &[
            inline(SCRIPT),
            field("embedded", Shape::Plain(Kind::Obj), "A further wrapped script, in the same form.").optional(),
            string("address", "The wrapped script's address."),
            hex("scriptPubKey", "The wrapped script."),
        ],
    )
    .optional(),
    boolean("ischange", "Whether it belongs to the wallet and is not in the address book."),
    number("timestamp", "When its descriptor was created (Unix time).").optional(),
    string("hdkeypath", "The derivation path of its key.").optional(),
    hex("hdseedid", "All zeros: a threshold wallet has no seed.").optional(),
    hex("hdmasterfingerprint", "The fingerprint of the key at the start of the path.").optional(),
    boolean("imported_key", "Present if an imported private key signs for it. Every other copy of that key does too.")
        .optional(),
    strings("labels", "Its label, if it has one."),
];

const GROUPED_ADDRESS: Shape = Shape::Tuple(&[
    string("", "The address."),
    amount("", "Its balance in BTC."),
    string("", "Its label, if it has one.").optional(),
]);

pub(super) const PAGES: &[Page] = &[
    page("getnewaddress")
        .details(&["The address comes from a pool that the quorum confirms in advance. If the pool is empty and too \
                    few members are online to refill it, the call fails with error -12."])
        .params(&[
            param("label", "The label to file the address under.").default("\"\""),
            ADDRESS_TYPE.default("-addresstype"),
        ])
        .returns(&[string("", "The address.")])
        .examples(&["[]", r#"["invoices","bech32m"]"#]),
    page("getrawchangeaddress")
        .details(&["Do not give this address to a payer: the wallet treats what it receives as change."])
        .params(&[ADDRESS_TYPE.default("-changetype, or else -addresstype")])
        .returns(&[string("", "The address.")]),
    page("getaddressinfo")
        .params(&[param("address", "Any address of this network. It need not belong to the wallet.")])
        .returns(&[record(ADDRESS_INFO)])
        .examples(&[r#"["<address>"]"#]),
    page("setlabel")
        .params(&[
            param("address", "An address of this wallet or of a recipient."),
            param("label", "The new label, for all members. \"*\" is not allowed."),
        ])
        .examples(&[r#"["<address>","invoices"]"#]),
    page("listlabels")
        .params(&[param(
            "purpose",
            "\"receive\" for labels on the wallet's own addresses, \"send\" for labels on those of recipients.",
        )
        .default("all labels")])
        .returns(&[strings("", "The labels, sorted.")])
        .examples(&["[]", r#"["receive"]"#]),
    page("getaddressesbylabel")
        .params(&[param("label", "The label. The call fails with error -11 if no address has it.")])
        .returns(&[field(
            "",
            Shape::Map(&object(
                "address",
                "The key is the address.",
                &[string("purpose", "\"receive\", \"send\" or \"unknown\".")],
            )),
            "",
        )])
        .examples(&[r#"["invoices"]"#]),
    page("listaddressgroupings")
        .details(&["Two addresses are in one group if a transaction spent from both, or spent from one and sent its \
                    change to the other."])
        .returns(&[array(&[list("", "One group.", &[field("", GROUPED_ADDRESS, "")])])]),
    page("walletdisplayaddress")
        .params(&[param("address", "The address to display.")])
        .always_fails()
        .examples(&[r#"["<address>"]"#]),
];
