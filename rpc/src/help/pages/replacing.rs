//! Replacing a member with a new machine.

use super::*;

pub(super) const PAGES: &[Page] = &[
    page("replacemember")
        .details(&[
            "Call this on every member that stays. It adds the new machine as a co-signer, suspends the member that leaves, \
             and approves the replacement in advance. Give each resulting line to the new machine's operator, for \
             recovershare. The call may be repeated.",
            "The approval lasts a day, or until the shares change. To take it back, use rejectsigning with its ID, and \
             resumecosigner.",
        ])
        .params(&[
            param("member", "The peer ID or name of the member that leaves."),
            param("code", "The new machine's setup code. Its name may be that of the member that leaves."),
            param("fingerprint", "The new machine's fingerprint, as its operator reads it out in person or by voice."),
        ])
        .returns(&[record(&[
            hex("id", "The ID of the approval."),
            string("peerid", "The new machine's peer ID."),
            string("replaces", "The peer ID of the member that leaves."),
            string("line", "This node's setup code, with the wallet and the place to take."),
            string("wallet_fingerprint", "To read out to the new machine's operator."),
            WARNINGS,
        ])])
        .examples(&[r#"["carol","<code>","<fingerprint>"]"#]),
    page("recovershare")
        .details(&[
            "Call this on the new machine, after setupcosigner. It adds the members of the lines as co-signers, waits for \
             them to connect, and then acts as repairshare.",
        ])
        .params(&[
            param("lines", "The line from replacemember of each member that stays.").contents(STRINGS),
            param("fingerprint", "The wallet's fingerprint, as one of their operators reads it out."),
        ])
        .returns(&[record(&[
            string("wallet", "The wallet's name."),
            number("epoch", "The new epoch."),
            strings("helpers", "The peer IDs of the members that dealt the share."),
            number("seconds", "How long the ceremony took."),
            strings("absent", "The peer IDs of the members that were left out, if any.").optional(),
            WARNINGS,
        ])])
        .examples(&[r#"[["<line1>","<line2>"],"<fingerprint>"]"#]),
];
