//! The descriptors that a policy may register.

use keyless_signer::env::Chain;
use keyless_signer::policy::descriptors::{self, DescriptorError};
use tss_wallet::wallet::keychain::{AccountXpub, AddressType};

use crate::member::wallet;

#[test]
fn a_descriptor_needs_the_wallets_key_on_both_branches() {
    let [member] = wallet();
    let keys = member.signer.keys();
    let check = |key: &str| descriptors::check(member.chain.scripts().as_ref(), keys, &format!("wpkh({key}/*)"));
    let AccountXpub { fingerprint, path, xpub, .. } = keys.account(AddressType::Bech32).unwrap();

    check(&format!("[{fingerprint}/{path}]{xpub}/<0;1>")).unwrap();
    assert!(matches!(check(&format!("[{fingerprint}/{path}]{xpub}/0")), Err(DescriptorError::OtherBranch)));
    assert!(matches!(check("stranger/<0;1>"), Err(DescriptorError::NoOwnKey)));
}
