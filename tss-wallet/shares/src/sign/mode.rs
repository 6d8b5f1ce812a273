//! The ECDSA protocols that members can run with each other.

/// How the DKLs23 library's signers get a low R for each ECDSA signature. All signers of a session must use the same mode:
/// each drops the messages of the other mode as [`SignError::OtherSession`](super::SignError::OtherSession).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LowR {
    /// Items with a high R start again with fresh nonces, which doubles the average cost. Protocol 13 members know only this.
    Restart,
    /// A high R is multiplied by a public factor. A session always takes three messages.
    Rerandomize,
}

/// The protocol that signs a session's ECDSA items. Signers in different modes drop each other's messages, and ban nobody.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum EcdsaMode {
    /// The DKLs23 library's protocol, for signers of earlier releases. Its parameters have no valid proof.
    Library(LowR),
    /// The protocol of `node/docs/design/ecdsa.md`, in three messages. Every share can run it.
    V2,
}
