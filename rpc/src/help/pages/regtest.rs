//! The regtest faucet.

use super::*;

pub(super) const PAGES: &[Page] = &[page("faucet")
    .details(&[
        "The coins are block rewards at a script that anyone can spend, so no wallet is needed and none is charged. \
         The call returns when the payment has one confirmation.",
        "If the faucet has too few mature coins, it first mines 100 blocks or more, which also confirm the mempool. \
         Regtest's subsidy halves every 150 blocks, so a long chain limits the amount.",
    ])
    .params(&[param("address", "The regtest address to pay."), param("amount", "The amount in BTC.").default("1")])
    .returns(&[hex("", "The transaction ID.")])
    .examples(&[r#"["<address>"]"#, r#"["<address>",0.5]"#])];
