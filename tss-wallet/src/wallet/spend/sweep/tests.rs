#![allow(clippy::unwrap_used)]

use bitcoin::WPubkeyHash;
use bitcoin::hashes::Hash;

use super::*;
use crate::keys::AddressType;
use crate::wallet::spend::fees::input_weight;

/// At 1 sat/vB an input costs 68 sat, an output 31 and the rest of a small transaction 11. Dust is below 294 sat.
const PARAMS: SweepParams =
    SweepParams { version: 2, rate: FeeRate(1_000), max_fee: Amount::ONE_BTC, dust_rate: FeeRate(3_000) };
const TRUC: SweepParams = SweepParams { version: 3, ..PARAMS };

fn coin(number: u8, sat: u64, confirmations: i64) -> SweepCoin {
    let address_type = AddressType::Bech32;
    SweepCoin {
        outpoint: OutPoint::new(Txid::from_byte_array([number; 32]), 0),
        value: Amount::from_sat(sat),
        spending: Some(Spending { weight: input_weight(address_type), segwit: true, address_type }),
        confirmations,
    }
}

fn wallet(params: SweepParams, coins: &[SweepCoin], reach: Reach) -> Sweep {
    Sweep::of_wallet(params, coins.iter().copied(), reach, true, |_| false)
}

fn named(params: SweepParams, coins: &[SweepCoin], parent_version: i32) -> Result<Sweep, SweepError> {
    let input = |&coin: &SweepCoin| (NamedCoin::Unspent { coin, parent_version }, Sequence::MAX);
    Sweep::of_named(params, coins.iter().map(input))
}

/// The values of the outputs, in satoshi.
fn pay(sweep: Sweep, amounts: &[Option<u64>], ancestor_fee: u64) -> Result<Vec<u64>, SweepError> {
    let recipient = |(number, sat): (u8, &Option<u64>)| SweepRecipient {
        name: number.to_string(),
        script: ScriptBuf::new_p2wpkh(&WPubkeyHash::from_byte_array([number; 20])),
        amount: sat.map(Amount::from_sat),
    };
    let draft = sweep.draft((0..).zip(amounts).map(recipient).collect(), LockTime::ZERO)?;
    Ok(draft.divide(Amount::from_sat(ancestor_fee))?.output.iter().map(|output| output.value.to_sat()).collect())
}

#[test]
fn the_remainder_is_shared_equally_and_the_first_share_takes_the_odd_satoshi() {
    let sweep = || wallet(PARAMS, &[coin(1, 10_001, 1)], Reach::All);
    assert_eq!(pay(sweep(), &[None], 0), Ok(vec![9_891]));
    assert_eq!(pay(sweep(), &[None], 91), Ok(vec![9_800]));
    assert_eq!(pay(sweep(), &[Some(1_000), None, None], 0), Ok(vec![1_000, 4_415, 4_414]));
}

#[test]
fn each_shortfall_has_its_own_refusal() {
    let refusal =
        |sat, reach, amounts: &[Option<u64>]| pay(wallet(PARAMS, &[coin(1, sat, 1)], reach), amounts, 0).err();
    assert_eq!(refusal(5_000, Reach::All, &[Some(1_000)]), Some(SweepError::NoOpenRecipient));
    assert_eq!(refusal(110, Reach::All, &[None]), Some(SweepError::CoinsBelowFee));
    assert_eq!(refusal(110, Reach::Economic, &[None]), Some(SweepError::EconomicCoinsBelowFee));
    assert_eq!(refusal(403, Reach::All, &[None]), Some(SweepError::RemainderIsDust));
    assert_eq!(refusal(404, Reach::All, &[None]), None);
    assert_eq!(refusal(5_000, Reach::All, &[None, Some(5_001)]), Some(SweepError::AmountsExceedCoins));
    assert_eq!(refusal(5_000, Reach::All, &[None, Some(5_000)]), Some(SweepError::AmountsLeaveNoFee));
    let dust = SweepError::AmountIsDust { recipient: "1".to_owned() };
    assert_eq!(refusal(5_000, Reach::All, &[None, Some(293)]), Some(dust));
    assert_eq!(refusal(5_000, Reach::All, &[None, Some(u64::MAX), Some(1)]), Some(SweepError::Overflow));
}

#[test]
fn the_maximum_fee_counts_the_fee_of_ancestors() {
    let sweep =
        |sat| wallet(SweepParams { max_fee: Amount::from_sat(sat), ..PARAMS }, &[coin(1, 5_000, 0)], Reach::All);
    assert_eq!(pay(sweep(109), &[None], 0), Err(SweepError::MaxFeeExceeded));
    assert_eq!(pay(sweep(999), &[None], 890), Err(SweepError::MaxFeeExceeded));
    assert_eq!(pay(sweep(1_000), &[None], 890), Ok(vec![4_000]));
}

#[test]
fn an_economic_sweep_leaves_out_coins_that_cost_more_than_they_hold() {
    let coins = [coin(1, 67, 1), coin(2, 68, 1), SweepCoin { spending: None, ..coin(3, 1, 1) }];
    assert_eq!(wallet(PARAMS, &coins, Reach::All).outpoints().len(), 3);
    let economic = wallet(PARAMS, &coins, Reach::Economic);
    assert_eq!(economic.outpoints(), [coins[1].outpoint, coins[2].outpoint]);
    assert_eq!(pay(economic, &[None], 0), Err(SweepError::Unsolvable));
}

#[test]
fn a_named_coin_must_be_unspent_and_the_wallets_own() {
    let outpoint = coin(1, 0, 0).outpoint;
    let refusal = |named| Sweep::of_named(PARAMS, [(named, Sequence::MAX)]).err();
    assert_eq!(refusal(NamedCoin::Spent(outpoint)), Some(SweepError::InputSpent(outpoint)));
    assert_eq!(refusal(NamedCoin::Foreign(outpoint)), Some(SweepError::InputNotFound(outpoint)));
}

#[test]
fn version_3_does_not_mix_with_other_unconfirmed_versions() {
    let (confirmed, unconfirmed) = ([coin(1, 5_000, 1)], [coin(1, 5_000, 0)]);
    assert_eq!(named(PARAMS, &unconfirmed, 3).err(), Some(SweepError::MixedVersions { parent: 3, child: 2 }));
    assert_eq!(named(TRUC, &unconfirmed, 2).err(), Some(SweepError::MixedVersions { parent: 2, child: 3 }));
    assert!(named(TRUC, &unconfirmed, 3).is_ok() && named(PARAMS, &unconfirmed, 1).is_ok());
    assert!(named(TRUC, &confirmed, 2).is_ok());
}

#[test]
fn version_3_leaves_out_coins_with_an_unconfirmed_grandparent() {
    let coins = [coin(1, 5_000, 1), coin(2, 5_000, 0), coin(3, 5_000, 0)];
    let spent = |params| Sweep::of_wallet(params, coins, Reach::All, true, |txid| *txid != coins[1].outpoint.txid);
    assert_eq!(spent(TRUC).outpoints(), [coins[0].outpoint, coins[1].outpoint]);
    assert_eq!(spent(PARAMS).outpoints().len(), 3);
}

#[test]
fn the_weight_limit_depends_on_the_version_and_on_unconfirmed_coins() {
    let coins = |count, confirmations| vec![coin(1, 5_000, confirmations); count];
    for (params, confirmations, most) in [(PARAMS, 0, 1_475), (TRUC, 1, 146), (TRUC, 0, 14)] {
        let refusal = |count| pay(wallet(params, &coins(count, confirmations), Reach::All), &[None], 0).err();
        assert_eq!((refusal(most), refusal(most + 1)), (None, Some(SweepError::TooLarge)), "{most}");
    }
    assert!(pay(named(TRUC, &coins(15, 0), 3).unwrap(), &[None], 0).is_ok());
}

#[test]
fn a_final_or_relative_sequence_number_keeps_the_wallet_from_setting_a_lock_time() {
    let coin = coin(1, 5_000, 1);
    for signals_rbf in [false, true] {
        let sweep = Sweep::of_wallet(PARAMS, [coin], Reach::All, signals_rbf, |_| false);
        assert!(sweep.may_set_lock_time());
        assert_eq!(sweep.inputs[0].1.is_rbf(), signals_rbf);
    }
    for sequence in [Sequence::MAX, Sequence::from_height(5)] {
        let sweep = Sweep::of_named(PARAMS, [(NamedCoin::Unspent { coin, parent_version: 2 }, sequence)]);
        assert!(!sweep.unwrap().may_set_lock_time());
    }
}
