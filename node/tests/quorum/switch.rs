//! The switch of epochs with every message of it in the hands of the test: the proposal and its answers, signatures of
//! the certificate, the word that a share is stored, questions for keys. Shares are refreshed, dealt to another member in
//! the place of one, or repaired. Any subset of the messages is lost, withheld until things heal, late (so that others
//! overtake it), comes twice, after the next one, or with one of an earlier ceremony; or a member lies about how far it is.
//!
//! Meanwhile the majority signs. Once messages flow again all are in one epoch within one timeout, in the new one if
//! anyone was, any two of three sign, and nobody is accused. `KEYLESS_SWITCHES=200` for many cases, as many of each kind
//! (`contrib/long switches`), `KEYLESS_SWITCHES_OF=MadeUpKeys` for those of one kind; a few here. In each kind messages
//! and changes of shares take turns. A case counts only if a message had its fault.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bitcoin::{Amount, ScriptBuf, Txid};
use keyless_node::quorum::blame::accusations;
use keyless_node::quorum::wire::{self, Frame, Message, Topic};
use keyless_node::quorum::{Holding, Policy};
use keyless_p2p::cosigners::{PeerId, public_key_of};
use keyless_rpc::wallet::backend::Wallets;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use tokio::task::JoinHandle;
use tss_wallet::{Epoch, MemberId, PublicKeys, SessionId, WalletId};

use crate::chain::FakeChain;
use crate::node::{Cluster, fund, send};
use crate::restore::lose;
use crate::tampering::{Case, Caught, Change, How, Past, Said, bend, record};
use crate::turnover::{name, three_of_four};

const THRESHOLD: u16 = 2;
const SOME: Amount = Amount::from_sat(20_000);
/// A member waits 8 s and 3 s for each other one without progress, is looked after every 3 s, and asks for a second.
/// The rest is the CPU of other tests.
pub const TIMEOUT: Duration = Duration::from_secs(8 + 2 * 3 + 3 + 1 + 12);
/// Members compare their epochs so often: whoever took no part in the last change hears of it then.
const COMPARED: Duration = Duration::from_secs(30);
/// Whoever has given up a ceremony asks the others within this time.
const ASKED: Duration = Duration::from_secs(8);
const STAYS: Duration = Duration::from_millis(800);
/// Draws for one case. The ceremony may be over before the message that is to have the fault.
const MOST_DRAWS: usize = 20;

/// Reads a frame as its receiver would.
pub fn read(from: &PeerId, to: &PeerId, bytes: &[u8]) -> Option<(SessionId, Message)> {
    opened(from, to, bytes).map(|(topic, message)| (topic.session, message))
}

/// The same, with all that the message is about.
pub fn opened(from: &PeerId, to: &PeerId, bytes: &[u8]) -> Option<(Topic, Message)> {
    let member = |peer: &PeerId| public_key_of(peer).map(MemberId);
    let frame = Frame::parse(bytes.to_vec()).ok()?;
    let (from, me) = (member(from)?, member(to)?);
    if frame.opens {
        return wire::open_first(&frame, me, from).ok();
    }
    // Magic, wallet, epoch: the head of an envelope.
    let wallet = frame.envelope.get(4..36)?.try_into().ok()?;
    let epoch = u32::from_be_bytes(frame.envelope.get(36..40)?.try_into().ok()?);
    let topic = Topic { wallet: WalletId(wallet), epoch: Epoch(epoch), session: frame.session };
    wire::open(&frame.envelope, me, from, &topic).ok().map(|message| (topic, message))
}

pub async fn epochs(cluster: &Cluster) -> Vec<u64> {
    let mut epochs = Vec::new();
    for node in &cluster.nodes {
        epochs.push(node.wallet("w").quorum().await.unwrap().unwrap().epoch);
    }
    epochs
}

fn holdings(cluster: &Cluster) -> impl Iterator<Item = Option<Arc<Holding>>> {
    cluster.nodes.iter().map(|node| node.manager.core().unwrap().holding_named("w"))
}

/// The keys of the latest epoch that anyone is in.
pub fn latest(cluster: &Cluster) -> Arc<PublicKeys> {
    let keys = holdings(cluster).flatten().map(|holding| Arc::clone(holding.public()));
    keys.max_by_key(|keys| keys.epoch).unwrap()
}

/// Of each node, where it has a share.
fn epochs_held(cluster: &Cluster) -> Vec<Option<Epoch>> {
    holdings(cluster).map(|holding| holding.map(|holding| holding.epoch())).collect()
}

/// Who is in the quorum, once each of them has a share of the latest epoch and nobody else has one. Before that, how long
/// it may take.
fn members(cluster: &Cluster) -> Result<Vec<usize>, Duration> {
    let (latest, mut members, mut took_no_part) = (latest(cluster), Vec::new(), false);
    for (index, node) in cluster.nodes.iter().enumerate() {
        let holding = node.manager.core().unwrap().holding_named("w");
        match latest.roster.index_of(&MemberId(node.options.identity.public_key())) {
            Some(party) if !latest.absent.contains(&party) => {
                let has_share = holding.is_some_and(|holding| holding.public().statement() == latest.statement());
                if !has_share || node.manager.get("w").is_none() {
                    return Err(TIMEOUT);
                }
                members.push(index);
            }
            Some(_) => took_no_part = true,
            None => took_no_part |= holding.is_some_and(|holding| !holding.is_out()),
        }
    }
    if took_no_part { Err(TIMEOUT + COMPARED) } else { Ok(members) }
}

async fn quorum(cluster: &Cluster, case: &impl Debug) -> Vec<usize> {
    let mut now = None;
    wait_for(case, "there is a quorum", TIMEOUT, async || {
        now = members(cluster).ok();
        now.is_some()
    })
    .await;
    now.unwrap()
}

struct Outcome {
    done: bool,
    /// For how long members were in different epochs after messages flowed again.
    apart: Duration,
    caught: usize,
    lies: usize,
}

/// Asks for the change, and says whether it was made.
fn begin(cluster: &Cluster, case: &Case) -> JoinHandle<bool> {
    let wallet = || cluster.nodes[case.coordinator].wallet("w");
    match case.change {
        Change::Refresh => {
            let wallet = wallet();
            tokio::spawn(async move { wallet.refresh_shares().await.is_ok() })
        }
        Change::Reshare { leaves, joins } => {
            let next = case.members.iter().copied().filter(|member| *member != leaves).chain([joins]);
            let (wallet, next) = (wallet(), next.map(|member| name(cluster, member)).collect::<Vec<String>>());
            tokio::spawn(async move { wallet.reshare(THRESHOLD, &next).await.is_ok() })
        }
        Change::Repair(lost) => {
            let manager = Arc::clone(&cluster.nodes[lost].manager);
            tokio::spawn(async move { manager.repair_share("w", None).await.is_ok() })
        }
    }
}

/// What was said about the end of a refresh that nothing went wrong with.
async fn earlier(cluster: &Cluster, case: &Case) -> Vec<Past> {
    let past = record(cluster);
    let wallet = cluster.nodes[case.coordinator].wallet("w");
    wait_for(case, "the one before", TIMEOUT, async || wallet.refresh_shares().await.is_ok()).await;
    come_together(cluster, case).await;
    cluster.hub.clear_rule();
    std::mem::take(&mut past.lock().unwrap())
}

/// Operators end what is left of the ceremony. Whoever has signed for an epoch then asks what became of it: that is lost
/// or late, or a lie is the answer.
async fn end_and_ask(cluster: &Cluster, caught: &Mutex<Caught>) {
    for node in &cluster.nodes {
        let core = node.manager.core().unwrap();
        core.sessions().iter().filter(|row| row.kind.is_ceremony()).for_each(|row| {
            core.abort_session(&row.id);
        });
    }
    let deadline = Instant::now() + ASKED;
    while !caught.lock().unwrap().has_fault() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

/// Pays from the latest epoch that two members share: one after the other comes to the next one. The error says why not.
async fn majority_pays(cluster: &Cluster, case: &Case) -> Result<Txid, String> {
    let now = epochs_held(cluster);
    let is_shared = |epoch: &Epoch| now.iter().flatten().filter(|other| *other == epoch).count() >= 2;
    let most = now.iter().flatten().filter(|epoch| is_shared(epoch)).max().ok_or("all in other epochs")?;
    let payer = case.members.iter().find(|member| now[**member] == Some(*most));
    match payer.and_then(|payer| cluster.nodes[*payer].manager.get("w")) {
        Some(wallet) => send(&wallet, SOME).await.map_err(|error| format!("{payer:?} in epoch {most}: {error}")),
        None => Err("the wallet is not open".to_owned()),
    }
}

async fn play(cluster: &mut Cluster, case: &Case, random: &mut StdRng) -> Outcome {
    let past = if case.how == How::Replayed { earlier(cluster, case).await } else { Vec::new() };
    let before = latest(cluster);
    if let Change::Repair(lost) = case.change {
        let node = lose(cluster.nodes.remove(lost), &cluster.chain, &cluster.hub).await;
        cluster.nodes.insert(lost, node);
    }
    let cluster = &*cluster;
    let caught = bend(cluster, case, past, random);
    let mut task = begin(cluster, case);
    // Until some of it has been caught for a while, or the change is made.
    let patience = Duration::from_millis(random.gen_range(300..4_000));
    let mut done = None;
    while done.is_none() && caught.lock().unwrap().first.is_none_or(|first| first.elapsed() < patience) {
        done = tokio::time::timeout(Duration::from_millis(50), &mut task).await.ok().map(|done| done.unwrap());
    }
    if case.starved.is_some() {
        end_and_ask(cluster, &caught).await;
    }
    // Whoever is in the epoch of most members can pay, whatever is withheld. Without the third, two may be parted.
    if !matches!(case.change, Change::Repair(_)) {
        within_20_s(case, async || majority_pays(cluster, case).await).await;
    }
    let reached = latest(cluster).epoch;
    cluster.hub.clear_rule();
    cluster.hub.release();
    let mut apart = Duration::ZERO;
    if !matches!(case.change, Change::Repair(_)) {
        apart = come_together(cluster, case).await;
    }
    let done = match done {
        Some(done) => done,
        None => task.await.unwrap(),
    };
    if let Change::Repair(lost) = case.change {
        let manager = &cluster.nodes[lost].manager;
        let is_back = || manager.core().unwrap().holding_named("w").is_some();
        wait_for(case, "its share is back, or can be repaired", TIMEOUT, async || {
            is_back() || manager.repair_share("w", None).await.is_ok()
        })
        .await;
    }
    let apart = apart.max(come_together(cluster, case).await);
    let after = latest(cluster);
    assert!(after.same_wallet(&before), "{case:?}: other keys");
    assert!(after.epoch >= reached, "{case:?}: back from epoch {reached} to {}", after.epoch);
    assert!(after.epoch > before.epoch || !done, "{case:?}: done, and still in epoch {}", before.epoch);
    two_of_three_sign(cluster, case, random).await;
    nobody_is_blamed(cluster, case);
    let caught = caught.lock().unwrap();
    Outcome { done, apart, caught: caught.count, lies: caught.lies }
}

/// What was lost is nobody's fault, and a lie of this kind is nothing that an envelope shows to others.
fn nobody_is_blamed(cluster: &Cluster, case: &Case) {
    for holding in holdings(cluster).flatten() {
        let blamed = accusations(&holding).unwrap();
        assert!(blamed.is_empty() && holding.bans().is_empty(), "{case:?}: {blamed:?}, {:?}", holding.bans());
    }
}

/// Until all members are in one epoch, each with a share of it, and stay there for a while: a ceremony may still be under
/// way. How long they were apart.
pub async fn come_together(cluster: &Cluster, case: &impl Debug) -> Duration {
    let (mut apart, mut together) = (Duration::ZERO, None);
    let mut since = Instant::now();
    loop {
        match members(cluster) {
            Ok(_) => {
                let began: Instant = *together.get_or_insert_with(Instant::now);
                if began.elapsed() > STAYS {
                    return apart;
                }
            }
            Err(patience) => {
                if together.take().is_some() {
                    since = Instant::now();
                }
                apart = apart.max(since.elapsed());
                assert!(apart < patience, "{case:?}: apart for {apart:?}: {:?}", epochs_held(cluster));
            }
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

async fn two_of_three_sign(cluster: &Cluster, case: &Case, random: &mut StdRng) {
    let members = quorum(cluster, case).await;
    let away = *members.choose(random).unwrap();
    let peer = cluster.nodes[away].options.identity.peer_id();
    cluster.hub.detach(&peer);
    for payer in members.into_iter().filter(|payer| *payer != away) {
        within_20_s(case, async || {
            let sent = send(&cluster.nodes[payer].wallet("w"), SOME).await;
            sent.map_err(|error| format!("{payer} without {away}: {error}"))
        })
        .await;
    }
    cluster.hub.attach(&peer);
    let online = async || {
        cluster.nodes.iter().all(|node| {
            node.manager.core().unwrap().is_member_online(&MemberId(cluster.nodes[away].options.identity.public_key()))
                || node.options.identity.peer_id() == peer
        })
    };
    wait_for(case, "the third is back", Duration::from_secs(5), online).await;
}

async fn within_20_s(case: &Case, mut pays: impl AsyncFnMut() -> Result<Txid, String>) {
    let deadline = Instant::now() + Duration::from_secs(20);
    let mut before = None;
    while let Err(error) = pays().await {
        assert!(Instant::now() < deadline, "{case:?}: {error}; before: {before:?}");
        before = Some(error);
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

pub async fn wait_for(case: &impl Debug, what: &str, patience: Duration, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + patience;
    while !holds().await {
        assert!(Instant::now() < deadline, "{case:?}: {what}");
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

/// Plays cases of these kinds and turns one after the other, with a quorum of its own and one more node. Gives the longest time
/// in different epochs.
async fn lane(cases: Vec<(How, usize)>, seed: u64) -> Duration {
    let mut longest = Duration::ZERO;
    if cases.is_empty() {
        return longest;
    }
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = three_of_four(FakeChain::new()).await;
    for node in &cluster.nodes {
        let core = node.manager.core().unwrap();
        core.set_policy(Policy { cosigners: node.options.cosigners.iter().copied().collect(), ..core.policy() });
    }
    fund(&cluster.chain, &cluster.nodes[0].wallet("w")).await;
    for (how, turn) in cases {
        for draw in 0.. {
            assert!(draw < MOST_DRAWS, "nothing comes of {how:?}");
            let members = quorum(&cluster, &how).await;
            let case = Case::draw(how, turn + draw, &cluster, &members, &mut random);
            let Outcome { done, apart, caught, lies } = play(&mut cluster, &case, &mut random).await;
            longest = longest.max(apart);
            cluster.chain.mine(&ScriptBuf::new_op_return([]));
            println!("{case:?}: {caught} messages caught, {lies} lies, done {done}, {apart:?} apart after");
            if (if how.is_lie() { lies } else { caught }) > 0 {
                break;
            }
        }
    }
    cluster.shutdown().await;
    longest
}

#[tokio::test(flavor = "multi_thread")]
async fn whatever_is_lost_at_the_switch_of_epochs_all_come_to_one_that_signs() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seed = number("KEYLESS_SWITCHES_SEED").unwrap_or_else(rand::random);
    println!("seed {seed}");
    let only = std::env::var("KEYLESS_SWITCHES_OF").ok();
    let mut kinds = How::ALL.to_vec();
    kinds.retain(|how| only.as_ref().is_none_or(|only| *only == format!("{how:?}")));
    assert!(!kinds.is_empty(), "{only:?} is none of {:?}", How::ALL);
    let mut random = StdRng::seed_from_u64(seed);
    kinds.shuffle(&mut random);
    let count = usize::try_from(number("KEYLESS_SWITCHES").unwrap_or(2)).unwrap();
    // A few cases are of any turn, many of all.
    let first: usize = random.gen_range(0..1_000);
    let mine = |lane: usize| {
        let cases = (0..count).map(|number| (kinds[number % kinds.len()], first + number / kinds.len()));
        cases.skip(lane).step_by(4).collect::<Vec<(How, usize)>>()
    };
    let (a, b, c, d) =
        tokio::join!(lane(mine(0), seed), lane(mine(1), seed ^ 1), lane(mine(2), seed ^ 2), lane(mine(3), seed ^ 3));
    println!("{count} cases; in different epochs at most {:?} after messages flowed again", a.max(b).max(c).max(d));
}

/// Member 0 alone sees the whole certificate, and is away from then on: its share of the new epoch has no partner. The two
/// others deal again, since two are more than it; when it is back, it learns of the later epoch and is dealt a share.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_switched_alone_and_went_away_comes_back_to_the_epoch_of_the_others() {
    let cluster = Cluster::with_wallet(3).await;
    fund(&cluster.chain, &cluster.nodes[0].wallet("w")).await;
    let case = Case {
        change: Change::Refresh,
        members: vec![0, 1, 2],
        coordinator: 0,
        how: How::Lost,
        said: &[Said::Certificate, Said::Stored, Said::AskKeys, Said::Keys],
        edges: vec![(0, 1), (0, 2)],
        liar: None,
        starved: None,
    };
    let random = &mut StdRng::seed_from_u64(0);
    bend(&cluster, &case, Vec::new(), random);
    let away = cluster.nodes[0].options.identity.peer_id();
    let coordinator = cluster.nodes[0].wallet("w");
    let task = tokio::spawn(async move { coordinator.refresh_shares().await.is_ok() });
    wait_for(&case, "one has switched", TIMEOUT, async || epochs(&cluster).await == [1, 0, 0]).await;
    cluster.hub.detach(&away);
    assert!(task.await.unwrap(), "it holds the whole certificate");
    cluster.hub.clear_rule();
    wait_for(&case, "two sign with the old shares", TIMEOUT, async || {
        send(&cluster.nodes[1].wallet("w"), SOME).await.is_ok()
    })
    .await;
    wait_for(&case, "two deal again", TIMEOUT, async || cluster.nodes[2].wallet("w").refresh_shares().await.is_ok())
        .await;
    wait_for(&case, "both are there", TIMEOUT, async || epochs(&cluster).await[1..] == [2, 2]).await;
    assert_eq!(epochs(&cluster).await[0], 1);
    cluster.hub.attach(&away);
    wait_for(&case, "all are in one epoch", TIMEOUT, async || {
        let now = epochs(&cluster).await;
        now[0] > 2 && now.iter().all(|epoch| *epoch == now[0])
    })
    .await;
    two_of_three_sign(&cluster, &case, random).await;
    cluster.shutdown().await;
}
