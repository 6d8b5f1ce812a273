//! Co-signers, a wallet's quorum, and signing sessions.

use super::*;

const PEER_ID: Field = string("peerid", "The co-signer's peer ID.");
const FINGERPRINT: Field =
    string("fingerprint", "A short hash of the peer ID's key, for operators to compare over a channel they trust.");
const BLOCKS: Field = number("blocks", "Its block height, if known.").or("null");
const NAME: Field = string(
    "name",
    "Its name, which is a label and proves nothing. It ends in \"(old)\" if another co-signer has replaced it.",
)
.or("null");
const NETWORK: Field = string("network", "The chain that it runs on.");

const OWN_INFO: &[Field] = &[record(&[
    string("peerid", "This node's peer ID."),
    FINGERPRINT,
    strings("addresses", "The multiaddresses on which it listens for co-signers, its onion service included."),
    number("protocolversion", "The version of the co-signer protocol."),
    NETWORK,
    string("name", "This node's name, from -cosignername or setupcosigner.").or("null"),
    string("setupcode", "Its name, peer ID, network and addresses in one word, for addcosigner on the other members."),
    boolean("listening", "Whether the co-signer port is open. setupcosigner opens it."),
])];

const COSIGNER: &[Field] = &[
    PEER_ID,
    NAME,
    FINGERPRINT,
    strings("addresses", "Its known multiaddresses."),
    boolean("online", "Whether it is connected."),
    number("latency_ms", "The round-trip time in milliseconds, once measured.").or("null"),
    number("version", "The co-signer protocol version negotiated with it, while it is connected.").or("null"),
    BLOCKS,
    boolean("suspended", "Whether this node has suspended it in any wallet."),
    boolean("banned", "Whether this node has banned it in any wallet after a failed check; see listblame."),
    strings("wallets", "The wallets that it shares with this node."),
    strings("left", "The wallets of this node of which it is a former member, if any.").optional(),
    string("software_version", "The version of Keyless that it runs, while it is connected.").optional(),
    object("link", "The connection to it, while there is one.", LINK).optional(),
    list(
        "peer_links",
        "Its links to other nodes, as it reports them. Absent if it is offline or speaks only protocol 13.",
        &[record(&[PEER_ID, ROUND_TRIP])],
    )
    .optional(),
    strings(
        "missing_links",
        "The co-signers that this node is connected to and it is not, by the report of either. Absent if it is offline.",
    )
    .optional(),
];

const ROUND_TRIP: Field = number("round_trip_ms", "The round-trip time in milliseconds, without queueing.");

const LINK: &[Field] = &[
    string("type", "How the connection reaches it: direct, relayed, tor or proxy."),
    string("via", "The peer ID of the member that relays the connection.").optional(),
    ROUND_TRIP,
    number("send_rate", "Bytes per second to it, once large messages have been sent.").or("null"),
    number("receive_rate", "Bytes per second from it, once large messages have been received.").or("null"),
];

const MEMBER: &[Field] = &[
    string("peerid", "The member's peer ID."),
    NAME,
    FINGERPRINT,
    number("index", "Its index in the quorum."),
    boolean("self", "Whether it is this node."),
    boolean(
        "share",
        "Whether it has a share of the current epoch. A member that was left out of a change of shares has none, and \
         counts as lost until it is repaired.",
    ),
    boolean("online", "Whether it is reachable."),
    BLOCKS,
    boolean("suspended", "Whether this node has suspended it."),
    strings("suspended_by", "The members that report having suspended it. This does not bind the others."),
    number("lastseen", "When it was last connected (Unix time), if known. It survives restarts.").or("null"),
    number("epoch", "The epoch of its share, as it reports it. null if it is offline or reports none.").or("null"),
    string(
        "refuses",
        "Why this online member will not sign: it reports that its share cannot sign, or it has suspended this node.",
    )
    .optional(),
    string(
        "state",
        "\"ready\", \"offline\", \"suspended\" (here), \"banned\" (it signs only taproot inputs), \"locked\", \"no_share\", \
         \"refuses\", \"behind\" (this node's share is out of date) or \"ahead\" (of this node).",
    ),
    string("cause", "Why it is not ready.").optional(),
];

const HEALTH_REASON: &[Field] = &[
    string(
        "type",
        "\"member\" (one is not ready), \"rule_unmeetable\", \"held_up\" (what waits for a member) or \"signers_apart\". \
         Later releases may add types.",
    ),
    string("severity", "\"critical\" if it stops payments now, otherwise \"warning\"."),
    string("message", "What is wrong."),
    strings("members", "The peer IDs of the members that it is about."),
    string("rule", "The rule of this member's policy that it is about.").optional(),
    string("next_step", "What to do.").optional(),
    strings("command", "The arguments of keyless-cli for that step.").optional(),
];

const HEALTH: &[Field] = &[
    string(
        "state",
        "\"can_sign\", \"limited\" (a rule lacks an approver, or only taproot inputs can be signed), \"others_only\", \
         \"frozen\" or \"cannot_sign\".",
    ),
    string("title", "The state in words."),
    boolean("can_sign", "Whether this node gets payments signed: the state is can_sign or limited. /ready shows this."),
    string("summary", "The main reason."),
    number("ready", "How many members would sign now."),
    number("can_lose", "How many more of those the wallet can lose and still sign."),
    number("spare_shares", "How many shares exist beyond the threshold, including those of offline members."),
    list("reasons", "What weakens the wallet, the most urgent first.", &[record(HEALTH_REASON)]),
];

const FALLBACK_TERMS: &[Field] = &[
    strings("keys", "The fallback keys, with their origins."),
    number("threshold", "How many of them must sign."),
    number("blocks", "How many confirmations a coin needs before they can spend it."),
    string("descriptor", "The wallet's public multipath descriptor."),
];

const XPUB: &[Field] = &[string("xpub", "The extended public key.")];

const WARNING: &[Field] = &[
    string(
        "type",
        "\"departed_members\" (former members can sign with their old shares), \
         \"disk_unwritable\", \"member_suspended\", \"backup_failed\" (-backupdir), \"backup_outdated\", \
         \"backup_unverified\", \"paper_outdated\", \"backups_incomplete\" and \"papers_incomplete\" (too few members \
         have one of the same epoch), \"wallet_frozen\" (on this member), \"member_frozen\" (on \
         another), \"balance_uncertain\", \"policy_loosened\", \"policy_unconfirmed\" (after a rollback), \
         \"member_outdated\", \"member_absent\" (for 30 days), \
         \"member_without_share\", \"refresh_overdue\", \"rule_unmeetable\", \"retired_has_coins\", \"retired_elsewhere\", \
         \"fallback_open\", \"fallback_near\" or \"fallback_unexported\". Later releases may add types.",
    ),
    string("message", "What is wrong and what to do, as in warnings."),
    strings("members", "The peer IDs of the members that it is about."),
    string("reported_by", "The peer ID of the member that states it, if that is another one. It is not verified.")
        .optional(),
    string(
        "reason",
        "The operator's reason for a suspension or freeze, the system's for a failed write, what a policy loosens, or \
         the name of a rule.",
    )
    .optional(),
    string("id", "Tells one member's freezes, loosenings or rules apart.").optional(),
];

const QUORUM: &[Field] = &[
    string("wallet", "The wallet's name."),
    number("epoch", "The epoch of the current shares. Every refresh, reshare or repair starts a new one."),
    number("threshold", "How many members must take part in a signature."),
    string(
        "fingerprint",
        "A short hash of the keys, members and threshold. It is the same on every member and changes with each epoch.",
    ),
    object("health", "Whether a payment that is made on this node, and that the policies allow, gets signed.", HEALTH),
    list("members", "All members, including this node.", &[record(MEMBER)]),
    object("ecdsa", "The key behind legacy, p2sh-segwit and bech32 addresses.", XPUB),
    object("schnorr", "The key behind taproot addresses.", XPUB),
    boolean("devquorum", "Whether the co-signers are embedded in this process (-devquorum)."),
    boolean(
        "behind",
        "Whether this member's share is of an older epoch than the quorum's, or was rolled back. It then needs \
         repairshare, unless the quorum has removed it.",
    ),
    boolean("removed", "Whether the quorum continues without this member. deleteshare then erases its share."),
    boolean(
        "backup_verified",
        "Whether this node has unsealed a backup of this member's current epoch and passphrase, for verifysharebackup or \
         -backupdir.",
    ),
    boolean(
        "allows_old_ecdsa",
        "Whether the shares were made before 0.2.0, and still sign in its weaker ECDSA modes. refreshshares ends \
         that for good; run it with all members online. Absent while the share is locked.",
    )
    .optional(),
    strings("imported_keys", "The descriptors whose private keys were imported, if there are any.").optional(),
    string("refuses", "Why this node's own share signs nothing. Absent if it can sign.").optional(),
    object("fallback", "The terms on which outside keys can spend.", FALLBACK_TERMS).optional(),
    string("successor", "The wallet for which this member's operator has retired this one (retirewallet).").optional(),
    number(
        "last_backup_epoch",
        "The epoch of the newest backup that this member made with backupwallet or was restored from, or null if \
         there is none.",
    )
    .or("null"),
    boolean(
        "backup_outdated",
        "true if this member has no backup of the current epoch and passphrase. A new epoch outdates all backups.",
    ),
    number("paper_epoch", "The epoch of this member's paper share, if recordpapershare has recorded one.").optional(),
    boolean("paper_outdated", "Whether the members or the threshold have changed since that epoch.").optional(),
    list("warning_details", "The wallet's warnings, the most urgent first.", &[record(WARNING)]),
    WARNINGS,
];

const SESSION: &[Field] = &[
    hex("id", "The session ID."),
    string(
        "kind",
        "\"transaction\" or \"message\" (signing), \"lease\" (confirming addresses), \"keygeneration\", \"redeal\" \
         (refresh, reshare or repair), \"payment\" (a call with wait=false, or a payment that outlasts its call), or \
         \"change\" (a change of shares, new wallet or import that had to wait for approval).",
    ),
    string("state", "The current step. For a \"payment\" or a \"change\": \"under way\", \"done\" or \"failed\"."),
    string("coordinator", "The peer ID of the member that runs the session."),
    strings("signers", "The peer IDs of the participants."),
    hex("txid", "The transaction, if there is one yet.").or("null"),
    number("started", "When the session started (Unix time)."),
    number("expires", "When it times out (Unix time)."),
    strings(
        "waiting_for",
        "The peer IDs of the members whose answers are outstanding. For a \"change\": those whose operators have yet to \
         approve it, unlock a share or bring a node online and up to the chain tip.",
    ),
    oversight::OBSTACLE,
    string("error", "Why a \"payment\" or a \"change\" failed.").optional(),
    number("error_code", "For a failed \"payment\": the RPC error code of its error.").optional(),
    string("error_reason", "The stable name of the error, as in error.data. Errors of Bitcoin Core have none.")
        .optional(),
    string("wallet", "For a \"change\": the wallet's name.").optional(),
    strings("warnings", "For a \"change\" that is done: the warnings of its result, if any.").optional(),
];

pub(super) const PAGES: &[Page] = &[
    page("getcosignerinfo")
        .details(&["Give the setup code to the other operators, and compare the fingerprint with them."])
        .returns(OWN_INFO),
    page("setupcosigner")
        .details(&[
            "The settings are saved in settings.json. An argument that is absent or empty changes nothing, and the call \
             can be repeated.",
            "Once the port is open, new wallets belong to a quorum of nodes. Existing wallets with embedded co-signers \
             keep working. The call fails if -devquorum is set.",
        ])
        .params(&[
            param("name", "This node's name: up to 32 letters, digits, spaces and - _ . @ ' characters."),
            param(
                "bind",
                "Where to listen, as in -cosignerbind. Port 0 picks a free port and keeps it. Without it, a closed port \
                 is opened on 0.0.0.0 and the chain's co-signer port. An open port cannot be moved.",
            ),
            param(
                "address",
                "The host[:port] at which the others reach this node, if it is behind NAT. It comes first in the setup \
                 code. The port defaults to the one on which the node listens.",
            ),
        ])
        .returns(OWN_INFO)
        .examples(&[r#"["alice"]"#, r#"["alice","0.0.0.0:8336","alice.example.org"]"#]),
    page("decodesetupcode")
        .details(&["Like addcosigner, it refuses a code that is mistyped, truncated, for another network or this \
                    node's own. It does not check whether the name is free, and changes nothing."])
        .params(&[param("code", "The setupcode from getcosignerinfo on the other member.")])
        .returns(&[record(&[
            string("name", "The name in the code.").or("null"),
            PEER_ID,
            FINGERPRINT,
            NETWORK,
            strings("addresses", "The multiaddresses in the code."),
        ])])
        .examples(&[r#"["<setupcode>"]"#]),
    page("enumeratecosigners").returns(&[array(&[record(COSIGNER)])]),
    page("addcosigner")
        .details(&[
            "This has the effect of -cosigner without a restart, and is saved in settings.json. Compare the \
             fingerprint (getcosignerinfo) with the co-signer's operator first. To make it a member of an existing \
             wallet, use resharequorum.",
            "Two members cannot have the same name, whatever its letter case. A name from a setup code can be used in \
             place of the peer ID in other calls.",
        ])
        .params(&[
            param(
                "cosigner",
                "A setup code, \"peerid\", \"peerid@host[:port]\", \"peerid@multiaddr\" or \"multiaddr/p2p/peerid\".",
            ),
            param(
                "replace",
                "Let a new machine take the name of a lost co-signer. That one stays listed as \"name (old)\", and gets \
                 the name back if the new one is removed.",
            )
            .default("false"),
        ])
        .returns(&[record(&[PEER_ID, NAME, FINGERPRINT, WARNINGS])])
        .examples(&[r#"["<setupcode>"]"#, r#"["<peerid>@/ip4/192.0.2.7/tcp/8336"]"#]),
    page("removecosigner")
        .details(&["It remains a member of its wallets until resharequorum removes it."])
        .params(&[param("peerid", "The co-signer's peer ID or name.")])
        .returns(&[record(&[PEER_ID, WARNINGS])])
        .examples(&[r#"["<peerid>"]"#]),
    page("getquoruminfo")
        .details(&["The call fails for a wallet without keys. `keyless-cli -quorum` shows the members as a table."])
        .returns(&[record(QUORUM)]),
    page("listsigningsessions")
        .details(&[
            "Recent payments made with wait=false stay in the list after they end, with their txid or error. \
             So do recent changes.",
            "If the request path names no wallet, the list also has the sessions that create a wallet or deal a share \
             to this node, and the changes of all wallets. If several wallets are loaded, it then has only those.",
        ])
        .returns(&[array(&[record(SESSION)])]),
    page("abortsigningsession")
        .details(&["If this member coordinates the session, the operation fails. Otherwise the other members are \
                    told that it has withdrawn, and they may continue without it."])
        .params(&[param("id", "A session ID that listsigningsessions shows for the same request path, or a unique prefix of at least 4 digits.")])
        .returns(&[record(&[hex("id", "The full session ID."), boolean("aborted", "Always true.")])])
        .examples(&[r#"["<id>"]"#]),
];
