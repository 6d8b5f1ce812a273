//! The sealed share.

use keyless_signer::error::state::StateError;
use keyless_signer::share::key::SealingKey;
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

#[test]
fn a_replaced_key_file_is_noticed_while_the_share_is_open() {
    let [member] = wallet();
    let secret = member.signer.secret();
    let from_file = SealingKey::load_or_create(secret.key_file()).unwrap();
    secret.sealing_key().unwrap().unwrap().reseal(member.signer.store(), &from_file).unwrap();
    let member = member.restarted();
    let secret = member.signer.secret();
    secret.check_key_file().unwrap();

    std::fs::remove_file(secret.key_file()).unwrap();
    SealingKey::load_or_create(secret.key_file()).unwrap();
    assert!(secret.check_key_file().is_err());
}
