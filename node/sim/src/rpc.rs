//! The wallet's RPC methods on a simulated node: the real method table and JSON, without HTTP.
//!
//! A simulated node has no Bitcoin peers, and no kernel except for block headers, so a method that needs them fails.
//! `setsigningpolicy` works, but uses a real thread, which can break replay.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keyless_api::error::RpcError;
use keyless_api::{caller, json};
use keyless_cosigner::env::Chain;
use keyless_rpc::args::Args;
use keyless_rpc::backend::{
    AddedNode, Ban, Control, Ctx, KernelRpc, NetTotals, Network, NetworkInfo, PeerInfo, Services,
};
use keyless_rpc::methods;
use keyless_rpc::table::Handler;
use keyless_wallet::WalletManager;
use keyless_wallet_rpc::Handlers;
use serde_json::Value;

use crate::chain::FakeChain;

/// One user's calls to the only loaded wallet of a node.
#[derive(Clone)]
pub struct Client(Ctx);

impl Client {
    pub fn new(manager: &Arc<WalletManager>, chain: &Arc<FakeChain>, user: &str) -> Self {
        let (host, wallets) = (Arc::new(Host(Arc::clone(chain))), Arc::new(Handlers::new(Arc::clone(manager))));
        let services = Services { kernel: host.clone(), network: host.clone(), control: host, wallets: Some(wallets) };
        Self(Ctx { services: Arc::new(services), user: user.to_owned(), wallet: None, uri: "/".to_owned() })
    }

    /// The same user's calls to one of several loaded wallets.
    pub fn for_wallet(mut self, name: &str) -> Self {
        self.0.wallet = Some(name.to_owned());
        self
    }

    /// `params` is an array, or an object of named arguments.
    pub async fn call(&self, name: &str, params: Value) -> Result<Value, RpcError> {
        Ok(serde_json::from_str(&self.call_text(name, &params.to_string()).await?).unwrap())
    }

    /// The same in JSON text, which keeps the digits of numbers and repeated keys.
    pub async fn call_text(&self, name: &str, params: &str) -> Result<String, RpcError> {
        let method = methods::all(true).find(|method| method.name == name).ok_or_else(RpcError::method_not_found)?;
        if matches!(method.handler, Handler::Kernel | Handler::KernelBrief) {
            return Err(unavailable(name));
        }
        let args = Args::bind(method, json::Value::parse(params).unwrap(), || method.help())?;
        let result = caller::scope(&self.0.user, method.call(self.0.clone(), args)).await?;
        Ok(result.compact())
    }
}

/// The parts of a node around its wallets.
struct Host(Arc<FakeChain>);

fn unavailable(name: &str) -> RpcError {
    RpcError::misc(format!(
        "{name} needs a kernel or Bitcoin peers, which a simulated node lacks; test it with processes"
    ))
}

impl Host {
    /// The fields of `getblockheader` that the wallet's methods read, for a block of the active chain.
    fn header(&self, params: &json::Value) -> Option<String> {
        let [json::Value::Str(hash)] = params.as_arr()? else { return None };
        let block = self.0.block_facts(&hash.parse().ok()?).filter(|block| block.in_active_chain)?;
        let header = serde_json::json!({
            "confirmations": self.0.tip().height - block.height + 1,
            "height": block.height,
            "time": block.time,
            "mediantime": block.median_time,
        });
        Some(header.to_string())
    }
}

impl KernelRpc for Host {
    fn execute(&self, method: &str, params: &json::Value, _: &str, _: &str) -> Result<String, RpcError> {
        let answer = if method == "getblockheader" { self.header(params) } else { None };
        answer.ok_or_else(|| unavailable(method))
    }

    fn help(&self, _: &str) -> Option<String> {
        None
    }

    fn warmup(&self) -> Option<String> {
        None
    }
}

impl Control for Host {
    fn request_shutdown(&self) {}

    fn uptime_secs(&self) -> u64 {
        0
    }

    fn deprecated_rpc_enabled(&self, _: &str) -> bool {
        false
    }

    fn chain(&self) -> bitcoin::Network {
        self.0.network()
    }

    fn time_secs(&self) -> i64 {
        self.0.now() as i64
    }
}

macro_rules! without_peers {
    ($($name:ident($($argument:tt)*) -> $result:ty;)*) => {
        #[async_trait]
        impl Network for Host {
            $(async fn $name(&self, $($argument)*) -> Result<$result, RpcError> {
                Err(unavailable(stringify!($name)))
            })*

            fn v2_transport(&self) -> bool {
                false
            }

            fn default_ban_secs(&self) -> i64 {
                0
            }
        }
    };
}

without_peers! {
    network_info() -> NetworkInfo;
    peers() -> Vec<PeerInfo>;
    connection_count() -> usize;
    ping() -> ();
    totals() -> NetTotals;
    add_node(_: &str, _: bool) -> bool;
    remove_node(_: &str) -> bool;
    connect_once(_: &str, _: bool) -> ();
    add_connection(_: &str, _: &str, _: bool) -> bool;
    disconnect_address(_: &str) -> bool;
    disconnect_id(_: i64) -> bool;
    added_nodes() -> Vec<AddedNode>;
    set_active(_: bool) -> bool;
    banned() -> Vec<Ban>;
    ban(_: &str, _: i64) -> bool;
    unban(_: &str) -> bool;
    clear_bans() -> ();
    advance_schedule(_: Duration) -> ();
    send_message(_: i64, _: &str, _: &[u8]) -> bool;
}
