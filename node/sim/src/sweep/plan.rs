//! What a seed chooses: the quorum, its links and policies, the Byzantine members, and the steps of the run.

use std::collections::BTreeSet;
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
    pub members: usize,
    pub threshold: usize,
    pub links: Vec<Link>,
    /// The probabilities that a frame is lost, and that it arrives twice.
    pub loss: f64,
    pub duplication: f64,
    pub byzantine: BTreeSet<usize>,
    /// `None` for a Byzantine member, which signs anything.
    pub allowances: Vec<Option<Allowance>>,
    pub coins: Vec<AddressType>,
    pub steps: Vec<Step>,
    /// For the choices that are made during the run.
    pub rng: ChaCha8Rng,
}

impl Plan {
    pub fn of(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (members, threshold) = if rng.gen_bool(0.15) { (5, 3) } else { (3, 2) };
        let liars = if rng.gen_bool(0.6) { rng.gen_range(1..threshold) } else { 0 };
        let byzantine: BTreeSet<usize> = (0..members).choose_multiple(&mut rng, liars).into_iter().collect();
        let allowances = (0..members).map(|member| {
            let allowance = Allowance { per_payment: UNIT * 6, total: UNIT * rng.gen_range(8..30) + UNIT / 2 };
            (!byzantine.contains(&member)).then_some(allowance)
        });
        let allowances = allowances.collect();
        // ECDSA costs far more CPU than taproot, so most coins of most seeds are taproot.
        let ecdsa = *[0.1, 0.3, 0.3, 0.8].choose(&mut rng).unwrap();
        let coin = |_| if rng.gen_bool(ecdsa) { AddressType::Bech32 } else { AddressType::Bech32m };
        let coins = (0..COINS).map(coin).collect();
        let mut plan = Self {
            members,
            threshold,
            links: (0..members).map(|_| link(&mut rng)).collect(),
            loss: *[0.0, 0.0, 0.01, 0.05].choose(&mut rng).unwrap(),
            duplication: *[0.0, 0.02, 0.1].choose(&mut rng).unwrap(),
            byzantine,
            allowances,
            coins,
            steps: Vec::new(),
            rng,
        };
        plan.choose_steps();
        plan
    }

    fn choose_steps(&mut self) {
        let rounds = if self.members == 3 { 16 } else { 10 };
        // A ceremony costs seconds of CPU, and four times as much for five members.
        let ceremony_round = (self.members == 3 && self.rng.gen_bool(0.2)).then(|| self.rng.gen_range(0..rounds));
        let mut heal_round = rounds;
        for round in 0..rounds {
            if heal_round == round {
                self.steps.push(Step::Heal);
            }
            if ceremony_round == Some(round) {
                self.add_ceremony();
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
                77..80 => self.steps.push(Step::Crash { member: self.rng.gen_range(0..self.members) }),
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
        let member = liar.unwrap_or_else(|| self.rng.gen_range(0..self.members));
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
        let (member, count) = (self.rng.gen_range(0..self.members), self.rng.gen_range(3..12));
        self.steps.push(Step::NewAddresses { member, kind, count });
    }

    fn add_partition(&mut self) {
        let size = self.rng.gen_range(1..=self.members / 2);
        self.steps.push(Step::Partition((0..self.members).choose_multiple(&mut self.rng, size).into_iter().collect()));
    }

    /// One crash voids a ceremony, so most run without new faults. The others meet whatever steps follow.
    fn add_ceremony(&mut self) {
        // Otherwise most would be refused for a missing member before they begin.
        self.steps.extend([Step::Heal, Step::CancelCrashes, Step::Wait(Duration::from_secs(3))]);
        let member = self.rng.gen_range(0..self.members);
        self.steps.push(if self.rng.gen_bool(0.6) { Step::Refresh { member } } else { Step::Repair { member } });
        if self.rng.gen_bool(0.4) {
            self.steps.push(Step::CrashAt(CrashPoint::Frame(self.rng.gen_range(10..90))));
            self.add_wait(3_000);
        } else {
            self.add_payment();
            self.steps.push(Step::Wait(Duration::from_secs(8)));
        }
    }
}

fn link(rng: &mut ChaCha8Rng) -> Link {
    let longest_ms = *[5, 30, 30, 100, 300].choose(rng).unwrap();
    let bytes_per_second = *[None, None, Some(10_000_000), Some(1_000_000), Some(200_000)].choose(rng).unwrap();
    Link { latency: Duration::from_millis(rng.gen_range(1..=longest_ms)), bytes_per_second }
}
