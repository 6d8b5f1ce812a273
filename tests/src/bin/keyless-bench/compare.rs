//! Wallet calls beside a bitcoind that has a wallet: ceremonies, signing and payments, each with its ratio and its aim.
//!
//! The two sides take turns, so that other load on the machine meets both alike. Each has a chain of its own, default
//! options, and fresh processes for each group of rows.

pub mod side;

use std::path::{Path, PathBuf};
use std::time::Duration;

use keyless_tests::{Daemon, Options};
use serde_json::json;
use tss_wallet::wallet::keychain::AddressType;

use self::side::{Side, WALLET};
use crate::SCHEMES;
use crate::live::{COINS, Live, foreign, type_name};
use crate::stats::{Sample, ms};

const ROWS: [&str; 8] =
    ["create", "create-embedded", "refresh", "create-8-of-15", "sign-100", "sign-140", "sign-1400", "send"];
const CEREMONY_RUNS: usize = 7;
const SEND_RUNS: usize = 41;
/// Runs of the rows that take seconds.
const LONG_RUNS: usize = 3;
const SIGNING_RUNS: usize = 7;
/// The two sizes whose times per input are compared.
const FEW_INPUTS: usize = 140;
const MANY_INPUTS: usize = 1_400;
const PAYMENT: &str = "0.001";

/// The rows and address types to measure.
pub struct Selection {
    rows: Vec<&'static str>,
    types: Vec<AddressType>,
}

impl Selection {
    /// Selects all rows unless one is named, and the same for types. Returns `None` for an unknown word.
    pub fn parse(words: &[&str]) -> Option<Self> {
        let rows: Vec<_> = ROWS.into_iter().filter(|row| words.contains(row)).collect();
        let types: Vec<_> = SCHEMES.into_iter().filter(|kind| words.contains(&type_name(*kind))).collect();
        let is_known = |word: &&str| ROWS.contains(word) || SCHEMES.map(type_name).contains(word);
        words.iter().all(is_known).then(|| Self {
            rows: if rows.is_empty() { ROWS.to_vec() } else { rows },
            types: if types.is_empty() { SCHEMES.to_vec() } else { types },
        })
    }

    fn has(&self, row: &str) -> bool {
        self.rows.contains(&row)
    }
}

/// A bitcoind that has a wallet.
pub struct Bitcoind {
    pub options: Options,
    pub version: String,
}

/// Finds the bitcoind that `KEYLESS_WALLET_BITCOIND` names, and checks that it has a wallet.
pub fn wallet_bitcoind() -> Result<Bitcoind, String> {
    const NEXT: &str =
        "Set KEYLESS_WALLET_BITCOIND to a bitcoind with a wallet, such as that of a Bitcoin Core release.";
    let path = std::env::var_os("KEYLESS_WALLET_BITCOIND").map(PathBuf::from);
    let path = path.ok_or_else(|| format!("There is no bitcoind to compare with. {NEXT}"))?;
    let unusable = |path: &Path, why: &str| format!("{} {why}. {NEXT}", path.display());
    if !path.is_file() {
        return Err(unusable(&path, "is not a file"));
    }
    let options = Options { program: Some(path.clone()), ..Options::core() }.conf("fallbackfee=0.0002");
    let node = Daemon::start_new(options.clone());
    node.rpc().try_call("listwallets", json!([])).map_err(|_| unusable(&path, "was built without a wallet"))?;
    let version = node.call("getnetworkinfo", json!([]))["subversion"].as_str().expect("a version").to_owned();
    Ok(Bitcoind { options, version })
}

/// The most that a row may cost.
#[derive(Clone, Copy)]
enum Aim {
    None,
    /// A multiple of bitcoind's time.
    Ratio(f64),
    Time(Duration),
    /// Peak resident memory of each member.
    MemoryMib(u64),
}

/// A quorum and a bitcoind that are measured in turns.
struct Pair {
    keyless: Side,
    core: Side,
}

struct Bench<'a> {
    bitcoind: &'a Bitcoind,
    all_aims_met: bool,
}

/// Prints the table. Returns whether every row met its aim.
pub fn run(selection: &Selection, bitcoind: &Bitcoind) -> bool {
    println!("Medians, beside bitcoind {}.\n", bitcoind.version);
    println!("| operation | runs | Keyless ms | bitcoind ms | ratio | peak MiB of each member | aim |");
    println!("| --- | ---: | ---: | ---: | ---: | --- | --- |");
    let mut bench = Bench { bitcoind, all_aims_met: true };
    if selection.has("create") {
        bench.create("createwallet, 2-of-3", quorum(2, 3), CEREMONY_RUNS, Aim::Ratio(1.0));
    }
    if selection.has("create-embedded") {
        let node = Daemon::start_new(Options::keyless().conf("devquorum=2/3"));
        bench.create("createwallet, 2-of-3, embedded", Side::new(vec![node]), CEREMONY_RUNS, Aim::Ratio(1.0));
    }
    if selection.has("refresh") {
        bench.refresh();
    }
    if selection.has("create-8-of-15") {
        bench.create("createwallet, 8-of-15", quorum(8, 15), LONG_RUNS, Aim::Time(Duration::from_secs(4)));
    }
    let growth: Vec<String> = selection.types.iter().filter_map(|kind| bench.spend(selection, *kind)).collect();
    growth.iter().for_each(|line| println!("\n{line}"));
    bench.all_aims_met
}

fn quorum(threshold: usize, members: usize) -> Side {
    Side::new(Live::start(threshold, members).quorum.members)
}

impl Bench<'_> {
    fn beside(&self, keyless: Side) -> Pair {
        Pair { keyless, core: Side::new(vec![Daemon::start_new(self.bitcoind.options.clone())]) }
    }

    /// A 2-of-3 and a bitcoind, each with a wallet of so many coins.
    fn funded(&self, kind: AddressType, coins: usize) -> Pair {
        let pair = self.beside(quorum(2, 3));
        for side in [&pair.keyless, &pair.core] {
            side.create_wallet(WALLET);
            side.fund(kind, coins);
        }
        pair
    }

    fn create(&mut self, operation: &str, keyless: Side, runs: usize, aim: Aim) {
        let create = |side: &Side, run| side.create_wallet(&format!("w{run}"));
        self.row(operation, &self.beside(keyless), runs, aim, create, create);
    }

    fn refresh(&mut self) {
        let pair = self.beside(quorum(2, 3));
        pair.keyless.create_wallet(WALLET);
        let refresh = |side: &Side, _| side.timed("refreshshares", &json!([])).1;
        let create = |side: &Side, run| side.create_wallet(&format!("w{run}"));
        let operation = "refreshshares, 2-of-3, beside createwallet";
        self.row(operation, &pair, CEREMONY_RUNS, Aim::Ratio(1.0), refresh, create);
    }

    /// The selected rows that spend coins of one type. Returns a line on how the time grows, if both sizes were signed.
    fn spend(&mut self, selection: &Selection, kind: AddressType) -> Option<String> {
        let mut few = None;
        if ["sign-100", "sign-140", "send"].into_iter().any(|row| selection.has(row)) {
            let pair = self.funded(kind, COINS);
            if selection.has("sign-100") {
                let aim = Aim::Ratio(if kind == AddressType::Bech32m { 2.0 } else { 8.0 });
                self.sign(&pair, kind, 100, SIGNING_RUNS, aim);
            }
            few = selection.has("sign-140").then(|| self.sign(&pair, kind, FEW_INPUTS, SIGNING_RUNS, Aim::None));
            if selection.has("send") {
                self.send(&pair, kind);
            }
        }
        let many = selection
            .has("sign-1400")
            .then(|| self.sign(&self.funded(kind, MANY_INPUTS), kind, MANY_INPUTS, LONG_RUNS, Aim::MemoryMib(300)));
        let (few, many) = few.zip(many)?;
        Some(format!(
            "{}: {} ms for each of {FEW_INPUTS} inputs, {} ms for each of {MANY_INPUTS}: {:.2} × (linear: 1 ×)",
            type_name(kind),
            ms(few),
            ms(many),
            many.div_duration_f64(few)
        ))
    }

    /// Returns the quorum's time for each input.
    fn sign(&mut self, pair: &Pair, kind: AddressType, inputs: usize, runs: usize, aim: Aim) -> Duration {
        let [ours, theirs] = [&pair.keyless, &pair.core].map(|side| side.unsigned(kind, inputs));
        let operation = format!("signrawtransactionwithwallet, {inputs} {} inputs", type_name(kind));
        let median = self.row(&operation, pair, runs, aim, |side, _| side.sign(&ours), |side, _| side.sign(&theirs));
        median / u32::try_from(inputs).expect("a count of inputs fits")
    }

    fn send(&mut self, pair: &Pair, kind: AddressType) {
        let to = foreign(kind);
        let send = |side: &Side, _| {
            let (txid, wall) = side.timed("sendtoaddress", &json!([to, PAYMENT]));
            let sent = side.call("gettransaction", json!([txid, true, true]));
            assert_eq!(sent["decoded"]["vin"].as_array().expect("inputs").len(), 1, "a payment of one input");
            side.mine(1, &to);
            wall
        };
        self.row(&format!("sendtoaddress, 1 {} input", type_name(kind)), pair, SEND_RUNS, Aim::Ratio(1.4), send, send);
    }

    /// Measures both sides in turns and prints the row. Returns the quorum's median.
    fn row(
        &mut self,
        operation: &str,
        pair: &Pair,
        runs: usize,
        aim: Aim,
        on_keyless: impl Fn(&Side, usize) -> Duration,
        on_core: impl Fn(&Side, usize) -> Duration,
    ) -> Duration {
        let (mut ours, mut theirs) = (Sample::default(), Sample::default());
        pair.core.wait_until_idle();
        pair.keyless.wait_until_idle();
        for run in 0..runs {
            ours.add(on_keyless(&pair.keyless, run), Vec::new());
            pair.keyless.wait_until_idle();
            theirs.add(on_core(&pair.core, run), Vec::new());
            pair.core.wait_until_idle();
        }
        let (ours, theirs, peaks) = (ours.median(), theirs.median(), pair.keyless.peak_mib());
        let ratio = ours.div_duration_f64(theirs);
        let verdict = match aim {
            Aim::None => None,
            Aim::Ratio(most) => Some((format!("at most {most} ×"), ratio <= most)),
            Aim::Time(most) => Some((format!("at most {} ms", ms(most)), ours <= most)),
            Aim::MemoryMib(limit) => Some((format!("under {limit} MiB"), peaks.iter().all(|peak| *peak < limit))),
        };
        self.all_aims_met &= verdict.as_ref().is_none_or(|(_, met)| *met);
        let aim = verdict.map_or("-".to_owned(), |(aim, met)| format!("{aim}: {}", if met { "met" } else { "missed" }));
        let peaks = peaks.iter().map(u64::to_string).collect::<Vec<_>>().join(" ");
        println!("| {operation} | {runs} | {} | {} | {ratio:.2} | {peaks} | {aim} |", ms(ours), ms(theirs));
        ours
    }
}
