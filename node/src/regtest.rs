//! Conveniences for regtest: `-dev`, `-automine`, `-blockinterval`, the faucet, and the calls that disrupt a chain.
//!
//! | module | holds |
//! | --- | --- |
//! | [`options`] | the options, and their refusal on other networks |
//! | `miner` | mining through Core's handlers |
//! | `faucet_coins` | which outputs belong to the faucet |
//! | `faucet` | payments from the rewards of the blocks that `miner` mines |
//! | `dev_wallet` | the funded wallet of `-dev` |
//! | [`devnet`] | calls that a devnet's member repeats on the others |
//! | [`relay`] | calls that wait for the relay between nodes |
//! | [`estimates`] | the fee estimates that were set |
//! | `clock` | a clock that runs ahead of the system's |
//! | [`settings`] | the clock, the estimates and automatic mining, and what a restart or a saved state keeps of them |
//! | `mining_turn` | the order in which the members of a devnet mine |
//! | `hold` | a pause in mining during a call |
//! | `branch` | the blocks of a reorganization |
//! | [`disruption`] | jumps in time, fee spikes, evictions and reorganizations, on all members of a devnet |
//! | `schedule` | the background tasks of `-automine` and `-blockinterval` |

mod branch;
mod clock;
mod dev_wallet;
pub mod devnet;
pub mod disruption;
pub mod estimates;
mod faucet;
mod faucet_coins;
mod hold;
mod miner;
mod mining_turn;
pub mod options;
pub mod relay;
mod schedule;
pub mod settings;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bitcoin::{TxOut, Txid};
use disruption::Disruption;
use faucet::Faucet;
use keyless_api::error::RpcError;
use keyless_api::json::Value;
use keyless_api::regtest::{ClockSetting, Step};
use keyless_kernel::{Args, Kernel};
use keyless_rpc::backend::Network;
use keyless_wallet::WalletManager;
use miner::SharedMiner;
use options::RegtestOptions;
use settings::Settings;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::{indexer, p2p_options};

/// The miner and the faucet of a node. On other networks all options are off, and the RPC server refuses `faucet`.
pub struct Regtest {
    options: RegtestOptions,
    kernel: Kernel,
    miner: SharedMiner,
    faucet: Faucet,
    /// Wakes the task of `-automine`.
    mempool_added: Arc<Notify>,
    pub settings: Arc<Settings>,
    pub disruption: Arc<Disruption>,
    pub indexer: indexer::Sockets,
    /// Set until the wallet of `-dev` is funded.
    preparing: AtomicBool,
}

impl Regtest {
    /// Sets the clock, so it must run before the chain is loaded.
    pub fn new(
        options: RegtestOptions,
        found: settings::Found,
        kernel: Kernel,
        mempool_added: Arc<Notify>,
        indexer: indexer::Sockets,
    ) -> Self {
        let miner = SharedMiner::new(kernel.clone());
        let settings = Arc::new(Settings::new(options, found, kernel.clone()));
        let disruption = Disruption::new(kernel.clone(), miner.clone(), settings.clone(), mempool_added.clone());
        Self {
            options,
            kernel,
            miner,
            faucet: Faucet::default(),
            mempool_added,
            settings,
            disruption: Arc::new(disruption),
            indexer,
            preparing: AtomicBool::new(options.dev),
        }
    }

    /// Puts the settings into force once the chain is loaded. It must run before any peer connects, because a member with an old
    /// clock would refuse the devnet's blocks, and not ask for them again.
    pub async fn apply_settings(&self) -> Result<(), RpcError> {
        // The members of a restored devnet start in any order, so another one may still have the settings from before.
        let joined = if self.settings.is_restored { None } else { self.join_devnet().await? };
        self.settings.set_clock(joined.unwrap_or(self.settings.clock()))?;

        let floor = self.settings.estimates.floor();
        self.miner.run(move |miner| miner.set_fee_floor(floor)).await
    }

    /// Takes over the settings of the running members. Returns their clock, unless this member keeps its own.
    async fn join_devnet(&self) -> Result<Option<ClockSetting>, RpcError> {
        let Some(Some(shared)) = devnet::while_starting(|others| others.settings()).await else { return Ok(None) };
        self.settings.take_over_mining(&shared);

        // They were stopped during a jump that this member has made.
        if matches!(shared.clock, ClockSetting::Running { .. }) && clock::is_behind_chain(&self.kernel, shared.clock)? {
            let step = Step::SetClock(self.settings.clock());
            devnet::while_starting(move |others| others.step(&step)).await;
            return Ok(None);
        }
        let keeps_option =
            matches!(self.settings.clock(), ClockSetting::Frozen { .. }) && shared.clock == ClockSetting::SYSTEM;
        Ok((!keeps_option).then_some(shared.clock))
    }

    pub fn options(&self) -> RegtestOptions {
        self.options
    }

    /// Mining needs the end of Core's warm-up. This extends it for clients, so that `-rpcwait` finds the wallet funded.
    pub fn warmup(&self) -> Option<String> {
        self.preparing.load(Ordering::Acquire).then(|| "Funding the dev wallet…".to_owned())
    }

    /// Prepares the wallet of `-dev`, then starts automatic mining, which lasts until the returned tasks are dropped.
    /// The error is a message for the user.
    pub async fn start(
        &self,
        args: &Args,
        wallets: Option<&WalletManager>,
        network: Arc<dyn Network>,
    ) -> Result<JoinSet<()>, String> {
        if let Some(wallets) = wallets.filter(|_| self.preparing.load(Ordering::Acquire)) {
            let prepared = dev_wallet::prepare(wallets, &self.kernel, &self.miner, &self.faucet).await;
            let warnings = prepared.map_err(|error| format!("-dev cannot prepare its wallet: {}", error.message))?;
            warnings.iter().for_each(|warning| args.init_warning(warning));
        }
        self.preparing.store(false, Ordering::Release);

        let mut tasks = JoinSet::new();
        if args.chain() == bitcoin::Network::Regtest {
            let miner = self.miner.clone();
            let settings = self.settings.clone();
            let mempool_added = self.mempool_added.clone();
            let expects_peers = settings.automine() && p2p_options::names_peers(args);
            tasks.spawn(async move {
                if expects_peers {
                    schedule::catch_up(&miner, network.as_ref()).await;
                }
                schedule::on_arrival(miner, settings, network, mempool_added).await;
            });
        }
        if let Some(interval) = self.options.block_interval {
            tasks.spawn(schedule::on_timer(self.miner.clone(), interval));
        }
        Ok(tasks)
    }

    /// The transactions in the mempool for which `-automine` makes no block.
    pub async fn unminable(&self) -> Vec<Txid> {
        self.miner.run(|miner| Ok(Vec::from_iter(miner.unminable().iter().copied()))).await.unwrap_or_default()
    }

    /// For a start from a saved state, which has its wallets already. Returns once the mempool is loaded, since a wallet that
    /// is loaded earlier would send its transactions anew.
    pub async fn resume(&self, unminable: Vec<Txid>) -> Result<(), RpcError> {
        self.preparing.store(false, Ordering::Release);
        dev_wallet::await_mempool(&self.kernel).await?;
        self.miner
            .run(|miner| {
                miner.unminable().extend(unminable);
                Ok(())
            })
            .await
    }

    /// Writes `mempool.dat`, whatever `-persistmempool` says.
    pub fn dump_mempool(&self) -> Result<(), RpcError> {
        miner::call(&self.kernel, "savemempool", &serde_json::json!([])).map(drop)
    }

    /// Makes the next start take over the clock, the estimates and automatic mining. The error is a message for the user.
    pub fn store_settings_for_state(&self, args: &Args) -> Result<(), String> {
        let file = args.datadir_net().join(settings::FILE);
        let content = self.settings.for_state().map_err(|error| error.message)?;
        keyless_durable::replace(&file, &[&content])
            .map_err(|error| format!("Cannot write {}: {error}", file.display()))
    }

    /// With `-automine`, returns once the mempool has been mined.
    pub async fn confirm_submitted(&self) {
        if self.settings.automine() {
            schedule::mine_mempool(&self.miner, self.settings.clone()).await;
        }
    }

    /// Runs Core's `setmocktime`, and makes the clock and the devnet's other members follow it.
    pub fn set_mock_time(
        &self,
        params: &Value,
        call: impl FnOnce() -> Result<String, RpcError>,
    ) -> Result<String, RpcError> {
        let time = devnet::only_argument(params).and_then(|text| text.parse::<i64>().ok()?.try_into().ok());
        match time {
            Some(time) => self.disruption.set_mock_time(time, call),
            // Core says what is wrong.
            None => call(),
        }
    }

    /// Runs one of Core's RPC methods. One that mines takes the miner, like all mining on this node.
    pub fn with_miner<T>(&self, method: &str, call: impl FnOnce() -> T) -> T {
        // `-automine` would undo `invalidateblock`, by mining the block's transactions again.
        if self.settings.automine() && method == "invalidateblock" {
            return self.miner.blocking_lock().ignoring_arrivals(call);
        }

        // Core reports an internal bug if a block takes a package out of the mempool before `submitpackage` has returned.
        let mines_unasked = self.settings.automine() || self.options.block_interval.is_some();
        let needs_miner = keyless_rpc::methods::mines(method) || (mines_unasked && method == "submitpackage");

        let _miner = needs_miner.then(|| self.miner.blocking_lock());
        call()
    }

    /// Pays from the faucet, and returns when the payment is in a block.
    pub async fn faucet(&self, payment: TxOut) -> Result<Txid, RpcError> {
        let faucet = self.faucet.clone();
        self.miner.run(move |miner| Ok(faucet.pay(miner, &[payment])?)).await
    }
}
