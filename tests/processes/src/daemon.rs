//! One node process with a data directory of its own.

use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;

use crate::machine::{allow_many_files, wait_for_turn};
use crate::rpc::{RpcClient, RpcFailure};
use crate::settle::{self, Life};
use crate::wait::until_polling;

const START_DEADLINE: Duration = Duration::from_secs(60);
/// bitcoind takes up to a second for each wallet that it loads.
const CORE_START_DEADLINE: Duration = Duration::from_secs(300);
/// Between two questions whether it answers.
const START_POLL: Duration = Duration::from_millis(20);
const STOP_DEADLINE: Duration = Duration::from_secs(60);
const STOP_POLL: Duration = Duration::from_millis(20);

/// Which program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Keyless,
    /// The real one, built from the vendored source.
    Core,
}

impl Kind {
    /// The daemon's binary.
    pub fn binary(self) -> PathBuf {
        match self {
            Self::Keyless => built("keylessd"),
            Self::Core => core_program("KEYLESS_BITCOIND", "bitcoind"),
        }
    }
}

/// A binary of this workspace: in the folder that `KEYLESS_BIN` names, else that of the test's own Cargo profile.
pub fn built(name: &str) -> PathBuf {
    wait_for_turn();
    if let Some(folder) = std::env::var_os("KEYLESS_BIN") {
        return PathBuf::from(folder).join(name);
    }

    // Cargo puts the profile's output directory on the library path of what it runs (Cargo Book, "Dynamic library paths").
    let folders = std::env::var_os("LD_LIBRARY_PATH").unwrap_or_default();
    let path = std::env::split_paths(&folders).map(|folder| folder.join(name)).find(|path| path.is_file());
    path.unwrap_or_else(|| panic!("{name} is missing. Run cargo build --workspace, or name its folder in KEYLESS_BIN"))
}

/// bitcoind or bitcoin-cli: named by the environment, else built on first use.
fn core_program(variable: &str, name: &str) -> PathBuf {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    std::env::var_os(variable).map_or_else(|| FOLDER.get_or_init(finish_core).join(name), PathBuf::from)
}

/// Builds Core's programs where the kernel's build script has built its libraries, and returns their folder.
fn finish_core() -> PathBuf {
    let build = Path::new(env!("KEYLESS_CORE_BUILD_DIR"));
    assert!(build.exists(), "{} is missing. Build it in this profile: cargo build --workspace", build.display());
    let lock = fs::File::create(build.join("programs.lock")).expect("the build directory can be written");
    lock.lock().expect("a file can be locked");
    let jobs = std::env::var("CARGO_BUILD_JOBS").unwrap_or_else(|_| "2".into());
    let mut cmake = Command::new("cmake");
    cmake.arg("--build").arg(build).args(["--target", "bitcoind", "bitcoin-cli", "--parallel", &jobs]);
    let Output { status, stdout, stderr } = cmake.output().expect("cmake is installed: contrib/dev/install-deps");
    assert!(status.success(), "{cmake:?}: {status}\n{}", tail(&String::from_utf8_lossy(&[stdout, stderr].concat())));
    build.join("bin")
}

/// The real bitcoin-cli.
pub fn bitcoin_cli() -> PathBuf {
    core_program("KEYLESS_BITCOIN_CLI", "bitcoin-cli")
}

/// A port that nobody listens on. It stays this process's: a socket is bound to it that lets others listen there, and
/// keeps the system from giving the port to a connection.
pub fn free_port() -> u16 {
    static KEPT: Mutex<Vec<Socket>> = Mutex::new(Vec::new());
    wait_for_turn();
    // Under `cargo test`, the sockets of all tests add up.
    allow_many_files();
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_reuse_address(true).expect("an option of every socket");
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).expect("loopback has a free port");
    let address = socket.local_addr().expect("a bound socket has an address");
    KEPT.lock().unwrap_or_else(PoisonError::into_inner).push(socket);
    address.as_socket().expect("an internet address").port()
}

/// How to start a node.
#[derive(Debug, Clone)]
pub struct Options {
    /// `regtest`, `signet` or `main`.
    pub chain: &'static str,
    pub kind: Kind,
    /// Another binary than that of the kind.
    pub program: Option<PathBuf>,
    /// Lines of the chain's section.
    pub conf: Vec<String>,
    /// Arguments after `-datadir`.
    pub args: Vec<String>,
    /// Environment of the process.
    pub env: Vec<(String, String)>,
    /// The most memory that the process may lock, even as root.
    pub memlock_bytes: Option<u64>,
}

impl Options {
    pub fn keyless() -> Self {
        Self {
            chain: "regtest",
            kind: Kind::Keyless,
            program: None,
            // The default gap would add seconds to each forced restore.
            conf: vec!["fallbackfee=0.0002".into(), "restoregap=100".into()],
            args: Vec::new(),
            env: Vec::new(),
            memlock_bytes: None,
        }
    }

    pub fn core() -> Self {
        Self { kind: Kind::Core, conf: Vec::new(), ..Self::keyless() }
    }

    #[must_use]
    pub fn conf(mut self, line: impl Into<String>) -> Self {
        self.conf.push(line.into());
        self
    }

    #[must_use]
    pub fn arg(mut self, arg: impl Into<String>) -> Self {
        self.args.push(arg.into());
        self
    }
}

/// A node: its folder outlives its process, which may be started again.
pub struct Daemon {
    pub options: Options,
    folder: TempDir,
    child: Option<Child>,
    rpc_port: u16,
    pub p2p_port: u16,
}

impl Daemon {
    /// A folder with a configuration, not started.
    pub fn new(options: Options) -> Self {
        let folder = tempfile::Builder::new().prefix("keyless-test-").tempdir().expect("a temporary folder");
        let daemon = Self { options, folder, child: None, rpc_port: free_port(), p2p_port: free_port() };
        daemon.configure();
        daemon
    }

    /// Made and started.
    #[track_caller]
    pub fn start_new(options: Options) -> Self {
        let mut daemon = Self::new(options);
        daemon.start();
        daemon
    }

    /// Writes `bitcoin.conf` anew from the options.
    pub fn configure(&self) {
        let mut lines = vec![
            if self.options.chain == "main" { String::new() } else { format!("{}=1", self.options.chain) },
            format!("[{}]", self.options.chain),
            format!("rpcport={}", self.rpc_port),
            format!("bind=127.0.0.1:{}", self.p2p_port),
            "listenonion=0".to_owned(),
            "natpmp=0".to_owned(),
            "dnsseed=0".to_owned(),
            "fixedseeds=0".to_owned(),
            "printtoconsole=0".to_owned(),
        ];
        lines.extend(self.options.conf.iter().cloned());
        // Last, because the first value in a file wins. Benchmarks are optimized, and keep the defaults.
        if cfg!(debug_assertions) {
            // Unoptimized, setting up the default caches is nearly half of a start.
            lines.push("maxsigcachesize=1".to_owned());
            // On regtest, Core would walk the whole block index several times for each block.
            lines.push("checkblockindex=20".to_owned());
            // Lengthens every wait for another member, so that a busy machine trips none. The scenarios test timeouts.
            lines.extend((self.options.kind == Kind::Keyless).then(|| "signingtimeout=60".to_owned()));
        }
        fs::write(self.datadir().join("bitcoin.conf"), lines.join("\n") + "\n").expect("bitcoin.conf can be written");
    }

    pub fn datadir(&self) -> &Path {
        self.folder.path()
    }

    /// The network's folder.
    pub fn net_dir(&self) -> PathBuf {
        if self.options.chain == "main" { self.datadir().to_owned() } else { self.datadir().join(self.options.chain) }
    }

    fn stderr_file(&self) -> PathBuf {
        self.datadir().join("stderr")
    }

    /// What the last process wrote to standard error.
    pub fn stderr(&self) -> String {
        fs::read_to_string(self.stderr_file()).unwrap_or_default()
    }

    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.net_dir().join("debug.log")).unwrap_or_default()).into_owned()
    }

    /// The process, started but perhaps not yet answering.
    pub fn spawn(&mut self) {
        assert!(self.child.is_none(), "runs already");
        settle::note_life(self.rpc_port, Life::Changing);
        let _ = fs::remove_file(self.net_dir().join(".cookie"));
        let stderr = fs::File::create(self.stderr_file()).expect("a file for stderr");
        let program = self.options.program.clone().unwrap_or_else(|| self.options.kind.binary());
        let mut command = Command::new(program);
        command.arg(format!("-datadir={}", self.datadir().display())).args(&self.options.args);
        // Cargo sets it for the tests' threads. A node must do with the stacks that it has outside of tests.
        command.env_remove("RUST_MIN_STACK");
        command.envs(self.options.env.iter().cloned()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        let memlock = self.options.memlock_bytes.map(|bytes| libc::rlimit { rlim_cur: bytes, rlim_max: bytes });
        // SAFETY: these are plain system calls; a test that dies must not leave its daemons behind.
        unsafe {
            command.pre_exec(move || {
                const CAP_IPC_LOCK: libc::c_ulong = 14;
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                if let Some(limit) = &memlock {
                    libc::setrlimit(libc::RLIMIT_MEMLOCK, limit);
                    libc::prctl(libc::PR_CAPBSET_DROP, CAP_IPC_LOCK);
                }
                Ok(())
            });
        }
        self.child = Some(command.spawn().expect("the daemon can be started"));
    }

    /// Starts, waits until RPC answers, and settles.
    #[track_caller]
    pub fn start(&mut self) {
        self.spawn();
        self.wait_ready();
        settle::before_change();
    }

    pub fn wait_ready(&mut self) {
        self.wait_ready_polling(START_POLL);
    }

    /// The same, asking every `pause`.
    pub fn wait_ready_polling(&mut self, pause: Duration) {
        let deadline = if self.options.kind == Kind::Core { CORE_START_DEADLINE } else { START_DEADLINE };
        until_polling("the node answers", pause, deadline, || {
            if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten()) {
                panic!("the node ended with {status}: {}\n{}", self.stderr(), tail(&self.log()));
            }
            let client = self.try_client()?;
            client.call_at_once("getblockcount", &json!([])).ok()
        });
        settle::note_start(self.rpc().endpoint, self.p2p_port, self.options.conf.iter().chain(&self.options.args));
    }

    fn try_client(&self) -> Option<RpcClient> {
        let cookie = fs::read_to_string(self.net_dir().join(".cookie")).ok()?;
        Some(RpcClient::new(SocketAddr::from((Ipv4Addr::LOCALHOST, self.rpc_port)), &cookie))
    }

    /// A client with the cookie of the running process.
    #[track_caller]
    pub fn rpc(&self) -> RpcClient {
        self.try_client().expect("a running node has a cookie")
    }

    #[track_caller]
    pub fn call(&self, method: &str, params: Value) -> Value {
        self.rpc().call(method, params)
    }

    #[track_caller]
    pub fn fail(&self, method: &str, params: Value) -> RpcFailure {
        self.rpc().fail(method, params)
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the node runs").id()
    }

    /// Memory that the process has in use.
    pub fn resident_kib(&self) -> u64 {
        self.memory_kib("VmRSS:")
    }

    /// The most memory that the process has had in use since it started.
    pub fn peak_resident_kib(&self) -> u64 {
        self.memory_kib("VmHWM:")
    }

    fn memory_kib(&self, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("the node runs");
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("a process has memory");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    }

    /// The disk space that is allocated to the files under `wallets/`.
    pub fn wallet_bytes(&self) -> u64 {
        fn allocated(path: &Path) -> u64 {
            let own = path.metadata().map_or(0, |metadata| metadata.blocks() * 512);
            own + fs::read_dir(path).into_iter().flatten().flatten().map(|entry| allocated(&entry.path())).sum::<u64>()
        }
        allocated(&self.net_dir().join("wallets"))
    }

    /// The number of open file descriptors under `wallets/`.
    pub fn wallet_descriptors(&self) -> usize {
        let wallets = self.net_dir().join("wallets").canonicalize().expect("the wallets directory exists");
        let open = fs::read_dir(format!("/proc/{}/fd", self.pid())).expect("the node runs").flatten();
        open.filter(|entry| fs::read_link(entry.path()).is_ok_and(|target| target.starts_with(&wallets))).count()
    }

    pub fn rpc_port(&self) -> u16 {
        self.rpc_port
    }

    #[track_caller]
    pub fn height(&self) -> i64 {
        self.call("getblockcount", json!([])).as_i64().expect("a height")
    }

    /// Returns the hashes of the new blocks.
    #[track_caller]
    pub fn mine(&self, blocks: u32, address: impl Into<Value>) -> Vec<String> {
        serde_json::from_value(self.call("generatetoaddress", json!([blocks, address.into()]))).expect("hashes")
    }

    /// The blocks of the active chain after the genesis block, in hex.
    pub fn blocks(&self) -> Vec<Value> {
        let block = |height: i64| self.call("getblock", json!([self.call("getblockhash", json!([height])), 0]));
        (1..=self.height()).map(block).collect()
    }

    #[track_caller]
    pub fn best(&self) -> String {
        self.call("getbestblockhash", json!([])).as_str().expect("a hash").to_owned()
    }

    /// Runs a command-line client against this node. The command may be a read or a change, so it counts as both.
    #[track_caller]
    pub fn cli<S: Into<OsString>>(&self, binary: &Path, args: impl IntoIterator<Item = S>) -> Output {
        let mut command = Command::new(binary);
        command.arg(format!("-datadir={}", self.datadir().display())).args(args.into_iter().map(Into::into));
        self.as_client(|| command.stdin(Stdio::null()).output().expect("the client can be started"))
    }

    /// Runs a step that reaches this node without [`RpcClient`], as a terminal or a browser does.
    #[track_caller]
    pub fn as_client<T>(&self, step: impl FnOnce() -> T) -> T {
        settle::before_read(self.rpc_port);
        let result = step();
        settle::note_change(self.rpc_port);
        result
    }

    #[track_caller]
    pub fn signal(&self, signal: i32) {
        settle::before_read(self.rpc_port);
        let keeps_answering = [libc::SIGCONT, libc::SIGHUP].contains(&signal);
        settle::note_life(self.rpc_port, if keeps_answering { Life::Answering } else { Life::Changing });

        let pid = i32::try_from(self.pid()).expect("a pid fits");
        // SAFETY: plain kill(2) on a child that has not been waited for.
        unsafe { libc::kill(pid, signal) };
    }

    /// Waits for the end of the process. If it does not end in time, prints what its threads are doing and panics.
    pub fn wait_end(&mut self) -> ExitStatus {
        // The child stays in `self` until it has ended, so that `drop` kills it after a panic.
        let child = self.child.as_mut().expect("the node runs");
        let start = Instant::now();
        loop {
            if let Some(status) = child.try_wait().expect("a child can be waited for") {
                self.child = None;
                settle::note_life(self.rpc_port, Life::Ended);
                return status;
            }
            if start.elapsed() >= STOP_DEADLINE {
                print_threads(child.id());
                panic!("the node ends: not within {STOP_DEADLINE:?}");
            }
            std::thread::sleep(STOP_POLL);
        }
    }

    /// `stop`, and everything that a clean stop promises.
    #[track_caller]
    pub fn stop(&mut self) {
        self.stop_saying("");
        assert_eq!(self.stderr(), "", "a clean stop writes nothing to stderr");
    }

    /// The same for a node whose every line on stderr is expected to have this in it.
    #[track_caller]
    pub fn stop_saying(&mut self, expected: &str) {
        self.call("stop", json!([]));
        let status = self.wait_end();
        assert_eq!(status.code(), Some(0), "exit code; stderr: {}\n{}", self.stderr(), tail(&self.log()));
        let stderr = self.stderr();
        assert!(stderr.lines().all(|line| line.contains(expected)), "{stderr}");
        assert!(!self.net_dir().join(".cookie").exists(), "the cookie is removed at stop");
    }

    #[track_caller]
    pub fn kill9(&mut self) {
        self.signal(libc::SIGKILL);
        self.wait_end();
    }

    #[track_caller]
    pub fn restart(&mut self) {
        self.stop();
        self.start();
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        settle::forget(self.rpc_port);
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            // KEYLESS_KEEP=1: a folder that made a test fail stays to be looked at.
            self.folder.disable_cleanup(std::env::var_os("KEYLESS_KEEP").is_some());
            eprintln!(
                "--- {:?} {}\n{}{}",
                self.options.kind,
                self.datadir().display(),
                self.stderr(),
                tail(&self.log())
            );
        }
    }
}

/// Prints the state of each thread of a process, and the stacks if gdb is installed and may attach.
fn print_threads(pid: u32) {
    for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let read = |name: &str| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
        let status = read("status");
        let state = status.lines().find_map(|line| line.strip_prefix("State:")).unwrap_or_default().trim();
        eprintln!("{} {}: {state} {}", thread.path().display(), read("comm").trim(), read("wchan"));
    }
    // gdb itself hangs on a thread that is in uninterruptible sleep.
    let mut gdb = Command::new("timeout");
    gdb.args(["-s", "KILL", "20", "gdb", "-nx", "-batch", "-p", &pid.to_string()]);
    match gdb.args(["-ex", "thread apply all bt 40"]).env_remove("DEBUGINFOD_URLS").output() {
        Ok(Output { stdout, stderr, .. }) => eprintln!("{}", String::from_utf8_lossy(&[stderr, stdout].concat())),
        Err(error) => eprintln!("cannot run {gdb:?}: {error}"),
    }
}

fn tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(40)..].join("\n")
}
