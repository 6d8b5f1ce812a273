//! The answers that a wallet keeps about inputs and conflicts follow every change of its ledger.

use bitcoin::{OutPoint, Transaction, Txid};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::keychain::AddressType;

use crate::support::{BTC, Scene, nowhere, transaction};

/// The debit in satoshis, and whether an input is foreign.
fn funding(wallet: &Wallet, tx: &Transaction) -> (u64, bool) {
    let funding = wallet.funding(wallet.ledger().get(&tx.compute_txid()).unwrap());
    assert_eq!(funding.debit, wallet.debit(tx));
    (funding.debit.to_sat(), funding.has_foreign_input)
}

fn conflicts(wallet: &Wallet, tx: &Transaction) -> Vec<Txid> {
    wallet.transaction(&tx.compute_txid()).unwrap().wallet_conflicts
}

#[test]
fn funding_follows_a_parent_that_arrives_late_and_is_removed() {
    let mut scene = Scene::new();
    let coin = scene.fund(AddressType::Bech32, &[BTC])[0];
    let script = scene.address(AddressType::Bech32);
    let parent = scene.foreign(&[(script, 2 * BTC)]);
    let payment = transaction(&[coin, OutPoint::new(parent.compute_txid(), 0)], &[(nowhere(2), BTC)]);
    scene.hear(&payment);
    assert_eq!(funding(&scene.wallet, &payment), (BTC, true));
    scene.hear(&parent);
    assert_eq!(funding(&scene.wallet, &parent), (0, true));
    // The second answer is the kept one.
    assert_eq!([(); 2].map(|()| funding(&scene.wallet, &payment)), [(3 * BTC, false); 2]);
    assert!(scene.wallet.remove_transaction(&parent.compute_txid()).unwrap());
    assert_eq!(funding(&scene.wallet, &payment), (BTC, true));
}

#[test]
fn both_spenders_of_a_coin_name_each_other_also_after_a_restart() {
    let mut scene = Scene::new();
    let coins = scene.fund(AddressType::Bech32, &[BTC, BTC]);
    let first = transaction(&coins, &[(nowhere(2), BTC)]);
    let second = transaction(&coins[1..], &[(nowhere(3), BTC / 2)]);
    scene.hear(&first);
    assert!(conflicts(&scene.wallet, &first).is_empty());
    scene.mine(vec![second.clone()]);
    for wallet in [&scene.wallet, &scene.reopened()] {
        assert_eq!(conflicts(wallet, &first), [second.compute_txid()]);
        assert_eq!(conflicts(wallet, &second), [first.compute_txid()]);
    }
}
