//! What a seed chooses: the quorum, its links and policies, the Byzantine members, and the steps of the run.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bitcoin::Amount;
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tss_wallet::wallet::keychain::AddressType;

use crate::links::Link;

/// The wallet starts with this many coins of [`COIN`].
const COINS: usize = 16;
pub const COIN: Amount = Amount::ONE_BTC;
/// Payments, caps and limits are multiples of this. A fee is far less.
pub const UNIT: Amount = Amount::from_sat(10_000_000);
/// The last four seeds of every twenty reshare. They cost the most CPU, so a set of seeds must be able to choose how many it has.
const RESHARE_PERIOD: u64 = 20;
const RESHARING_SEEDS: Range<u64> = 16..RESHARE_PERIOD;

/// A wallet's threshold and members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    pub threshold: usize,
    pub members: BTreeSet<usize>,
}

/// An honest member's signing policy.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    pub per_payment: Amount,
    pub total: Amount,
}

#[derive(Debug, Clone, Copy)]
pub struct Payment {
    /// Identifies the recipient, and the idempotency key if there is one.
    pub invoice: u32,
    pub amount: Amount,
    pub has_key: bool,
    /// The initial coin that the caller selects, which decides between taproot and ECDSA. Otherwise the wallet selects.
    pub coin: Option<u32>,
}

/// The frame right after which its sender crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashPoint {
    PartialSignature,
    LeaseGrant,
    /// Any frame, after this many others.
    Frame(u32),
}

/// Members are numbered from 0. Calls run in the background, so they overlap with the steps after them.
#[derive(Debug, Clone)]
pub enum Step {
    Pay {
        member: usize,
        payment: Payment,
    },
    NewAddresses {
        member: usize,
        kind: AddressType,
        count: u32,
    },
    Refresh {
        member: usize,
    },
    Repair {
        member: usize,
    },
    Reshare {
        member: usize,
        to: Quorum,
    },
    Mine,
    /// Cuts these members off from the others.
    Partition(BTreeSet<usize>),
    Heal,
    Crash {
        member: usize,
    },
    CrashAt(CrashPoint),
    /// Forgets the crash points that no frame has reached.
    CancelCrashes,
    Wait(Duration),
}

pub struct Plan {
    /// The first members, and in a run with reshares one more node that may join.
    pub nodes: usize,
    /// The wallet's first quorum, and then that of each reshare.
    pub quorums: Vec<Quorum>,
    /// An honest member of all those quorums.
    pub constant_member: usize,
    pub links: Vec<Link>,
    /// The probabilities that a frame is lost, and that it arrives twice.
    pub loss: f64,
    pub duplication: f64,
    pub byzantine: BTreeSet<usize>,
    /// `None` for a Byzantine member, which signs anything, and for a node that joins, which has the default policy.
    pub allowances: Vec<Option<Allowance>>,
    pub coins: Vec<AddressType>,
    pub steps: Vec<Step>,
    /// For the choices that are made during the run.
    pub rng: ChaCha8Rng,
}

impl Plan {
    pub fn of(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let has_reshares = RESHARING_SEEDS.contains(&(seed % RESHARE_PERIOD));
        let (members, threshold) = if rng.gen_bool(0.15) && !has_reshares { (5, 3) } else { (3, 2) };
        let nodes = members + usize::from(has_reshares);
        // A Byzantine member voids nearly every ceremony that it takes part in.
        let liars = if rng.gen_bool(if has_reshares { 0.3 } else { 0.6 }) { rng.gen_range(1..threshold) } else { 0 };
        let byzantine: BTreeSet<usize> = (0..members).choose_multiple(&mut rng, liars).into_iter().collect();
        let allowances = (0..nodes).map(|member| {
            let allowance = Allowance { per_payment: UNIT * 6, total: UNIT * rng.gen_range(8..30) + UNIT / 2 };
            (member < members && !byzantine.contains(&member)).then_some(allowance)
        });
        let allowances = allowances.collect();
        // ECDSA costs far more CPU than taproot, so most coins of most seeds are taproot.
        let ecdsa = *[0.1, 0.3, 0.3, 0.8].choose(&mut rng).unwrap();
        let coin = |_| if rng.gen_bool(ecdsa) { AddressType::Bech32 } else { AddressType::Bech32m };
        let coins = (0..COINS).map(coin).collect();
        let mut plan = Self {
            nodes,
            quorums: vec![Quorum { threshold, members: (0..members).collect() }],
            constant_member: (0..members).find(|member| !byzantine.contains(member)).unwrap(),
            links: (0..nodes).map(|_| link(&mut rng)).collect(),
            loss: *[0.0, 0.0, 0.01, 0.05].choose(&mut rng).unwrap(),
            duplication: *[0.0, 0.02, 0.1].choose(&mut rng).unwrap(),
            byzantine,
            allowances,
            coins,
            steps: Vec::new(),
            rng,
        };
        plan.choose_steps(has_reshares);
        plan
    }

    pub fn first_quorum(&self) -> &Quorum {
        &self.quorums[0]
    }

    pub fn last_quorum(&self) -> &Quorum {
        self.quorums.last().unwrap()
    }

    pub fn has_reshares(&self) -> bool {
        self.quorums.len() > 1
    }

    /// A member of any quorum so far: it may have left, or may not have joined after all.
    fn choose_member(&mut self) -> usize {
        let last = self.quorums.iter().flat_map(|quorum| &quorum.members).max().unwrap();
        self.rng.gen_range(0..=*last)
    }

    fn choose_steps(&mut self, has_reshares: bool) {
        let is_small = self.first_quorum().members.len() == 3;
        let rounds = if is_small { 16 } else { 10 };
        // A ceremony costs seconds of CPU, and four times as much for five members.
        let ceremony_round = (is_small && self.rng.gen_bool(0.2)).then(|| self.rng.gen_range(0..rounds));
        let reshares = has_reshares.then(|| self.rng.gen_range(1..=2));
        // Payments come before the first reshare and after the last.
        let reshare_rounds =
            reshares.map_or_else(Vec::new, |count| (2..rounds - 2).choose_multiple(&mut self.rng, count));
        let mut heal_round = rounds;
        for round in 0..rounds {
            if heal_round == round {
                self.steps.push(Step::Heal);
            }
            if ceremony_round == Some(round) {
                self.add_refresh_or_repair();
            }
            if reshare_rounds.contains(&round) {
                self.add_reshare();
            }
            match self.rng.gen_range(0..100) {
                0..35 => drop(self.add_payment()),
                35..50 => self.add_retry(),
                50..60 => self.add_addresses(),
                60..68 => {
                    self.steps.push(Step::CrashAt(CrashPoint::PartialSignature));
                    let payment = self.add_payment();
                    self.add_wait(4_000);
                    if payment.has_key {
                        self.add_call_of(payment);
                    }
                }
                68..73 => {
                    self.steps.push(Step::CrashAt(CrashPoint::LeaseGrant));
                    self.add_addresses();
                }
                73..77 => self.steps.push(Step::CrashAt(CrashPoint::Frame(self.rng.gen_range(0..30)))),
                77..80 => self.steps.push(Step::Crash { member: self.rng.gen_range(0..self.nodes) }),
                80..90 => {
                    self.add_partition();
                    heal_round = round + self.rng.gen_range(1..5);
                }
                _ => self.steps.push(Step::Mine),
            }
            let longest_ms = *[0, 100, 1_000, 3_000].choose(&mut self.rng).unwrap();
            self.add_wait(longest_ms);
        }
    }

    fn add_wait(&mut self, longest_ms: u64) {
        if longest_ms > 0 {
            self.steps.push(Step::Wait(Duration::from_millis(self.rng.gen_range(0..longest_ms))));
        }
    }

    fn add_payment(&mut self) -> Payment {
        let units = if self.rng.gen_bool(0.15) { self.rng.gen_range(7..10) } else { self.rng.gen_range(1..6) };
        let has_key = self.rng.gen_bool(0.6);
        let coin = (!has_key && self.rng.gen_bool(0.6)).then(|| self.rng.gen_range(0..COINS as u32));
        let payment = Payment { invoice: self.steps.len() as u32, amount: UNIT * units, has_key, coin };
        self.add_call_of(payment);
        payment
    }

    fn add_call_of(&mut self, payment: Payment) {
        let liar = self.byzantine.iter().copied().choose(&mut self.rng).filter(|_| self.rng.gen_bool(0.25));
        let member = liar.unwrap_or_else(|| self.choose_member());
        self.steps.push(Step::Pay { member, payment });
    }

    /// Repeats an earlier call that has an idempotency key, at any member.
    fn add_retry(&mut self) {
        let earlier = self.steps.iter().filter_map(|step| match step {
            Step::Pay { payment, .. } if payment.has_key => Some(*payment),
            _ => None,
        });
        match earlier.choose(&mut self.rng) {
            Some(payment) => self.add_call_of(payment),
            None => drop(self.add_payment()),
        }
    }

    /// Often more than a member has leased, so that it needs a new lease.
    fn add_addresses(&mut self) {
        let kind = *[AddressType::Bech32, AddressType::Bech32m].choose(&mut self.rng).unwrap();
        let (member, count) = (self.choose_member(), self.rng.gen_range(3..12));
        self.steps.push(Step::NewAddresses { member, kind, count });
    }

    fn add_partition(&mut self) {
        let size = self.rng.gen_range(1..=self.nodes / 2);
        self.steps.push(Step::Partition((0..self.nodes).choose_multiple(&mut self.rng, size).into_iter().collect()));
    }

    fn add_refresh_or_repair(&mut self) {
        let member = self.choose_member();
        let call = if self.rng.gen_bool(0.6) { Step::Refresh { member } } else { Step::Repair { member } };
        self.add_ceremony(call, None);
    }

    /// Any member asks, also one that is to leave. Sometimes one node is cut off, and learns of the change later.
    fn add_reshare(&mut self) {
        let member = self.quorums.last().unwrap().members.iter().copied().choose(&mut self.rng).unwrap();
        let to = self.next_quorums().choose(&mut self.rng).unwrap().clone();
        self.quorums.push(to.clone());
        let absent = (0..self.nodes).filter(|node| *node != member).choose(&mut self.rng);
        let absent = absent.filter(|_| self.rng.gen_bool(0.25));
        self.add_ceremony(Step::Reshare { member, to }, absent);
    }

    /// The quorums that a reshare may lead to. A removed member does not return.
    fn next_quorums(&self) -> Vec<Quorum> {
        let now = self.last_quorum();
        let was_member = |node: &usize| self.quorums.iter().any(|quorum| quorum.members.contains(node));
        let eligible: Vec<usize> =
            (0..self.nodes).filter(|node| now.members.contains(node) || !was_member(node)).collect();
        let mut quorums = Vec::new();
        for subset in 0..1_usize << eligible.len() {
            let chosen = eligible.iter().enumerate().filter(|(bit, _)| (subset >> bit) & 1 == 1);
            let members: BTreeSet<usize> = chosen.map(|(_, node)| *node).collect();
            // A pair ban outlasts the lies, so the honest members must be able to pay alone.
            let thresholds = (members.len() / 2 + 1).max(2)..=members.difference(&self.byzantine).count();
            quorums.extend(thresholds.map(|threshold| Quorum { threshold, members: members.clone() }));
        }
        quorums.retain(|quorum| quorum.members.contains(&self.constant_member));
        // Where no other quorum is left, the reshare deals new shares to the same one.
        if quorums.len() > 1 {
            quorums.retain(|quorum| quorum != now);
        }
        quorums
    }

    /// One crash voids a ceremony, so most run without new faults. The others meet whatever steps follow.
    fn add_ceremony(&mut self, call: Step, absent: Option<usize>) {
        // Otherwise most would be refused for a missing member before they begin.
        let links = absent.map_or(Step::Heal, |node| Step::Partition(BTreeSet::from([node])));
        self.steps.extend([links, Step::CancelCrashes, Step::Wait(Duration::from_secs(3)), call]);
        if self.rng.gen_bool(0.4) {
            self.steps.push(Step::CrashAt(CrashPoint::Frame(self.rng.gen_range(10..90))));
            self.add_wait(3_000);
        } else {
            self.add_payment();
            self.steps.push(Step::Wait(Duration::from_secs(8)));
        }
        self.steps.extend(absent.map(|_| Step::Heal));
    }
}

fn link(rng: &mut ChaCha8Rng) -> Link {
    let longest_ms = *[5, 30, 30, 100, 300].choose(rng).unwrap();
    let bytes_per_second = *[None, None, Some(10_000_000), Some(1_000_000), Some(200_000)].choose(rng).unwrap();
    Link { latency: Duration::from_millis(rng.gen_range(1..=longest_ms)), bytes_per_second }
}
