//! The members of a run. Each is a [`Process`] that restarts from its crash image whenever it has crashed.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use keyless_cosigner::env::Task;
use keyless_p2p::cosigners::memory::Hub;
use keyless_p2p::cosigners::{Identity, PeerId};
use keyless_wallet::{WalletManager, WalletOptions};
use parking_lot::Mutex;
use rand::Rng;
use tempfile::TempDir;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::{MemberId, SigningIdentity};

use crate::chain::FakeChain;
use crate::cluster::{self, Cluster, Node};
use crate::disk::CrashImage;
use crate::links::Shaped;
use crate::process::Process;
use crate::runtime::Tasks;
use crate::sweep::network::{Monitor, Tap};
use crate::sweep::plan::Plan;
use crate::sweep::stored::{Promises, Shares};
use crate::sweep::trace::{Event, Trace};

pub const WALLET: &str = "w";

struct Running {
    node: Node,
    tap: Arc<Tap>,
}

pub struct World {
    pub chain: Arc<FakeChain>,
    pub monitor: Arc<Mutex<Monitor>>,
    hub: Hub,
    identities: Vec<Identity>,
    running: RefCell<Vec<Option<Running>>>,
    supervisors: RefCell<Vec<AbortHandle>>,
}

impl World {
    /// Starts the members of the stored quorum, and any node that may join it.
    pub async fn start(plan: &Plan, trace: Arc<Mutex<Trace>>) -> Rc<Self> {
        let members = plan.first_quorum().members.len();
        let Cluster { nodes, hub, .. } =
            Cluster::with_wallet_and_spares(FakeChain::new(), members, plan.nodes - members, |_| {}).await;
        let (mut identities, mut dirs) = (Vec::new(), Vec::new());
        for node in nodes {
            let (dir, options) = node.stop(Some(&hub)).await;
            // A copy, because a task of the stopped node may still have its database open.
            dirs.push(CrashImage::capture(dir.path()).dir);
            identities.push(options.identity);
        }
        let roster = identities.iter().map(|identity| MemberId(identity.public_key())).collect();
        let (monitor, hub) = (Arc::new(Mutex::new(Monitor::new(plan, roster, trace))), Hub::new());
        let rule = Arc::clone(&monitor);
        hub.set_rule(move |from, to, frame| rule.lock().fate(from, to, frame));
        let world = Rc::new(Self {
            chain: Arc::new(FakeChain::new()),
            monitor,
            hub,
            identities,
            running: RefCell::new((0..plan.nodes).map(|_| None).collect()),
            supervisors: RefCell::default(),
        });
        for (member, dir) in dirs.into_iter().enumerate() {
            let process = world.boot(member, dir).await;
            world.supervisors.borrow_mut().push(Tasks::start(Rc::clone(&world).supervise(member, process)));
        }
        world
    }

    pub fn peer_id(&self, member: usize) -> PeerId {
        self.identities[member].peer_id()
    }

    fn options(&self, member: usize, dir: &TempDir) -> WalletOptions {
        let others = self.identities.iter().enumerate().filter(|(other, _)| *other != member);
        let options = cluster::options(dir.path(), self.identities[member].clone());
        WalletOptions {
            networked: true,
            load: Vec::from_iter(options.wallets_dir.join(WALLET).exists().then(|| WALLET.to_owned())),
            cosigners: others.map(|(_, identity)| MemberId(identity.public_key())).collect(),
            change_type: Some(AddressType::Bech32m),
            // The invariants compare inputs only, and miss a conflict between parents.
            spend_zero_conf_change: false,
            ..options
        }
    }

    async fn boot(&self, member: usize, dir: TempDir) -> Arc<Process> {
        let (options, process) = (self.options(member, &dir), Process::new(dir.path()));
        let (end, events) = self.hub.member(self.peer_id(member));
        let tap = Arc::new(Tap {
            member,
            identity: SigningIdentity::from_seed(options.identity.seed()),
            seal_key: options.files.seal_key(),
            process: Arc::clone(&process),
            // The link is not part of the process: a frame that has left can arrive after a crash.
            link: Shaped::new(end, &Tasks),
            monitor: Arc::clone(&self.monitor),
            has_started: Mutex::new(false),
        });
        let env = process.environment(tap.clone());
        let node = Node::start_in(env, &self.chain, dir, options, Some((tap.clone(), events))).await;
        self.monitor.lock().note(format_args!("{member} has started"));
        self.check_disk(&node.manager, &tap);
        if let Some(share_state) = node.manager.cosigner().unwrap().state_by_name(WALLET) {
            self.monitor.lock().check(|invariants| invariants.restarted(member, &Promises(&share_state)));
        }
        *tap.has_started.lock() = true;
        self.running.borrow_mut()[member] = Some(Running { node, tap });
        process
    }

    async fn supervise(self: Rc<Self>, member: usize, mut process: Arc<Process>) {
        loop {
            let image = process.crashed().await;
            let (unnoticed_ms, down_ms) = {
                let mut monitor = self.monitor.lock();
                monitor.note(format_args!("{member} crashed and lost {} bytes of its log", image.lost_bytes));
                monitor.count(Event::Crash);
                if image.lost_bytes > 0 {
                    monitor.count(Event::LostWrites);
                }
                (monitor.rng.gen_range(0..600), monitor.rng.gen_range(10..2_000))
            };
            sleep(Duration::from_millis(unnoticed_ms)).await;
            self.remove(member);
            sleep(Duration::from_millis(down_ms)).await;
            process = self.boot(member, image.dir).await;
        }
    }

    fn remove(&self, member: usize) {
        self.hub.detach(&self.peer_id(member));
        let running = self.running.borrow_mut()[member].take();
        if let Some(Running { node, tap }) = running {
            tap.process.abort();
            // The directory goes first, so that closing the database flushes nothing.
            drop(node.dir);
        }
    }

    fn live(&self, member: usize) -> Option<(Arc<WalletManager>, Arc<Tap>)> {
        let running = self.running.borrow();
        let Running { node, tap } = running[member].as_ref().filter(|running| !running.tap.process.is_dead())?;
        Some((Arc::clone(&node.manager), Arc::clone(tap)))
    }

    pub fn is_up(&self, member: usize) -> bool {
        self.live(member).is_some()
    }

    /// Runs a call in a member's process, as its RPC server does. `None` if the member is down, and the task fails if it crashes.
    pub fn call<T: Send + 'static>(
        &self,
        member: usize,
        call: impl AsyncFnOnce(Arc<WalletManager>) -> T + Send + 'static,
    ) -> Option<Task<T>> {
        let (manager, tap) = self.live(member)?;
        Some(tap.process.environment(tap.clone()).spawn(async move || call(manager).await))
    }

    pub fn crash(&self, member: usize) {
        if let Some((_, tap)) = self.live(member) {
            tap.process.crash();
        }
    }

    /// Cuts the links between these members and the others, and heals all other links.
    pub fn partition(&self, side: &BTreeSet<usize>) {
        for one in 0..self.identities.len() {
            for other in 0..one {
                let (a, b) = (self.peer_id(one), self.peer_id(other));
                if side.contains(&one) == side.contains(&other) { self.hub.heal(&a, &b) } else { self.hub.cut(&a, &b) }
            }
        }
    }

    pub fn check_disks(&self) {
        (0..self.identities.len())
            .filter_map(|member| self.live(member))
            .for_each(|(manager, tap)| self.check_disk(&manager, &tap));
    }

    fn check_disk(&self, manager: &WalletManager, tap: &Tap) {
        let cosigner = manager.cosigner().unwrap();
        // A node without a share has no open database to read.
        if tap.process.database().is_none() && cosigner.state_by_name(WALLET).is_none() && !cosigner.is_joining(WALLET)
        {
            self.monitor.lock().check_shares(tap.member, Shares::default());
        }
        tap.check_disk();
    }

    pub async fn stop(&self) {
        self.supervisors.take().iter().for_each(AbortHandle::abort);
        (0..self.identities.len()).for_each(|member| self.remove(member));
        // Lets the runtime drop the aborted tasks.
        sleep(Duration::from_millis(1)).await;
    }
}
