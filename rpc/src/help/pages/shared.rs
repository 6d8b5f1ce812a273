//! Receive requests, and the origin of labels.

use super::*;

/// A label with its origin.
pub(super) const LABEL: &[Field] = &[
    string("text", "The label."),
    string("author", "The peer ID of the member that set it. Absent for a wallet of one node.").optional(),
    number("time", "When it was set, by that member's clock (Unix time).").optional(),
    boolean(
        "confirmed",
        "Whether an approver of this member has confirmed the label, or an administrator has set it here.",
    ),
];

const OWN_ADDRESS: Param = param("address", "An address of this wallet.");

pub(super) const PAGES: &[Page] = &[
    page("getlabelinfo")
        .details(&[
            "Any member can label any address, so a label alone does not prove who the recipient is. To confirm \
                    a payer's or another member's label, check the address and run confirmlabel.",
        ])
        .params(&[param("address", "Any address. The call fails with error -11 if it has no label.")])
        .returns(&[record(LABEL)])
        .examples(&[r#"["<address>"]"#]),
    page("confirmlabel")
        .details(&[
            "Check the address by another route first. Under the policy's distinct_approver, the user who wrote \
                    the label cannot confirm it.",
        ])
        .params(&[
            param("address", "A labelled address."),
            param(
                "label",
                "The label that you have checked. The call fails with error -11 if the address has another.",
            ),
        ])
        .returns(&[record(LABEL)])
        .examples(&[r#"["<address>","Supplier"]"#]),
    page("setreceiverequest")
        .details(&["An address has at most one request. All members share it."])
        .params(&[
            OWN_ADDRESS,
            param("amount", "The amount asked for, in BTC.").default("any amount"),
            param("message", "What the payment is for.").default("\"\""),
        ])
        .examples(&[r#"["<address>",0.5,"invoice 7"]"#]),
    page("removereceiverequest").params(&[OWN_ADDRESS]).examples(&[r#"["<address>"]"#]),
    page("listreceiverequests").returns(&[array(&[record(&[
        string("address", "The address to be paid."),
        string("label", "Its label."),
        amount("amount", "The amount asked for, in BTC.").optional(),
        string("message", "What the payment is for."),
        number("time", "When the request was made (Unix time). The oldest is listed first."),
    ])])]),
];
