//! Which replacements of mempool transactions a member takes for fee bumps, tested without a quorum.

use bitcoin::{OutPoint, ScriptBuf, TxOut};
use keyless_cosigner::env::Chain;
use keyless_cosigner::wire::InputKey;
use keyless_signer::validate::policy_input::gather;
use tss_wallet::MemberId;
use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId, KeyId};

use crate::policy::request_validation::{FEE, Member, ONE, burn_output, key, spending};

const ALL: u8 = 1;
const NONE: u8 = 2;

fn coins<const N: usize>(member: &Member) -> [OutPoint; N] {
    [(); N].map(|()| member.coin(&member.script(key(AddressType::Bech32, 0))))
}

fn broadcast(member: &Member, coins: &[OutPoint], outputs: &[&TxOut]) {
    let mut tx = spending(coins, outputs.iter().copied().cloned().collect()).unsigned_tx;
    tx.input.iter_mut().for_each(|input| input.witness.push([1]));
    member.chain.submit(&tx, false).unwrap();
}

/// The coin that such a request would take from a payment in the mempool.
fn redirected(member: &Member, coins: &[OutPoint], outputs: &[&TxOut], sighash: u8) -> Option<OutPoint> {
    let psbt = spending(coins, outputs.iter().copied().cloned().collect());
    let key = key(AddressType::Bech32, 0);
    let inputs = Vec::from_iter((0..coins.len() as u32).map(|input| InputKey { input, key, sighash }));
    gather(&member.chain, MemberId([1; 32]), &member.check(&psbt, &inputs, &[]).unwrap()).redirected
}

#[test]
fn redirecting_a_coin_spent_in_the_mempool_is_detected() {
    let member = Member::new();
    let coins = coins::<3>(&member);
    let (paid, other) = (burn_output(ONE), TxOut { value: ONE, script_pubkey: ScriptBuf::new_op_return([1]) });
    broadcast(&member, &coins[1..], &[&paid, &burn_output(FEE)]);
    assert_eq!(redirected(&member, &coins, &[&burn_output(FEE), &paid], ALL), None, "a higher fee");
    for outputs in [&[&other][..], &[&paid], &[&paid, &other], &[&paid, &paid], &[&burn_output(ONE * 2)]] {
        assert_eq!(redirected(&member, &coins, outputs, ALL), Some(coins[1]), "{outputs:?}");
    }
    assert_eq!(
        redirected(&member, &coins, &[&paid, &burn_output(FEE)], NONE),
        Some(coins[1]),
        "whoever has these signatures chooses the outputs"
    );
}

#[test]
fn one_payment_does_not_stand_in_for_two_equal_ones() {
    let (member, paid) = (Member::new(), burn_output(ONE));
    let [first, second, twice, added] = coins(&member);
    broadcast(&member, &[first], &[&paid]);
    broadcast(&member, &[second], &[&paid]);
    assert_eq!(redirected(&member, &[first, second], &[&paid], ALL), Some(second));
    broadcast(&member, &[twice], &[&paid, &paid]);
    assert_eq!(redirected(&member, &[twice, added], &[&paid, &paid], ALL), None);
    assert_eq!(redirected(&member, &[twice, added], &[&paid], ALL), Some(twice));
}

#[test]
fn a_fee_bump_may_drop_only_a_leased_change_address() {
    for address_type in AddressType::ALL {
        let (mut member, paid) = (Member::new(), burn_output(ONE));
        let chain = ChainId::new(address_type, Branch::Change);
        member.marks.push((chain, 1));
        let (leased, unleased) = (KeyId { chain, index: 0 }, KeyId { chain, index: 1 });
        for (key, is_change) in [(leased, true), (unleased, false), (key(address_type, 0), false)] {
            let [coin] = coins(&member);
            broadcast(&member, &[coin], &[&paid, &TxOut { value: ONE, script_pubkey: member.script(key) }]);
            assert_eq!(redirected(&member, &[coin], &[&paid], ALL).is_none(), is_change, "{key:?}");
        }
    }
}
