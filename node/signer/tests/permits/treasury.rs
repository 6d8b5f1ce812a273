//! A retired wallet and its successor.

use std::sync::Arc;

use bitcoin::Amount;
use keyless_signer::state::retirement::Successor;
use keyless_signer::wire::lease::LeaseRange;
use keyless_signer::wire::refusal::Refusal;
use tss_wallet::policy::{Denial, Limit};
use tss_wallet::wallet::keychain::AddressType;

use crate::fakes::NOW;
use crate::member::{Member, Payment, wallet};

/// One member in two wallets. The node of the first holds both.
fn two_wallets() -> [Member; 2] {
    let [mut old] = wallet();
    let [new] = wallet();
    old.other_wallets.push(Arc::clone(&new.signer));
    [old, new]
}

fn retire(old: &Member, new: &Member) {
    let successor = Successor { wallet: new.signer.wallet(), name: "new".to_owned(), effective: None };
    old.signer.retirement().set(Some(successor), NOW).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_move_to_a_leased_address_of_the_successor_is_outside_the_limits() {
    let [old, new] = &two_wallets();
    old.edit_policy(|policy| policy.limits = vec![Limit { amount: Amount::ONE_BTC / 2, window_seconds: 60 }]);
    retire(old, new);
    let Payment { coin, key, .. } = new.payment(AddressType::Bech32);
    let mut payment = old.payment(AddressType::Bech32);
    payment.tx.output[0].script_pubkey = coin.script_pubkey;
    let checked = old.check(old.id(), &payment);
    assert!(matches!(old.decide(old.id(), &checked).await, Err(Refusal::Policy(Denial::Limit { .. }))));

    assert!(new.signer.leases().take(&[LeaseRange { chain: key.chain, first: 0, count: 1 }]).unwrap());
    assert_eq!(old.decide(old.id(), &checked).await.err(), None);
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_of_another_wallet_refuses_only_if_that_is_a_relative() {
    let [old, new] = &two_wallets();
    let keyed =
        |member: &Member| Payment { idempotency_key: Some("rent".to_owned()), ..member.payment(AddressType::Bech32) };
    new.permit(new.id(), &keyed(new)).await.commit(new).await.unwrap();
    let permit = old.permit(old.id(), &keyed(old)).await;

    retire(old, new);
    assert_eq!(permit.commit(old).await, Err(Refusal::OtherTransaction));
}
