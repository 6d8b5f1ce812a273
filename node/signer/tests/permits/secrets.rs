//! The sealed share, and the nonces that are made from it.

use keyless_signer::error::state::StateError;
use tss_wallet::Family;
use tss_wallet::seal::SealError;

use crate::member::wallet;

#[test]
fn unsealing_an_import_does_not_open_the_share() {
    let [member] = wallet();
    let signer = &member.signer;
    let unseal = |sealed: &[u8]| signer.secret().unseal_import(&signer.wallet(), &member.id(), sealed);

    let import = signer.secret().seal_import(&signer.wallet(), &member.id(), b"a key").unwrap().unwrap();
    assert_eq!(*unseal(&import).unwrap().unwrap(), b"a key");

    let share = signer.db().get(Family::Share, b"active/share").unwrap().unwrap();
    assert!(matches!(unseal(&share), Err(StateError::Seal(SealError::Refused))));
}
