//! What `rpc` asks of the node, answered: Core's handlers ([`KernelBackend`]), the process ([`Process`]), the Bitcoin
//! network ([`network::NetworkBackend`]).

pub mod network;

use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::{Amount, Network, TxOut, Txid};
use keyless_api::error::RpcError;
use keyless_api::json::Value;
use keyless_api::payments::PsbtVersion;
use keyless_api::people::Directory;
use keyless_api::regtest::IndexerAddresses;
use keyless_kernel::{Args, Kernel, RpcCall};
use keyless_rpc::backend::{Control, KernelRpc, RegtestControl, RestReply, StateControl, ZmqNotification};
use keyless_wallet::WalletManager;

use crate::alerts::WebhookStatus;
use crate::console;
use crate::indexer::options::Start;
use crate::metrics::{Snapshot, metrics};
use crate::publisher::Publisher;
use crate::publisher::options::Wanted;
use crate::regtest::{Regtest, devnet, relay};
use crate::rpc_backend::network::NetworkBackend;

/// Core's RPC table.
#[derive(Clone)]
pub struct KernelBackend {
    kernel: Kernel,
    regtest: Arc<Regtest>,
    /// `None` on other chains.
    regtest_network: Option<Arc<NetworkBackend>>,
    wallets: Option<Arc<WalletManager>>,
}

impl KernelBackend {
    pub fn new(
        kernel: Kernel,
        regtest: Arc<Regtest>,
        regtest_network: Option<Arc<NetworkBackend>>,
        wallets: Option<Arc<WalletManager>>,
    ) -> Self {
        Self { kernel, regtest, regtest_network, wallets }
    }
}

impl KernelRpc for KernelBackend {
    fn execute(&self, method: &str, params: &Value, user: &str, uri: &str) -> Result<String, RpcError> {
        if let ("pruneblockchain", Some(wallets)) = (method, &self.wallets) {
            // This method is not brief, so it runs where blocking is allowed.
            tokio::runtime::Handle::current().block_on(wallets.prepare_pruning());
        }
        let call = RpcCall { method, params, uri, user, peer: "", v2: true };
        let run = || self.kernel.rpc(call).map_err(|failure| RpcError::new(failure.code, failure.message));
        let result = match self.regtest_network.as_ref().and_then(|network| network.handle()) {
            Some(_) if method == "setmocktime" => self.regtest.set_mock_time(params, run),
            Some(network) => devnet::on_all_members(&self.kernel, method, params, || {
                let call = || self.regtest.with_miner(method, run);
                relay::in_step_with_peers(network, &self.kernel, method, call)
            }),
            None => run(),
        };
        if let ("mockscheduler", Ok(_), Some(wallets)) = (method, &result, &self.wallets) {
            wallets.rebroadcast_due();
        }
        result
    }

    fn help(&self, method: &str) -> Option<String> {
        let params = Value::arr((!method.is_empty()).then_some(method));
        let text = self.kernel.rpc(RpcCall::internal("help", &params)).ok()?;
        let text: String = serde_json::from_str(&text).ok()?;
        (!text.starts_with("help: unknown command: ")).then_some(text)
    }

    fn warmup(&self) -> Option<String> {
        self.kernel.warmup().or_else(|| self.regtest.warmup())
    }

    fn rest(&self, target: &str, body: &[u8]) -> Result<RestReply, RpcError> {
        let reply = self.kernel.rest(target, body).map_err(|error| RpcError::misc(error.to_string()))?;
        Ok(RestReply { status: reply.status, content_type: reply.content_type, body: reply.body })
    }
}

/// The process itself: start time, options, stop.
pub struct Process {
    kernel: Kernel,
    args: Args,
    wallets: Option<Arc<WalletManager>>,
    publisher: Arc<Publisher>,
    console: Arc<console::Switch>,
    regtest: Arc<Regtest>,
    webhooks: WebhookStatus,
    states: Arc<dyn StateControl>,
    started: Instant,
    asmap_hash: Option<sha256::Hash>,
}

impl Process {
    #[expect(clippy::too_many_arguments, reason = "one for each part of the node")]
    pub fn new(
        kernel: Kernel,
        args: Args,
        wallets: Option<Arc<WalletManager>>,
        publisher: Arc<Publisher>,
        console: Arc<console::Switch>,
        regtest: Arc<Regtest>,
        webhooks: WebhookStatus,
        states: Arc<dyn StateControl>,
    ) -> Self {
        let asmap = crate::rpc_options::file_option(&args, "-asmap").and_then(|file| std::fs::read(file).ok());
        let asmap_hash = asmap.map(|bytes| sha256::Hash::hash(&bytes));
        Self {
            kernel,
            args,
            wallets,
            publisher,
            console,
            regtest,
            webhooks,
            states,
            started: Instant::now(),
            asmap_hash,
        }
    }
}

#[async_trait]
impl Control for Process {
    fn request_shutdown(&self) {
        self.kernel.request_shutdown();
    }

    fn max_rpc_connections(&self) -> Option<usize> {
        let name = "-rpcmaxconnections";
        self.args.is_set(name).then(|| crate::rpc_options::at_least_one(&self.args, name, 1))
    }

    fn max_open_files(&self) -> Option<usize> {
        rlimit::Resource::NOFILE.get().ok().and_then(|(soft, _)| usize::try_from(soft).ok())
    }

    fn regtest(&self) -> Option<Arc<dyn RegtestControl>> {
        self.is_regtest().then(|| Arc::clone(&self.regtest.disruption) as _)
    }

    fn states(&self) -> Option<Arc<dyn StateControl>> {
        self.is_regtest().then(|| Arc::clone(&self.states))
    }

    fn asmap_version(&self) -> Option<String> {
        self.asmap_hash.map(|hash| hash.to_string())
    }

    fn uptime_secs(&self) -> u64 {
        self.started.elapsed().as_secs()
    }

    fn deprecated_rpc_enabled(&self, name: &str) -> bool {
        self.args.get_all("-deprecatedrpc").iter().any(|enabled| enabled == name)
    }

    fn is_strict(&self) -> bool {
        self.args.get_bool("-strictrpc", false)
    }

    fn psbt_version(&self) -> PsbtVersion {
        crate::rpc_options::psbt_version(&self.args).unwrap_or_default()
    }

    fn mempool_min_fee(&self) -> Amount {
        let sat_per_kvb = self.kernel.mempool_info().map(|info| info.min_fee_sat_kvb.max(info.min_relay_sat_kvb));
        // The mempool is unreadable only while the node stops.
        Amount::from_sat(sat_per_kvb.unwrap_or(0))
    }

    fn chain(&self) -> Network {
        self.args.chain()
    }

    fn time_secs(&self) -> i64 {
        self.kernel.time()
    }

    fn not_ready(&self) -> Option<String> {
        if self.args.chain() != Network::Regtest && self.kernel.is_initial_download().unwrap_or(true) {
            return Some("initial block download".to_owned());
        }
        self.wallets.as_ref()?.not_ready()
    }

    fn zmq_notifications(&self) -> Vec<ZmqNotification> {
        let shown = |wanted: Wanted| ZmqNotification {
            kind: wanted.topic.kind(),
            address: wanted.address,
            high_water_mark: wanted.high_water_mark,
        };
        self.publisher.active().into_iter().map(shown).collect()
    }

    fn indexer_addresses(&self) -> IndexerAddresses {
        self.regtest.indexer.addresses()
    }

    fn start_indexer(&self) -> Result<IndexerAddresses, RpcError> {
        self.regtest.indexer.open(Start::OnDemand).map_err(RpcError::misc)
    }

    fn console_link(&self, user: &str) -> Option<String> {
        self.console.link(user)
    }

    fn people(&self) -> Option<Arc<dyn Directory>> {
        Some(self.console.people()?)
    }

    async fn enable_console(&self) -> Result<(), RpcError> {
        self.console.enable().await.map_err(RpcError::misc)
    }

    async fn faucet(&self, payment: TxOut) -> Result<Txid, RpcError> {
        self.regtest.faucet(payment).await
    }

    async fn transaction_submitted(&self) {
        self.regtest.confirm_submitted().await;
    }

    fn metrics(&self) -> Option<String> {
        let figures = self.wallets.as_ref().map(|wallets| wallets.snapshot()).unwrap_or_default();
        let keyless_wallet::Snapshot { sessions, wallets, warnings } = figures;
        let webhook_lags_secs = self.webhooks.lags_secs();
        let mut now = Snapshot { sessions, wallets, warnings, webhook_lags_secs, ..Snapshot::default() };
        if let Ok(tip) = self.kernel.tip() {
            now.height = tip.height;
            let time = self.kernel.block_info(&tip.hash).ok().flatten().map(|info| i64::from(info.header.time));
            let lag = time.map_or(0, |time| self.kernel.time().saturating_sub(time));
            now.lag_seconds = u64::try_from(lag).unwrap_or(0);
        }
        if let Ok(mempool) = self.kernel.mempool_info() {
            (now.mempool_transactions, now.mempool_bytes) = (mempool.count, mempool.bytes);
        }
        Some(metrics().render(&now))
    }
}
