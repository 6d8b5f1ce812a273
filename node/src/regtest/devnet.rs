//! Calls on the other members of a `keyless-devnet`. Member 1 of a bare one repeats some of Core's, whichever client made them.
//!
//! The devnet's program knows the members and their credentials, so this node runs it for each step.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bitcoin::{BlockHash, Txid};
use keyless_api::json::Value;
use keyless_api::regtest::{SharedSettings, Step};
use keyless_kernel::Kernel;

/// The path of the devnet's program.
const PROGRAM_VARIABLE: &str = "KEYLESS_DEVNET_PROGRAM";
/// This member's directory in the devnet.
const MEMBER_VARIABLE: &str = "KEYLESS_DEVNET_MEMBER";
/// Set for the members of a devnet that is not bare.
const FUNDED_VARIABLE: &str = "KEYLESS_DEVNET_FUNDED";
/// The port on which a member serves Esplora unasked.
const INDEXER_VARIABLE: &str = "KEYLESS_DEVNET_INDEXER_PORT";
/// How long a call waits for equal heights, which the script may have prevented on purpose.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a member that starts waits for the others' answers.
const START_PATIENCE: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(40);

/// Held during a call, so that all members get concurrent calls in one order.
static REPEATING: Mutex<()> = Mutex::new(());

/// Whether this node is a member of a devnet with a funded wallet.
pub(super) fn is_funded() -> bool {
    std::env::var_os(FUNDED_VARIABLE).is_some()
}

/// `None` unless this node is a member of a devnet.
pub(super) fn indexer_port() -> Option<u16> {
    std::env::var(INDEXER_VARIABLE).ok()?.parse().ok()
}

/// Runs `ask` for a member that is starting. `None` if it fails or takes too long, which must not keep the member down.
pub(super) async fn while_starting<T: Send + 'static>(
    ask: impl FnOnce(OtherMembers) -> Result<T, String> + Send + 'static,
) -> Option<T> {
    let others = OtherMembers::find()?;
    let error = match tokio::time::timeout(START_PATIENCE, tokio::task::spawn_blocking(move || ask(others))).await {
        Ok(Ok(Ok(answer))) => return Some(answer),
        Ok(Ok(Err(error))) => error,
        _ => "no answer in time".to_owned(),
    };
    tracing::warn!(%error, "This member's clock, fee estimates and automatic mining may differ from the devnet's");
    None
}

/// Runs one of Core's RPC methods on regtest. Returns once the other members have run it too, if they should.
pub fn on_all_members<T, E>(
    kernel: &Kernel,
    method: &str,
    params: &Value,
    call: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let Some(others) = keyless_rpc::methods::is_for_all_members(method)
        .then(OtherMembers::find)
        .flatten()
        .filter(OtherMembers::follow_this_one)
    else {
        return call();
    };
    let _turn = REPEATING.lock().unwrap_or_else(PoisonError::into_inner);
    // Blocks on their way must arrive before they are invalidated.
    others.await_same_height(kernel);
    let result = call()?;
    if let Err(error) = others.run(&[method, only_argument(params).unwrap_or_default()]) {
        tracing::warn!(%error, "{method} did not reach every member of the devnet");
    }
    Ok(result)
}

/// Each of the repeated methods takes one argument, by position or by name.
pub(super) fn only_argument(params: &Value) -> Option<&str> {
    match params {
        Value::Arr(items) => items.iter().find_map(only_argument),
        Value::Obj(fields) => fields.iter().find_map(|(_, value)| only_argument(value)),
        value => value.as_str().or(value.as_num()),
    }
}

pub struct OtherMembers {
    program: PathBuf,
    own_dir: PathBuf,
}

impl OtherMembers {
    pub fn find() -> Option<Self> {
        Some(Self {
            program: std::env::var_os(PROGRAM_VARIABLE)?.into(),
            own_dir: std::env::var_os(MEMBER_VARIABLE)?.into(),
        })
    }

    /// Only member 1 of a bare devnet has the programs for a script's `PATH`.
    fn follow_this_one(&self) -> bool {
        self.own_dir.join("script/bin").exists()
    }

    /// Whether this member's `setmocktime` sets all clocks. A script may give a bare devnet's other members their own.
    pub fn follow_this_clock(&self) -> bool {
        is_funded() || self.follow_this_one()
    }

    fn lock_path(&self) -> PathBuf {
        self.own_dir.with_file_name("node1")
    }

    pub(super) fn mining_turn_path(&self) -> PathBuf {
        self.lock_path().join("mining_turn")
    }

    pub fn is_lock_free(&self) -> bool {
        File::open(self.lock_path()).is_ok_and(|dir| dir.try_lock_shared().is_ok())
    }

    /// The settings of the first member that answers, if one does.
    pub fn settings(&self) -> Result<Option<SharedSettings>, String> {
        let answer = self.run(&["--any", "devnetsettings"])?;
        let settings = (!answer.is_empty()).then(|| serde_json::from_str(&answer)).transpose();
        settings.map_err(|error| format!("unreadable answer of another member: {error}"))
    }

    /// Waits until no other member holds this lock. Two members that held each other's mining would both wait.
    pub fn lock(&self) -> Result<File, String> {
        let shared = self.lock_path();
        let locked = File::open(&shared).and_then(|dir| dir.lock().map(|()| dir));
        locked.map_err(|error| format!("cannot lock {}: {error}", shared.display()))
    }

    /// Returns the transactions that they have dropped.
    pub fn step(&self, step: &Step) -> Result<Vec<Txid>, String> {
        let step = serde_json::to_string(step).map_err(|error| error.to_string())?;
        let results = self.run(&["devnetstep", &step])?;
        let dropped = results.lines().map(serde_json::from_str::<Vec<Txid>>).collect::<Result<Vec<_>, _>>();
        Ok(dropped.map_err(|error| format!("unreadable answer of another member: {error}"))?.concat())
    }

    /// Returns whether they have come to this node's height.
    pub fn await_same_height(&self, kernel: &Kernel) -> bool {
        let started = Instant::now();
        while !self.are_level_with(kernel) {
            if started.elapsed() > PATIENCE || kernel.shutdown_requested() {
                return false;
            }
            std::thread::sleep(POLL);
        }
        true
    }

    fn are_level_with(&self, kernel: &Kernel) -> bool {
        // A peer that is no member may mine while they answer.
        let (Ok(before), Ok(heights), Ok(after)) = (kernel.tip(), self.run(&["getblockcount"]), kernel.tip()) else {
            return false;
        };
        heights
            .lines()
            .all(|height| height.parse().is_ok_and(|height| (before.height..=after.height).contains(&height)))
    }

    /// The regtest directory of each member, this one included, in their order.
    pub fn all_chain_dirs(&self) -> Result<Vec<PathBuf>, String> {
        let file = self.own_dir.with_file_name("devnet.json");
        let text = std::fs::read(&file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let members =
            serde_json::from_slice::<serde_json::Value>(&text).ok().and_then(|state| state["members"].as_u64());
        let members = members.ok_or_else(|| format!("{} is damaged. Run keyless-devnet status", file.display()))?;
        Ok((1..=members).map(|number| self.own_dir.with_file_name(format!("node{number}")).join("regtest")).collect())
    }

    /// Whether each of them has this block in its active chain.
    pub fn have_block(&self, hash: &BlockHash, height: u32) -> bool {
        let hash = hash.to_string();
        self.run(&["getblockhash", &height.to_string()])
            .is_ok_and(|found| found.lines().all(|line| line.contains(&hash)))
    }

    /// Makes a call on each running member, and waits for one that is starting. Returns their results, one on each line.
    pub fn run(&self, words: &[&str]) -> Result<String, String> {
        let output = Command::new(&self.program)
            .arg("--on-cosigners")
            .arg(&self.own_dir)
            .args(words)
            .stdin(Stdio::null())
            .output();
        let output = output.map_err(|error| format!("cannot run {}: {error}", self.program.display()))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}
