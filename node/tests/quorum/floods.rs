//! A member that sends too much, opens too much, or holds on to what it has opened: the others lose nothing by it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use bitcoin::psbt::raw::Key;
use bitcoin::{Amount, Network};
use keyless_node::quorum::fence::{self, Mark, Reached};
use keyless_node::quorum::rate::{BURST, PER_SECOND};
use keyless_node::quorum::refusal::Refusal;
use keyless_node::quorum::sessions::FRAMES_PER_MEMBER;
use keyless_node::quorum::signing::{self, Terms};
use keyless_node::quorum::wire::{self, Blob, Message, Topic};
use keyless_p2p::cosigners::memory::Fate;
use keyless_p2p::cosigners::{Carrier, peer_id_of};
use tss_wallet::Epoch;
use tss_wallet::wallet::keychain::AddressType;

use crate::chain::FakeChain;
use crate::fence::forgotten;
use crate::frames::{message, spend};
use crate::node::{send, until, wait_for};
use crate::one_round::{funded, sign, withhold};
use crate::pairs::{asked, asker, open, text};
use crate::refusals::{Asker, edit};

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_frames_ends_no_session() {
    let mut asker = asker().await;
    let (topic, first) = open(&asker, "a text");
    assert!(matches!(asker.raw.hear(&topic).await, Message::Protocol(_)));
    // Sealed before: they come faster than they are read.
    let nothing = Message::Stuck(Vec::new());
    let frame = wire::seal(&asker.raw.identity, &topic, 0, asker.victim, &nothing).unwrap();
    for _ in 0..12 * FRAMES_PER_MEMBER {
        let _ = asker.raw.carrier.send(&peer_id_of(asker.victim.0), frame.clone());
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    asker.raw.send(asker.victim, &topic, &Message::Protocol(vec![Blob(first)]));
    let answer = loop {
        match asker.raw.hear(&topic).await {
            Message::Stuck(_) => {}
            other => break other,
        }
    };
    assert!(matches!(answer, Message::Protocol(_)), "{answer:?}");
    asker.cluster.shutdown().await;
}

/// What the victim has answered in one session.
#[derive(Default)]
pub struct Answers {
    granted: AtomicU32,
    refused: AtomicU32,
}

impl Answers {
    /// Counts them from now on. Nobody hears them.
    pub fn count(asker: &Asker, topic: &Topic) -> Arc<Self> {
        let answers = Arc::new(Self::default());
        let (counted, victim, session) = (Arc::clone(&answers), peer_id_of(asker.victim.0), topic.session);
        asker.cluster.hub.set_rule(move |from, to, bytes| {
            // The first byte says that it belongs to the session that follows.
            if *from != victim || bytes.get(1..33) != Some(session.as_bytes().as_slice()) {
                return Fate::Deliver;
            }
            match message(from, to, bytes) {
                Some((_, Message::Refuse(Refusal::Busy))) => counted.refused.fetch_add(1, Ordering::Relaxed),
                _ => counted.granted.fetch_add(1, Ordering::Relaxed),
            };
            Fate::Drop
        });
        answers
    }

    fn granted(&self) -> u32 {
        self.granted.load(Ordering::Relaxed)
    }

    fn refused(&self) -> u32 {
        self.refused.load(Ordering::Relaxed)
    }

    /// All of them, once no more have come for a moment.
    pub async fn in_the_end(&self) -> u32 {
        let (mut before, mut now) = (u32::MAX, 0);
        while before != now {
            before = now;
            tokio::time::sleep(Duration::from_millis(500)).await;
            now = self.granted() + self.refused();
        }
        now
    }
}

/// Says the same so many times.
pub async fn repeat(asker: &Asker, topic: &Topic, message: &Message, times: u32) {
    let frame = wire::seal(&asker.raw.identity, topic, 0, asker.victim, message).unwrap();
    let (victim, mut sent) = (peer_id_of(asker.victim.0), 0);
    while sent < times {
        match asker.raw.carrier.send(&victim, frame.clone()) {
            Ok(()) => sent += 1,
            // They come faster than they are read.
            Err(_) => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
}

/// Many more than a member may make in the time that they take.
pub const REQUESTS: u32 = 4 * BURST;

#[tokio::test(flavor = "multi_thread")]
async fn requests_beyond_a_members_rate_are_not_granted_and_others_are_served() {
    let asker = Asker::new(AddressType::Bech32).await;
    let topic = asker.raw.topic();
    let answers = Answers::count(&asker, &topic);
    let started = Instant::now();
    repeat(&asker, &topic, &Message::Probe, REQUESTS).await;
    let honest = asker.cluster.nodes[1].wallet("w");
    honest.synced().await.unwrap();
    send(&honest, Amount::ONE_BTC).await.unwrap();
    answers.in_the_end().await;
    let granted = answers.granted();
    let took = started.elapsed();
    println!("{granted} of {REQUESTS} requests were granted within {took:?}, {} refused", answers.refused());
    let most = BURST + PER_SECOND * (took.as_secs() as u32 + 1);
    assert!((1..=most).contains(&granted), "{granted}, and at most {most} may be");
    drop(honest);
    asker.cluster.shutdown().await;
}

/// So many are looked at at a time.
const AT_ONCE: u32 = 500;
const TIMES: u32 = 2 * BURST / AT_ONCE;

#[tokio::test(flavor = "multi_thread")]
async fn news_uses_up_no_requests_and_each_request_too_many_is_answered() {
    let asker = Asker::new(AddressType::Bech32).await;
    let (core, topic) = (asker.core(), asker.raw.topic());
    let answers = Answers::count(&asker, &topic);
    let mark = Mark { reached: Reached { epoch: Epoch(0), count: 0, run: 0 }, signature: Blob(Vec::new()) };
    let mut asked = 0;
    for (news, requests) in [(AT_ONCE, 1), (0, AT_ONCE)] {
        for _ in 0..TIMES {
            repeat(&asker, &topic, &Message::Mark(mark.clone()), news).await;
            repeat(&asker, &topic, &Message::Probe, requests).await;
            asked += requests;
            let all = || answers.granted() + answers.refused() == asked && core.bytes_of(&asker.raw.me) == 0;
            until("each request is answered", all).await;
        }
    }
    let (granted, refused) = (answers.granted(), answers.refused());
    assert!(granted >= BURST && refused > 0, "{granted} granted, {refused} refused");
    drop(core);
    asker.cluster.shutdown().await;
}

/// Each has a member that was rolled back look whether others can deal instead.
const REPAIRS: usize = 100;

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_requests_for_a_repair_has_other_members_asked_now_and_then() {
    let mut asker = Asker::over(FakeChain::on(Network::Signet), AddressType::Bech32).await;
    let (core, holding) = (asker.core(), asker.holding());
    fence::compare(&core, &holding, asker.raw.me, Some(&forgotten(&holding, core.identity())));
    let topics: Vec<Topic> = (0..REPAIRS).map(|_| asker.raw.topic()).collect();
    let question = Message::AskRepair { name: "w".to_owned(), lost: None };
    topics.iter().for_each(|topic| asker.raw.send(asker.victim, topic, &question));
    let mut answers = Vec::new();
    wait_for("each is answered", async || {
        answers.extend(asker.raw.heard(&topics).await);
        answers.len() >= REPAIRS
    })
    .await;
    let refused = answers.iter().filter(|answer| matches!(answer, Message::Refuse(Refusal::Busy))).count();
    let looked = answers.len() - refused;
    assert!(looked > 0 && looked < refused, "{looked} looked into, {refused} refused");
    drop((core, holding));
    asker.cluster.shutdown().await;
}

/// Idle sessions of a liar, which would make a wait for a silent member longer by 15 ms each.
const IDLE: usize = 250;

#[tokio::test(flavor = "multi_thread")]
async fn idle_sessions_of_a_liar_lengthen_no_wait() {
    let mut asker = asker().await;
    for number in 0..IDLE {
        let (topic, _) = open(&asker, &number.to_string());
        assert!(matches!(asker.raw.hear(&topic).await, Message::Protocol(_)));
    }
    assert!(asker.core().sessions().len() >= IDLE);
    // The liar alone can be asked, says nothing, and then there is another one.
    let other = asker.cluster.nodes[1].options.identity.peer_id();
    asker.cluster.hub.detach(&other);
    let (core, holding, subject) = (asker.core(), asker.holding(), text(&asker, "a text"));
    let signature = tokio::task::spawn_blocking(move || signing::sign(&core, &holding, &subject, Terms::default()));
    asked(&mut asker).await;
    let started = Instant::now();
    asker.cluster.hub.attach(&other);
    signature.await.unwrap().unwrap();
    let took = started.elapsed();
    println!("beside {IDLE} idle sessions and a silent member: {took:?}");
    assert!(took < Duration::from_millis(3_000), "{took:?}");
    asker.cluster.shutdown().await;
}

/// Payments one after the other, which would make the next wait longer by 15 ms each.
const OVER: usize = 100;

#[tokio::test(flavor = "multi_thread")]
async fn sessions_that_are_over_lengthen_no_wait() {
    let (cluster, coins) = funded(1).await;
    let wallet = cluster.nodes[0].wallet("w");
    for _ in 0..OVER {
        sign(&wallet, spend(coins[0])).await.unwrap();
    }
    withhold(&cluster);
    let took = sign(&wallet, spend(coins[0])).await.unwrap();
    println!("after {OVER} payments and beside a silent member: {took:?}");
    assert!(took > Duration::from_millis(400) && took < Duration::from_millis(1_200), "{took:?}");
    drop(wallet);
    cluster.shutdown().await;
}

/// Padding of a request's PSBT, about as much as one of its fields holds; and how many such requests stay open.
const PADDING: usize = 3_900_000;
const PADDED: usize = 8;

/// A request with this padding.
pub fn padded(asker: &Asker) -> Message {
    let mut request = asker.request();
    request.patience_ms = 60_000;
    edit(&mut request, |psbt, _, _| {
        psbt.unknown.insert(Key { type_value: 0xf0, key: vec![1] }, vec![0; PADDING]);
    });
    Message::Sign(request)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_padded_request_is_not_held_once_it_was_checked() {
    let mut asker = Asker::new(AddressType::Bech32).await;
    let request = padded(&asker);
    for _ in 0..PADDED {
        let answer = asker.raw.ask(asker.victim, &request).await;
        assert!(matches!(answer, Message::Protocol(_) | Message::Refuse(Refusal::Busy)), "{answer:?}");
    }
    let (core, liar) = (asker.core(), asker.raw.me);
    assert_eq!(core.sessions().iter().filter(|row| row.coordinator == liar).count(), PADDED);
    let held = core.bytes_of(&liar);
    assert!(held > 0 && held < PADDING / 4, "{held} bytes for {PADDED} open sessions");
    drop(core);
    asker.cluster.shutdown().await;
}
