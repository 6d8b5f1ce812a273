//! Bitcoin Core's reject codes, which its mempool and other members report as text. No other module reads that text.

/// The code for a transaction with an unknown or spent input.
pub(crate) const MISSING_INPUTS: &str = "bad-txns-inputs-missingorspent";

/// Why a mempool has rejected a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectCode {
    /// It is confirmed, or in the mempool, possibly with another witness.
    AlreadyKnown,
    /// Its absolute lock time has not passed.
    NonFinal,
    /// A relative lock time has not passed.
    SequenceLocked,
    /// An input is unknown or spent.
    MissingInputs,
    /// It spends a coinbase output too early.
    ImmatureCoinbase,
    /// It pays less than a full mempool asks.
    BelowMempoolFee,
    /// It pays less than `-minrelaytxfee`.
    BelowRelayFee,
    /// Any code that needs no special treatment.
    Other,
}

impl RejectCode {
    /// Finds the code in a message, which may have details around it.
    pub fn of(message: &str) -> Self {
        // A negative fee is the operator's choice, by `prioritisetransaction`, and no matter of the floor.
        if message.contains("fee not met, -") {
            return Self::Other;
        }
        if message.contains("mempool min fee not met") {
            return Self::BelowMempoolFee;
        }
        if message.contains("min relay fee not met") {
            return Self::BelowRelayFee;
        }
        let mut words = message.split(|character: char| !character.is_ascii_alphanumeric() && character != '-');
        words.find_map(Self::named).unwrap_or(Self::Other)
    }

    fn named(word: &str) -> Option<Self> {
        Some(match word {
            "txn-already-known" | "txn-already-in-mempool" | "txn-same-nonwitness-data-in-mempool" => {
                Self::AlreadyKnown
            }
            "non-final" => Self::NonFinal,
            "non-BIP68-final" => Self::SequenceLocked,
            MISSING_INPUTS | "missing-inputs" => Self::MissingInputs,
            "bad-txns-premature-spend-of-coinbase" => Self::ImmatureCoinbase,
            _ => return None,
        })
    }

    pub(crate) const fn is_time_locked(self) -> bool {
        matches!(self, Self::NonFinal | Self::SequenceLocked)
    }

    pub(crate) const fn is_below_floor(self) -> bool {
        matches!(self, Self::BelowMempoolFee | Self::BelowRelayFee)
    }

    /// Whether the mempool may take the transaction once its chain has grown.
    pub const fn may_pass_later(self) -> bool {
        !matches!(self, Self::AlreadyKnown | Self::Other) && !self.is_below_floor()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_code_counts() {
        for (message, code) in [
            ("non-final", RejectCode::NonFinal),
            ("refused: non-BIP68-final", RejectCode::SequenceLocked),
            ("bad-txns-premature-spend-of-coinbase, tried to spend coinbase at depth 3", RejectCode::ImmatureCoinbase),
            (MISSING_INPUTS, RejectCode::MissingInputs),
            ("txn-already-in-mempool", RejectCode::AlreadyKnown),
            ("missing-ephemeral-spends", RejectCode::Other),
        ] {
            assert_eq!(RejectCode::of(message), code, "{message}");
        }
    }
}
