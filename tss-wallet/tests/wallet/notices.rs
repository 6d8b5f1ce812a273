//! A consumer's position passes only what is scanned and delivered.

use bdk_chain::BlockId;
use bitcoin::Txid;
use bitcoin::hashes::Hash;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::feed::RemovalReason;
use tss_wallet::wallet::gaps::Content;
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::wallet::notices::Consumer::{self, Command, Webhook};

use crate::support::{BTC, Scene};

fn recording() -> Scene {
    let mut scene = Scene::new();
    scene.wallet.record_notices(&[Command, Webhook]).unwrap();
    scene
}

/// Delivers everything. Returns the transactions with their heights.
fn drain(wallet: &mut Wallet, consumer: Consumer) -> Vec<(Txid, Option<u32>)> {
    let next = || {
        let notice = wallet.take_notice(consumer)?;
        wallet.finish_notices(&[notice]).unwrap();
        Some((notice.txid, notice.block.map(|(height, _)| height)))
    };
    std::iter::from_fn(next).collect()
}

fn reopened(scene: &Scene) -> Wallet {
    let mut wallet = scene.reopened();
    wallet.record_notices(&[Command, Webhook]).unwrap();
    wallet
}

#[test]
fn notices_outlast_a_crash_until_they_are_delivered_and_keep_their_order() {
    let mut scene = recording();
    let script = scene.address(AddressType::Bech32);
    let deposit = scene.foreign(&[(script, BTC)]);
    scene.hear(&deposit);
    scene.mine(vec![deposit.clone()]);
    scene.disconnect();
    let expected = [None, Some(1), None].map(|height| (deposit.compute_txid(), height));

    let running = scene.wallet.take_notice(Command).unwrap();
    assert!(!scene.wallet.has_notice(Command), "the transaction's next notice waits for this one");
    scene.wallet.return_notices(&[running]);
    assert_eq!(scene.wallet.take_notice(Command), Some(running));

    assert_eq!(drain(&mut reopened(&scene), Command), expected);
    assert_eq!(drain(&mut reopened(&scene), Command), []);
    assert_eq!(drain(&mut reopened(&scene), Webhook), expected);
}

#[test]
fn only_the_webhooks_hear_of_an_eviction_and_only_the_command_of_a_reindex() {
    let mut scene = recording();
    let coin = scene.fund(AddressType::Bech32, &[BTC])[0];
    let payment = scene.send(BTC / 2);
    for consumer in [Command, Webhook] {
        assert_eq!(drain(&mut scene.wallet, consumer), [(coin.txid, Some(1)), (payment.compute_txid(), None)]);
    }
    scene.wallet.mempool_removed(&payment, RemovalReason::Other, scene.now).unwrap();
    assert_eq!(drain(&mut scene.wallet, Webhook), [(payment.compute_txid(), None)]);
    assert_eq!(drain(&mut scene.wallet, Command), []);

    let genesis = BlockId { height: 0, hash: scene.blocks[0].block_hash() };
    scene.wallet.rewind(genesis, Some(0), |hash| *hash == genesis.hash).unwrap();
    scene.blocks.split_off(1).into_iter().for_each(|block| scene.connect(block));
    assert_eq!(drain(&mut scene.wallet, Command), [(coin.txid, Some(1))]);
    assert_eq!(drain(&mut scene.wallet, Webhook), []);
}

#[test]
fn a_cursor_stops_before_the_first_unscanned_block_above_it() {
    let mut scene = Scene::new();
    scene.mine_empty(3);
    let skip = |wallet: &mut Wallet, height: u32| {
        let id = BlockId { height, hash: Hash::hash(&height.to_be_bytes()) };
        wallet.scan_block(id, Content::Missing, 0, 0).unwrap();
    };
    assert_eq!(scene.wallet.cursor_limit(0, None), None);
    assert_eq!([0, 2].map(|cursor| scene.wallet.cursor_limit(cursor, Some(1))), [Some(1), Some(2)]);
    (4..=5).for_each(|height| skip(&mut scene.wallet, height));
    assert_eq!([0, 4, 5].map(|cursor| scene.wallet.cursor_limit(cursor, None)), [Some(3), Some(4), None]);

    scene.wallet.accept_gaps().unwrap();
    scene.wallet.commit_best_block(scene.wallet.tip().unwrap()).unwrap();
    let mut wallet = scene.reopened();
    assert_eq!(wallet.cursor_limit(0, None), None);
    skip(&mut wallet, 6);
    assert_eq!(wallet.cursor_limit(0, None), Some(5), "a later gap is not accepted");
    wallet.require_rescan(2).unwrap();
    assert_eq!([0, 3].map(|cursor| wallet.cursor_limit(cursor, None)), [Some(1), Some(3)]);
}
