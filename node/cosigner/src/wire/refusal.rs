//! The reasons for which a member refuses a request, as sent on the wire and as shown to operators.

use bitcoin::secp256k1::PublicKey;
use keyless_p2p::cosigners::peer_id_of;
use serde::{Deserialize, Serialize};
use tss_wallet::MemberId;
use tss_wallet::policy::Denial;
use tss_wallet::text::escape_controls;

fn names(members: &[MemberId]) -> String {
    members.iter().map(peer_name).collect::<Vec<_>>().join(", ")
}

/// A member's reason for refusing a request.
///
/// The sender chooses every string in it, so `Display` escapes their control characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("it is on another network")]
    OtherNetwork,
    #[error("it speaks protocol version {0}")]
    OtherVersion(u32),
    #[error("the coordinator is not one of its co-signers")]
    UnknownCoordinator,
    #[error("it is not among the members named")]
    OtherMembers,
    #[error("the name \"{}\" is not safe as a directory", escape_controls(.0))]
    UnsafeName(String),
    #[error("it already has a wallet \"{}\"", escape_controls(.0))]
    NameTaken(String),
    #[error("it holds no share of this wallet")]
    UnknownWallet,
    #[error("{} is not in the quorum of this wallet", escape_controls(.0))]
    NoMember(String),
    #[error("it is in epoch {0}")]
    OtherEpoch(u32),
    #[error("its share is locked")]
    Locked,
    #[error("it has too many sessions open")]
    Busy,
    #[error("it is not among the chosen signers")]
    NotASigner,
    #[error("it excludes member {0} after a failed check")]
    Excluded(u16),
    #[error("the request cannot be read: {}", escape_controls(.0))]
    Malformed(String),
    #[error("input {0} is not there")]
    NoSuchInput(u32),
    #[error("it does not know the output that input {0} spends")]
    UnknownPrevout(u32),
    #[error("the output that input {0} spends differs from its own chain")]
    OtherPrevout(u32),
    #[error("input {0} does not belong to the key named for it")]
    OtherScript(u32),
    #[error("input {0} has a sighash type that does not exist")]
    SighashType(u32),
    #[error("the request asks to sign nothing")]
    Nothing,
    #[error("the request was used before with another transaction")]
    OtherTransaction,
    #[error("the coin of input {0} is being spent by another co-signer")]
    CoinTaken(u32),
    #[error("its operator has suspended {}", escape_controls(.0))]
    Suspended(String),
    #[error("epoch {}, which it signed for, may be in force at {}: they must take part", .0, escape_controls(.1))]
    Unsettled(u32, String),
    #[error("output {0} is said to be change, and is not")]
    NotChange(u32),
    #[error("its mempool would not take the transaction: {}; set test_acceptance to false to skip this test", escape_controls(.0))]
    Mempool(String),
    #[error("{}", escape_controls(&.0.to_string()))]
    Policy(Denial),
    #[error("it was rolled back to an old state and has forgotten what it promised: repairshare deals it a new share")]
    RolledBack,
    #[error("its operator has not approved this yet")]
    NeedsApproval,
    #[error("its share was restored from a backup, and waits for others to confirm that it is of the present epoch")]
    Restored,
    #[error("it has used a nonce of this request before")]
    NonceUsed,
    #[error("it does not know a nonce of this request")]
    NonceUnknown,
    #[error("its disk failed: {}", escape_controls(.0))]
    Storage(String),
    #[error("the attempt failed there: {}", escape_controls(.0))]
    Failed(String),
    #[error("the coordinator gave up: {}", escape_controls(.0))]
    Aborted(String),
    #[error("another ceremony of this wallet is under way there")]
    UnderWay,
    #[error("too many requests of this coordinator wait for its operator")]
    TooManyApprovals,
    #[error("{} has no share to deal, and would get one without a repair", escape_controls(.0))]
    NotRepaired(String),
    #[error("more than {0} addresses would be leased that nobody has paid to")]
    UnusedAddresses(u32),
    #[error("the coordinator asks for more than {0} addresses a second")]
    AddressRate(u32),
    #[error("it has started anew, and too few others have told it yet how much it had signed")]
    NotCompared,
    #[error("another co-signer is paying under this name")]
    KeyHeld,
    #[error("it sees {} there and ready, and leaves out only whom its operator has suspended", names(.0))]
    NotAbsent(Vec<MemberId>),
    #[error(
        "{0} changes of these shares that the coordinator began never came to an end (suspendcosigner leaves out whom it was for)"
    )]
    TooManyAborted(usize),
    #[error("{0} wallets that the coordinator began were never finished there (deleteshare with force gives one up)")]
    Unfinished(usize),
    #[error(
        "its share is of an earlier epoch than the quorum has been in, and waits for its operator's word: \
         listpendingapprovals, then approvesigning"
    )]
    NeedsOperator,
    #[error("the others know its share from a later epoch alone, and cannot say what it has signed: run refreshshares")]
    NotComparable,
    #[error("its node has pruned blocks that this wallet would have to read")]
    Pruned,
    #[error("the key {0} was not imported into its share of this wallet")]
    NotImported(PublicKey),
    #[error("it takes part in key imports only if started with -allowkeyimport")]
    KeyImportDisabled,
    #[error("it cannot accept the imported keys: {}", escape_controls(.0))]
    InvalidImport(String),
    /// Since protocol 14: a helper has proposed a repair, and these members have asked their operators. With signed approvals
    /// also the answer of a signer whose policy requires the approvals of these members.
    #[error("it waits for the approval of {}", names(.0))]
    AwaitsApproval(Vec<MemberId>),
}

/// A member's peer id, by which operators identify it.
pub fn peer_name(member: &MemberId) -> String {
    peer_id_of(member.0).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes every variant that carries a string from its wire form, so a new variant is covered too.
    #[test]
    fn no_refusal_displays_a_control_character() {
        let text = "a\n\u{1b}\u{202e}z";
        let string = [&[text.len() as u8], text.as_bytes()].concat();
        let mut with_text = 0;
        for variant in 0..0x80 {
            // The string is the first field, or follows a number or the variant of a `Denial`.
            for before in std::iter::once(Vec::new()).chain((0..0x80).map(|byte| vec![byte])) {
                let bytes = [&[variant], &before[..], &string, &[1]].concat();
                let Ok(refusal) = postcard::from_bytes::<Refusal>(&bytes) else { continue };
                let shown = refusal.to_string();
                assert!(!shown.contains(['\n', '\u{1b}', '\u{202e}']), "{refusal:?}");
                with_text += usize::from(shown.contains(r"a\x0a\x1b\u{202e}z"));
            }
        }
        assert!(with_text >= 16, "{with_text}");
    }
}
