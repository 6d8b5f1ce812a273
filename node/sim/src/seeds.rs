//! Runs a randomized scenario under many seeds, and keeps the trace of each.
//!
//! | Variable | Seeds |
//! | --- | --- |
//! | none | a fixed set, in which every kind of fault must occur |
//! | `KEYLESS_SEED=n` | that one, with its whole trace |
//! | `KEYLESS_SEEDS=count` | that many, from `KEYLESS_FIRST_SEED` or 0 |

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::ops::Range;
use std::sync::Arc;

use bitcoin::hashes::{Hash, sha256};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::runtime::{replay_hint, try_seed};

const TAIL_LINES: usize = 40;

/// The record of one run: its lines, counts of the events `E`, and the first failure.
pub struct Trace<E> {
    began: Option<Instant>,
    lines: Vec<String>,
    counts: BTreeMap<E, u32>,
    failure: Option<String>,
}

impl<E> Default for Trace<E> {
    fn default() -> Self {
        Self { began: None, lines: Vec::new(), counts: BTreeMap::new(), failure: None }
    }
}

impl<E: Ord + Send> Trace<E> {
    /// Runs a scenario under a seed. A panic becomes the trace's failure.
    pub fn record(seed: u64, scenario: impl AsyncFnOnce(Arc<Mutex<Self>>) + Send) -> Self {
        let trace = Arc::new(Mutex::new(Self::default()));
        let shared = Arc::clone(&trace);
        let result = try_seed(seed, async move || scenario(shared).await);
        let mut trace = std::mem::take(&mut *trace.lock());
        if let Err(panic) = result {
            let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            trace.fail(format!("panic: {}", text.unwrap_or_default()));
        }
        trace
    }

    /// Adds a line with the virtual time. The trace ends at its first failure.
    pub fn note(&mut self, line: impl Display) {
        if self.failure.is_none() {
            let at = self.began.get_or_insert_with(Instant::now).elapsed();
            self.lines.push(format!("{:4}.{:03} {line}", at.as_secs(), at.subsec_millis()));
        }
    }

    pub fn count(&mut self, event: E) {
        *self.counts.entry(event).or_default() += 1;
    }

    pub fn fail(&mut self, failure: String) {
        self.failure.get_or_insert(failure);
    }

    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    pub fn counts(&self) -> &BTreeMap<E, u32> {
        &self.counts
    }

    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    pub fn digest(&self) -> sha256::Hash {
        sha256::Hash::hash(self.lines.join("\n").as_bytes())
    }
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{variable} is not a number")))
}

/// Runs a seed. A failure is printed with the last `lines` of the trace and the command that replays it.
fn run<E: Ord + Send>(scenario: fn(u64) -> Trace<E>, seed: u64, lines: usize) -> Trace<E> {
    let began = std::time::Instant::now();
    let trace = scenario(seed);
    let all = trace.lines();
    if trace.failure().is_some() || lines == usize::MAX {
        println!("{}", all[all.len().saturating_sub(lines)..].join("\n"));
    }
    println!("seed {seed}: {} lines in {:.1?}, trace {}", all.len(), began.elapsed(), trace.digest());
    if let Some(failure) = trace.failure() {
        println!("seed {seed}: {failure}\n{}", replay_hint(seed));
    }
    trace
}

/// Runs the seeds of one parity, so that two tests share them. The default seeds must exercise every `expected` event.
/// While they have not, the `spares` follow.
pub fn run_half<E: Ord + Send + Copy + Debug>(
    parity: u64,
    defaults: &[u64],
    spares: Range<u64>,
    expected: &[E],
    scenario: fn(u64) -> Trace<E>,
) {
    if let Some(seed) = number("KEYLESS_SEED") {
        return assert_eq!(run(scenario, seed, usize::MAX).failure(), None);
    }
    let first = number("KEYLESS_FIRST_SEED").unwrap_or(0);
    let chosen = number("KEYLESS_SEEDS").map(|count| first..first + count);
    let (mut failed, mut counts) = (Vec::new(), BTreeMap::<E, u32>::new());
    let seeds: Vec<u64> =
        chosen.clone().map_or(defaults.iter().copied().chain(spares.clone()).collect(), Iterator::collect);
    for seed in seeds.into_iter().filter(|seed| seed % 2 == parity) {
        if chosen.is_none() && spares.contains(&seed) && expected.iter().all(|event| counts.contains_key(event)) {
            break;
        }
        let trace = run(scenario, seed, TAIL_LINES);
        failed.extend(trace.failure().map(|failure| format!("seed {seed}: {failure}\n{}", replay_hint(seed))));
        trace.counts().iter().for_each(|(event, count)| *counts.entry(*event).or_default() += count);
    }
    println!("{counts:?}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    let missing: Vec<&E> = expected.iter().filter(|event| !counts.contains_key(event)).collect();
    assert!(chosen.is_some() || missing.is_empty(), "the default seeds no longer exercise {missing:?}");
}
