//! What a member decides about a request, what it writes down of that, and what it refuses once things have changed.

use std::sync::Arc;
use std::time::Duration;

use bitcoin::hashes::Hash;
use bitcoin::opcodes::all::OP_CHECKMULTISIG;
use bitcoin::script::{Builder, PushBytesBuf};
use bitcoin::{
    Address, Amount, Denomination, Network, OutPoint, Psbt, PublicKey, ScriptBuf, TxOut, WPubkeyHash, Witness,
};
use keyless_node::quorum::approvals::{Approval, Payment};
use keyless_node::quorum::check::{Checked, check};
use keyless_node::quorum::fence;
use keyless_node::quorum::holding::marks::MAX_HEARD;
use keyless_node::quorum::judge::{self, Allowed, Asking};
use keyless_node::quorum::refusal::Refusal;
use keyless_node::quorum::wire::{Blob, InputKey, OutputKey, Subject};
use keyless_node::quorum::{Core, Holding, QuorumError, peer_name};
use keyless_node::wallets::ChainView;
use keyless_rpc::wallet::backend::{PsbtOptions, SighashType, WalletHandle};
use tss_wallet::audit::Kind;
use tss_wallet::policy::{Action, Denial, Policy};
use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId, KeyId};

use crate::fence::forgotten;
use crate::frames::{spend, spend_all, spend_to};
use crate::guards::{funded, rule, strict};
use crate::node::{Cluster, until};

const ONE: Amount = Amount::ONE_BTC;
const KEY: KeyId = KeyId { chain: ChainId::new(AddressType::Bech32, Branch::External), index: 0 };
const CHANGE: KeyId = KeyId { chain: ChainId::new(AddressType::Bech32, Branch::Change), index: 0 };

/// One of three members, asked without a coordinator.
struct Member {
    cluster: Cluster,
    core: Arc<Core>,
    holding: Arc<Holding>,
    wallet: Arc<dyn WalletHandle>,
}

impl Member {
    async fn new() -> Self {
        let (cluster, mut wallets) = funded().await;
        let core = Arc::clone(cluster.nodes[0].manager.core().unwrap());
        let holding = core.holding_named("w").unwrap();
        Self { cluster, core, holding, wallet: wallets.remove(0) }
    }

    /// A new coin of [`KEY`].
    fn coin(&self) -> OutPoint {
        let script = self.holding.keys().derive(KEY).unwrap().script;
        OutPoint::new(self.cluster.chain.mine(&script)[0].compute_txid(), 0)
    }

    async fn follow(&self, policy: &Policy) {
        self.wallet.set_signing_policy(policy.clone()).await.unwrap();
    }

    fn subject(&self, subject: &Subject, name: Option<&str>) -> Checked {
        let marks = self.holding.marks();
        check(judge::own(&self.core, &self.holding, &marks), subject, name).unwrap()
    }

    /// A request to sign the first input.
    fn checked(&self, psbt: &Psbt, change: &[OutputKey], name: Option<&str>) -> Checked {
        let inputs = vec![InputKey { input: 0, key: KEY, sighash: 1 }];
        let (psbt, change) = (Blob(psbt.serialize()), change.to_vec());
        self.subject(&Subject::Transaction { psbt, inputs, change, first: 0, count: 1 }, name)
    }

    fn decide(&self, checked: &Checked) -> Result<Allowed, Refusal> {
        let (coordinator, agreed) = (self.core.me(), vec![self.holding.me()]);
        let asking = Asking { coordinator, session: None, agreed, approval_seconds: 60 };
        judge::decide(&self.core, &self.holding, &asking, checked)
    }

    /// Allows the same until that is not written down.
    fn left_out(&self, checked: &Checked) -> Allowed {
        let guard = self.holding.guard();
        let unwritten = (0..10_000).find_map(|_| {
            let before = guard.head();
            Some(self.decide(checked).unwrap()).filter(|_| guard.head() == before)
        });
        unwritten.expect("not each is in the log")
    }

    /// Outcome and detail of the latest entry of its log.
    fn logged(&self) -> (String, String) {
        let (_, _, entry) = self.holding.guard().entries(1, 0).unwrap().remove(0);
        (entry.outcome, entry.detail)
    }

    fn question(&self, checked: &Checked) -> Approval {
        let open = self.holding.guard().open_questions(self.core.chain().now());
        open.into_iter().find(|(request, _)| *request == checked.request).unwrap().1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_has_changed_since_a_yes_is_refused_before_a_share_leaves() {
    let member = Member::new().await;
    let Member { cluster, core, holding, wallet } = &member;
    let open = strict(vec![rule("all", None, Action::Sign)]);
    member.follow(&open).await;
    let coin = member.coin();
    let checked = member.checked(&spend(coin), &[], Some("rent"));
    let settled = holding.guard().settled_count();
    let allowed = member.decide(&checked).unwrap();
    assert_eq!(holding.guard().settled_count(), settled);
    judge::settle(holding).unwrap();
    assert_eq!(holding.guard().settled_count(), settled + 1);

    let release = |checked: &Checked| judge::release(core, holding, &allowed, checked);
    assert_eq!(release(&checked), Ok(()));
    // A block later, which is ten minutes.
    member.coin();
    assert_eq!(release(&checked), Ok(()));
    judge::failed(core, holding, &allowed, &QuorumError::Stopped);
    let times: Vec<u64> = holding.guard().entries(4, 0).unwrap().iter().map(|(_, _, entry)| entry.time).collect();
    assert!(times[2].min(times[3]) >= times[0] + 600, "{times:?}");
    let other = member.checked(&spend(member.coin()), &[], Some("rent"));
    assert_eq!(release(&other), Err(Refusal::OtherTransaction));
    // The coin is spent by now; whether that matters is the policy's affair.
    let mut rival = spend_to(coin, ONE).unsigned_tx;
    rival.input[0].witness.push([1_u8]);
    cluster.chain.submit(&rival, true).unwrap();
    assert_eq!(release(&checked), Err(Refusal::Mempool("txn-mempool-conflict".to_owned())));
    member.follow(&Policy { test_acceptance: false, ..open.clone() }).await;
    assert_eq!(release(&checked), Err(Refusal::Policy(Denial::Resign(coin.to_string()))));
    let trusting = Policy { test_acceptance: false, resign: true, ..open };
    member.follow(&trusting).await;
    assert_eq!(release(&checked), Ok(()));
    member.follow(&Policy { test_acceptance: false, ..strict(Vec::new()) }).await;
    assert_eq!(release(&checked), Err(Refusal::Policy(Denial::NoRule)));
    member.follow(&trusting).await;
    let me = peer_name(&core.me());
    wallet.suspend(&me, Some("a test")).await.unwrap();
    assert_eq!(release(&checked), Err(Refusal::Suspended(me.clone())));
    wallet.suspend(&me, None).await.unwrap();
    // Rolled back.
    fence::compare(core, holding, core.me(), Some(&forgotten(holding, core.identity())));
    assert_eq!(release(&checked), Err(Refusal::Fenced));
    assert_eq!(member.decide(&checked).unwrap_err(), Refusal::Fenced);
    member.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_signed_asked_and_refused_is_written_down_in_full() {
    let member = Member::new().await;
    let Member { cluster, core, holding, wallet } = &member;
    let all = |action| Policy {
        max_fee: None,
        max_fee_rate_sat_kvb: None,
        unknown_prevouts: true,
        test_acceptance: false,
        resign: true,
        messages: true,
        ..strict(vec![rule("all", None, action)])
    };
    member.follow(&all(Action::Sign)).await;
    let coin = member.coin();
    let script = spend(coin).unsigned_tx.output[0].script_pubkey.clone();
    let paying = |values: &[Amount]| {
        let mut tx = spend(coin).unsigned_tx;
        tx.output = values.iter().map(|value| TxOut { value: *value, script_pubkey: script.clone() }).collect();
        Psbt::from_unsigned_tx(tx).unwrap()
    };
    let shown = |value: Amount| value.display_in(Denomination::Bitcoin).to_string();
    let to = Address::from_script(&script, Network::Regtest).unwrap();
    let two = member.checked(&paying(&[ONE, ONE * 2]), &[], None);
    member.decide(&two).unwrap();
    let paid = format!("pays {} to {to}, {} to {to}; fee {}", shown(ONE), shown(ONE * 2), shown(ONE * 47));
    assert_eq!(member.logged(), ("sign".to_owned(), format!("{paid}; rule \"all\"")));
    for count in [20, 21] {
        member.decide(&member.checked(&paying(&vec![ONE; count]), &[], None)).unwrap();
        let (_, detail) = member.logged();
        assert_eq!((detail.contains(" more"), detail.contains(" and 1 more;")), (count == 21, count == 21), "{detail}");
    }

    // What is paid says little of a signature that leaves it open.
    member.follow(&Policy { any_sighash: true, ..all(Action::Sign) }).await;
    let (psbt, inputs) =
        (Blob(paying(&[ONE, ONE * 2]).serialize()), vec![InputKey { input: 0, key: KEY, sighash: 0x82 }]);
    member
        .decide(&member.subject(&Subject::Transaction { psbt, inputs, change: Vec::new(), first: 0, count: 1 }, None))
        .unwrap();
    let open = format!("by sighash type 0x82 others can pay {} to anyone", shown(ONE * 50));
    assert_eq!(member.logged().1, format!("{paid}; {open}; rule \"all\""));

    // A parent that is on its way is waited for; a coin that it spends is refused.
    member.follow(&Policy { test_acceptance: true, ..all(Action::Sign) }).await;
    let mut parent = spend_to(coin, ONE).unsigned_tx;
    parent.output[0].script_pubkey = holding.keys().derive(KEY).unwrap().script;
    parent.input[0].witness.push([1_u8]);
    let mut child = spend_to(OutPoint::new(parent.compute_txid(), 0), ONE / 2);
    child.inputs[0].witness_utxo = Some(parent.output[0].clone());
    let child = member.checked(&child, &[], None);
    let chain = Arc::clone(&cluster.chain);
    let sent = tokio::task::spawn_blocking(move || {
        std::thread::sleep(Duration::from_millis(100));
        chain.submit(&parent, true)
    });
    member.decide(&child).unwrap();
    sent.await.unwrap().unwrap();
    let refused = Refusal::Mempool("txn-mempool-conflict".to_owned());
    assert_eq!(member.decide(&two).unwrap_err(), refused);
    assert_eq!(member.logged(), ("refuse".to_owned(), format!("{paid}; {refused}")));
    judge::try_finished(core, holding, core.me(), &paying(&[ONE]).unsigned_tx);
    let (_, detail) = member.logged();
    assert!(detail.ends_with("refused by the mempool: txn-mempool-conflict"), "{detail}");

    // A block was faster.
    let (mined, head) = (cluster.chain.mine(&script).remove(0), holding.guard().head());
    judge::try_finished(core, holding, core.me(), &mined);
    assert_eq!(holding.guard().head(), head);

    // The operator is shown all of it.
    member.follow(&all(Action::Ask)).await;
    let mut tx = spend_to(member.coin(), ONE).unsigned_tx;
    tx.output.push(TxOut { value: ONE * 2, script_pubkey: holding.keys().derive(CHANGE).unwrap().script });
    let psbt = Psbt::from_unsigned_tx(tx.clone()).unwrap();
    let asked = member.checked(&psbt, &[OutputKey { output: 1, key: CHANGE }], None);
    assert_eq!(member.decide(&asked).unwrap_err(), Refusal::NeedsApproval);
    let question = member.question(&asked);
    let expected = Approval {
        txid: Some(tx.compute_txid()),
        transaction: bitcoin::consensus::serialize(&tx),
        payments: vec![Payment { script: tx.output[0].script_pubkey.to_bytes(), sat: ONE.to_sat() }],
        change_sat: (ONE * 2).to_sat(),
        fee_sat: Some((ONE * 47).to_sat()),
        agreed: vec![core.me()],
        ..Approval::new(core.me(), "all", question.asked, 60)
    };
    assert_eq!(question, expected);
    let legacy = KeyId { chain: ChainId::new(AddressType::Legacy, Branch::External), index: 0 };
    let text = member.subject(&Subject::Message { text: "hello".to_owned(), key: legacy }, None);
    assert_eq!(member.decide(&text).unwrap_err(), Refusal::NeedsApproval);
    let question = member.question(&text);
    let script = holding.keys().derive(legacy).unwrap().script;
    assert_eq!((question.text.as_str(), question.signer.as_deref()), ("hello", Some(script.as_bytes())));
    let signer = Address::from_script(&script, Network::Regtest).unwrap();
    let detail = format!("a message of 5 bytes by {signer}: \"hello\"; rule \"all\"");
    assert_eq!(member.logged(), ("ask".to_owned(), detail));
    let long = Subject::Message { text: "é\n".repeat(30_000), key: legacy };
    assert_eq!(member.decide(&member.subject(&long, None)).unwrap_err(), Refusal::NeedsApproval);
    let (_, detail) = member.logged();
    assert!(detail.starts_with(&format!("a message of 90000 bytes by {signer}: \"é\\né\\n")), "{detail}");
    assert!(detail.len() < 2_000 && detail.ends_with("\"; rule \"all\"") && !detail.contains('\n'), "{detail}");

    let before = core.chain().now();
    let facts = judge::facts(core, core.me(), &text);
    let mut times = before..=core.chain().now();
    assert!(times.any(|now| facts.time_of_day == u32::try_from(now % 86_400).ok()), "{facts:?}");
    assert!(facts.tip_age_seconds.is_some());
    cluster.chain.set_downloading(true);
    assert_eq!(judge::facts(core, core.me(), &text).tip_age_seconds, None);
    cluster.chain.set_downloading(false);

    // A signature in a script is part of the transaction's id.
    member.follow(&all(Action::Sign)).await;
    let script = wallet.new_address("", AddressType::Legacy).await.unwrap().script_pubkey();
    let coin = OutPoint::new(cluster.chain.mine(&script)[0].compute_txid(), 0);
    let signed = wallet.sign_transaction(spend(coin).unsigned_tx, &[], SighashType(1)).await.unwrap();
    assert!(signed.complete);
    let (_, _, entry) = holding.guard().entries(1, 0).unwrap().remove(0);
    let txid = Some(signed.tx.compute_txid());
    assert_eq!((entry.kind, entry.outcome.as_str(), entry.txid), (Kind::Signed, "signed", txid));
    // Itself, and one of the others.
    let (signers, rest) = entry.detail.split_once("; ").unwrap();
    assert_eq!(rest, "its scripts fail");
    let signers: Vec<&str> = signers.strip_prefix("1 signatures by ").unwrap().split(", ").collect();
    let members: Vec<String> = holding.members().iter().map(peer_name).collect();
    assert!(signers.len() == 2 && signers.contains(&peer_name(&core.me()).as_str()), "{signers:?}");
    assert!(signers.iter().all(|signer| members.iter().any(|member| member == signer)), "{signers:?}");
    // Of taproot the others know what their coordinator says. This is the coordinator.
    let script = wallet.new_address("", AddressType::Bech32m).await.unwrap().script_pubkey();
    let coin = OutPoint::new(cluster.chain.mine(&script)[0].compute_txid(), 0);
    assert!(wallet.sign_transaction(spend(coin).unsigned_tx, &[], SighashType(0)).await.unwrap().complete);
    assert!(member.logged().1.ends_with("; its scripts fail") && !member.logged().1.contains("says"));
    member.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_waits_until_the_only_entry_about_it_is_on_the_disk() {
    let member = Member::new().await;
    let (guard, checked) = (member.holding.guard(), member.checked(&spend(member.coin()), &[], None));
    let waits_for_the_disk = |allowed: Allowed| {
        guard.settle().unwrap();
        // Whatever is settled from here on takes this with it.
        member.decide(&checked).unwrap();
        judge::release(&member.core, &member.holding, &allowed, &checked).unwrap();
        guard.settled_count() == guard.count()
    };
    assert!(!waits_for_the_disk(member.decide(&checked).unwrap()));
    assert!(waits_for_the_disk(member.left_out(&checked)));
    member.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_fills_the_log_by_having_one_payment_signed_again_and_again() {
    let member = Member::new().await;
    member.follow(&Policy { test_acceptance: false, ..strict(vec![rule("all", None, Action::Sign)]) }).await;
    let [signed, other] = [(); 2].map(|()| member.checked(&spend(member.coin()), &[], None));
    judge::release(&member.core, &member.holding, &member.decide(&signed).unwrap(), &signed).unwrap();
    let guard = member.holding.guard();
    let asking = Asking { coordinator: member.core.me(), session: None, agreed: Vec::new(), approval_seconds: 60 };
    let entries_to_the_end = |checked: &Checked, allowed: Allowed| {
        let before = guard.head().entries;
        judge::release(&member.core, &member.holding, &allowed, checked).unwrap();
        judge::signed(&member.core, &member.holding, &asking, &allowed, checked, &[]);
        guard.head().entries - before
    };
    assert_eq!(entries_to_the_end(&signed, member.decide(&signed).unwrap()), 2);
    let left_out = member.left_out(&signed);
    assert!(guard.head().entries > 2_000);
    assert_eq!(entries_to_the_end(&signed, left_out), 0);
    assert_eq!(entries_to_the_end(&other, member.decide(&other).unwrap()), 2, "what is new");
    let is_counted =
        || member.logged().1.ends_with(" signatures of what was signed already before it are not written down");
    until("a later entry counts them", || member.decide(&signed).is_ok() && is_counted()).await;
    member.cluster.shutdown().await;
}

/// Mempools want to see the script of a P2SH coin, whoever signs for it.
#[tokio::test(flavor = "multi_thread")]
async fn a_strict_policy_signs_in_scripts_shared_with_others_and_beside_what_they_have_signed() {
    let member = Member::new().await;
    let Member { cluster, holding, wallet, .. } = &member;
    member.follow(&strict(vec![rule("all", None, Action::Sign)])).await;
    let key = holding.keys().derive(KEY).unwrap();
    let public = PublicKey::new(key.public_key);
    let shared = Builder::new().push_int(1).push_key(&public).push_int(1).push_opcode(OP_CHECKMULTISIG).into_script();
    let theirs = ScriptBuf::new_p2wpkh(&WPubkeyHash::all_zeros());
    let redeem = [shared.clone(), shared.to_p2wsh(), theirs.clone()];
    let made = redeem.each_ref().map(|script| cluster.chain.mine(&script.to_p2sh()).remove(0));
    let coins = made.each_ref().map(|parent| OutPoint::new(parent.compute_txid(), 0));
    let fee = Amount::from_sat(10_000);
    let mut psbt = spend_all(&coins, ONE * 150 - fee);
    for ((input, script), parent) in psbt.inputs.iter_mut().zip(redeem).zip(made) {
        input.non_witness_utxo = Some(parent);
        input.redeem_script = Some(script);
        input.bip32_derivation.insert(key.public_key, (key.fingerprint, key.path.clone()));
    }
    psbt.inputs[1].witness_script = Some(shared);
    let (mut signed, witness) = (ScriptBuf::new(), Witness::from_slice(&[[1_u8; 64]]));
    signed.push_slice(PushBytesBuf::try_from(theirs.into_bytes()).unwrap());
    psbt.inputs[2].final_script_sig = Some(signed.clone());
    psbt.inputs[2].final_script_witness = Some(witness.clone());
    let options = PsbtOptions { sign: true, sighash: None, bip32_derivs: false, finalize: false };
    let processed = wallet.process_psbt(psbt, options).await.unwrap().psbt;
    assert_eq!([0, 1, 2].map(|input: usize| processed.inputs[input].partial_sigs.len()), [1, 1, 0]);

    let mut tx = spend_all(&[member.coin(), coins[2]], ONE * 100 - fee).unsigned_tx;
    (tx.input[1].script_sig, tx.input[1].witness) = (signed, witness);
    let processed = wallet.sign_transaction(tx, &[], SighashType(1)).await.unwrap().tx;
    assert_eq!(processed.input[0].witness.len(), 2);
    member.cluster.shutdown().await;
}

/// Money that goes where this member's wallet does not look would be out of its sight.
#[tokio::test(flavor = "multi_thread")]
async fn change_is_watched_before_a_share_leaves_and_none_leaves_without_room_for_that() {
    let member = Member::new().await;
    let Member { core, holding, .. } = &member;
    member.follow(&strict(vec![rule("all", None, Action::Sign)])).await;
    let end = |chain: ChainId| holding.marks().iter().find(|(of, _)| *of == chain).map_or(0, |(_, end)| *end);
    let ask = |index: u32| {
        let key = KeyId { index, ..CHANGE };
        let mut psbt = spend(member.coin());
        psbt.unsigned_tx.output[0].script_pubkey = holding.keys().derive(key).unwrap().script;
        member.checked(&psbt, &[OutputKey { output: 0, key }], None)
    };
    let release = |checked: &Checked| {
        let allowed = member.decide(checked).unwrap();
        judge::settle(holding).unwrap();
        judge::release(core, holding, &allowed, checked)
    };
    let beyond = end(CHANGE.chain) + 5;
    let checked = ask(beyond);
    assert_eq!(checked.reach, [(CHANGE.chain, beyond + 1)]);
    assert_eq!(release(&checked), Ok(()));
    assert_eq!(end(CHANGE.chain), beyond + 1);

    // The coordinator's word has filled all the room there is for it.
    let unused = ChainId::new(AddressType::Legacy, Branch::Change);
    holding.raise_marks(core.me(), &[(unused, end(unused) + MAX_HEARD)]).unwrap();
    let refusal = Err(Refusal::UnusedAddresses(MAX_HEARD));
    assert_eq!(release(&ask(beyond + 3)), refusal);
    assert_eq!(end(CHANGE.chain), beyond + 1);
    assert_eq!(release(&ask(beyond)), Ok(()));
    member.cluster.shutdown().await;
}
