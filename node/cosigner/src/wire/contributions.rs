//! Each participant's random contribution to a session's id.
//!
//! Members sign the messages they send in a session. A coordinator could start two sessions under one id, so that an
//! honest member's signed messages from both look like equivocation. A fresh contribution from that member makes the
//! two sessions distinct.

use std::collections::BTreeMap;

use bitcoin::hashes::{Hash, HashEngine, sha256};
use tss_wallet::MemberId;

/// The random contributions of all participants.
pub type Contributions = BTreeMap<MemberId, [u8; 32]>;

/// Whether the contributions come from exactly the participants, and include this member's own unchanged.
pub fn are_complete(parts: &Contributions, participants: &[MemberId], me: &MemberId, mine: &[u8; 32]) -> bool {
    parts.len() == participants.len()
        && participants.iter().all(|member| parts.contains_key(member))
        && parts.get(me) == Some(mine)
}

/// Binds the agreed context to this one session by hashing it with all contributions.
pub fn bind(context: [u8; 32], parts: &Contributions) -> [u8; 32] {
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/ceremony/v1");
    engine.input(&context);
    for (member, part) in parts {
        engine.input(member.as_bytes());
        engine.input(part);
    }
    sha256::Hash::from_engine(engine).to_byte_array()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ceremony_without_ones_own_part_is_another_ones() {
        let members = [1, 2, 3].map(|id| MemberId([id; 32]));
        let parts: Contributions = members.into_iter().zip([[7; 32], [8; 32], [9; 32]]).collect();
        assert!(are_complete(&parts, &members, &members[1], &[8; 32]));
        assert!(!are_complete(&parts, &members, &members[1], &[7; 32]));
        assert!(!are_complete(&parts, &members[..2], &members[1], &[8; 32]));
        assert!(!are_complete(&parts, &[members[0], members[1], MemberId([4; 32])], &members[1], &[8; 32]));
        let mut other = parts.clone();
        other.insert(members[1], [6; 32]);
        assert_ne!(bind([1; 32], &parts), bind([1; 32], &other));
        assert_ne!(bind([1; 32], &parts), bind([2; 32], &parts));
    }
}
