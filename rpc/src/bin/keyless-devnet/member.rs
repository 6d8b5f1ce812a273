//! One member: its data directory, its process and its RPC calls.

use std::ffi::OsString;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tss_wallet::text::encoding::escape_invalid;

use crate::{Result, say};

const DEADLINE: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(40);

/// Polls until `check` succeeds. After the deadline, returns its last error.
pub fn wait_for(mut check: impl FnMut() -> Result<()>) -> Result<()> {
    let started = Instant::now();
    loop {
        match check() {
            Ok(()) => return Ok(()),
            Err(error) if started.elapsed() > DEADLINE => return Err(format!("after {DEADLINE:?}, {error}")),
            Err(_) => std::thread::sleep(POLL),
        }
    }
}

#[derive(Clone)]
pub struct Member {
    pub number: u8,
    pub name: &'static str,
    pub dir: PathBuf,
}

impl Member {
    pub fn config_file(&self) -> PathBuf {
        self.dir.join("bitcoin.conf")
    }

    pub fn log_file(&self) -> PathBuf {
        self.dir.join("regtest/debug.log")
    }

    /// An option's value in `bitcoin.conf`, which the user may have edited.
    pub fn setting(&self, option: &str) -> Option<String> {
        let text = escape_invalid(&fs::read(self.config_file()).ok()?);
        let mut options = text.lines().filter_map(|line| line.split('#').next()?.split_once('='));
        options.find(|(name, _)| name.trim() == option).map(|(_, value)| value.trim().to_owned())
    }

    /// A program beside this one, or else on the `PATH`, with this member's data directory.
    fn command(&self, program: &str) -> Command {
        let beside = std::env::current_exe().ok().map(|own| own.with_file_name(program));
        let mut command = Command::new(beside.filter(|path| path.is_file()).unwrap_or_else(|| program.into()));
        let mut datadir = OsString::from("-datadir=");
        datadir.push(&self.dir);
        command.arg(datadir).arg("-regtest");
        command
    }

    /// Runs a program to its end. Returns its standard output, or else its standard error.
    fn output(&self, program: &str, words: &[&str]) -> Result<String> {
        let output = self.command(program).args(words).stdin(Stdio::null()).output();
        let output = output.map_err(|error| cannot_run(program, &error))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Creates the identity if there is none.
    pub fn peer_id(&self) -> Result<String> {
        self.output("keylessd", &["-printcosignerid"])
    }

    /// Calls keyless-cli. A result that is not JSON comes back as a string.
    pub fn call(&self, words: &[&str]) -> Result<Value> {
        let text = self.output("keyless-cli", &[&["-rpcclienttimeout=120"], words].concat());
        let text = text.map_err(|error| format!("{} failed on {}: {error}", words.join(" "), self.name))?;
        Ok(serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// Replaces this process with keyless-cli. Returns only the reason for a failure.
    pub fn exec_cli(&self, words: &[OsString]) -> String {
        cannot_run("keyless-cli", &self.command("keyless-cli").args(words).exec())
    }

    pub fn height(&self) -> Result<u64> {
        Ok(self.call(&["getblockcount"])?.as_u64().unwrap_or_default())
    }

    pub fn is_running(&self) -> bool {
        self.pid().is_some()
    }

    fn pid(&self) -> Option<u32> {
        let pid = fs::read_to_string(self.dir.join("regtest/bitcoind.pid")).ok()?.trim().parse().ok()?;
        self.runs_as(pid).then_some(pid)
    }

    /// A crash leaves the pid file behind, and the system may give that pid to another process.
    fn runs_as(&self, pid: u32) -> bool {
        let Ok(line) = fs::read(format!("/proc/{pid}/cmdline")) else { return false };
        let line = String::from_utf8_lossy(&line);
        let mut datadirs = line.split('\0').filter_map(|word| word.strip_prefix("-datadir=")).map(Path::new);
        // A node that was started by hand may have a relative path.
        datadirs.any(|dir| dir.is_relative() || fs::canonicalize(dir).ok() == fs::canonicalize(&self.dir).ok())
    }

    /// Returns when the node answers RPC calls.
    pub fn start(&self) -> Result<()> {
        let logged_before = fs::metadata(self.log_file()).map_or(0, |file| file.len());
        let Err(printed) = self.output("keylessd", &["-daemonwait"]) else { return Ok(()) };
        // After the fork, errors reach only the log.
        let log = fs::read(self.log_file()).unwrap_or_default();
        let new = usize::try_from(logged_before).ok().and_then(|start| log.get(start..)).unwrap_or(&log);
        let new = String::from_utf8_lossy(new);
        let is_cause = |line: &&str| ["error] ", "warning] "].iter().any(|level| line.contains(level));
        let causes: String = new.lines().filter(is_cause).map(|line| format!("\n  {line}")).collect();
        Err(format!(
            "{} did not start: {printed}{causes}\nIts ports and options are in {}, and its log is {}.",
            self.name,
            self.config_file().display(),
            self.log_file().display()
        ))
    }
}

/// Stops the members that run, and waits for their processes to end.
pub fn stop(members: &[Member]) -> Result<()> {
    let running: Vec<(&Member, u32)> = members.iter().filter_map(|member| Some((member, member.pid()?))).collect();
    for &(member, pid) in &running {
        // A node that is starting or stopping refuses the call.
        wait_for(|| if member.runs_as(pid) { member.call(&["stop"]).map(drop) } else { Ok(()) })
            .map_err(|error| format!("{error}\nTo stop {} without RPC, run: kill {pid}", member.name))?;
    }
    for &(member, pid) in &running {
        let still_runs = || format!("{} (process {pid}) still runs. See {}", member.name, member.log_file().display());
        wait_for(|| if member.runs_as(pid) { Err(still_runs()) } else { Ok(()) })?;
    }
    members.iter().for_each(|member| say(&format!("{} is stopped", member.name)));
    Ok(())
}

fn cannot_run(program: &str, error: &std::io::Error) -> String {
    match error.kind() {
        ErrorKind::NotFound => format!("{program} is neither beside keyless-devnet nor on the PATH. Install it there."),
        _ => format!("cannot run {program}: {error}"),
    }
}
