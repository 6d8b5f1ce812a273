//! The kernel as wallets and co-signers see it: [`ChainView`] over [`Kernel`].
//!
//! Owns no state. Calls that fail because the node is stopping answer as if nothing were known; what depends on them
//! fails then, and loses nothing.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use bitcoin::bip158::BlockFilter;
use bitcoin::consensus::{deserialize, serialize};
use bitcoin::hashes::Hash;
use bitcoin::p2p::message_filter::CFilter;
use bitcoin::{Amount, Block, BlockHash, Network, OutPoint, Script, Transaction, TxOut, Txid};
use keyless_cosigner::env::chain::Chain;
use keyless_durable as durable;
use keyless_kernel::mempool::{Acceptance, EstimateBasis, RejectKind};
use keyless_kernel::{Args, Kernel, KernelError, MempoolAncestry, RpcCall};
use keyless_p2p::bitcoin::Handle;
use keyless_p2p::cosigners::SetupCode;
use keyless_p2p::cosigners::address::Parts;
use keyless_wallet::chain_view::{
    Ancestry, BlockFacts, BlockRef, ChainView, Estimate, MempoolEntry, MempoolRefusal, MempoolState, Tested, Utxo,
};
use keyless_wallet::model::FeeReason;
use serde_json::Value;
use tss_wallet::wallet::engine::ScriptEngine;
use tss_wallet::wallet::spend::fees::FeeRate as PerKvb;

use crate::member_files::{self, settings_copy};
use crate::regtest::estimates::FeeEstimates;
use crate::rpc_backend::network::NetworkBackend;

/// Core's reason when signatures or scripts alone fail; everything else is checked before them.
const SCRIPTS_FAIL: &str = "mempool-script-verify-flag-failed";

/// The list of wallets that Keyless loads at start, in `settings.json`.
pub const WALLET_SETTING: &str = "keylesswallet";
/// The list that bitcoind loads. Keyless loads it too, and never adds to it.
pub const BITCOIND_WALLET_SETTING: &str = "wallet";
/// What `addcosigner` has put on the allow-list, there too.
pub const COSIGNER_SETTING: &str = "cosigner";

/// Held from reading a list of `settings.json` until it is written.
static SETTINGS: Mutex<()> = Mutex::new(());

/// [`ChainView`] over the kernel of this process.
#[derive(Debug, Clone)]
pub struct KernelView {
    kernel: Kernel,
    args: Args,
    genesis: BlockHash,
    /// In seconds since 1970. An entry from `mempool.dat` keeps its earlier time.
    started: u64,
    estimates: Arc<FeeEstimates>,
    network: Weak<NetworkBackend>,
}

impl KernelView {
    pub fn new(kernel: Kernel, args: Args, estimates: Arc<FeeEstimates>, network: Weak<NetworkBackend>) -> Self {
        let genesis = bitcoin::constants::genesis_block(args.chain()).block_hash();
        let started = u64::try_from(kernel.time()).unwrap_or(0);
        Self { kernel, args, genesis, started, estimates, network }
    }
}

fn or_empty<T: Default>(result: Result<T, KernelError>) -> T {
    result.unwrap_or_else(|error| {
        tracing::debug!(target: "walletdb", %error, "the kernel did not answer");
        T::default()
    })
}

impl Chain for KernelView {
    fn scripts(&self) -> Arc<dyn ScriptEngine> {
        Arc::new(keyless_kernel::scripts::CoreScripts)
    }

    fn network(&self) -> Network {
        self.args.chain()
    }

    fn genesis(&self) -> BlockHash {
        self.genesis
    }

    fn now(&self) -> u64 {
        u64::try_from(self.kernel.time()).unwrap_or(0)
    }

    fn tip(&self) -> BlockRef {
        let tip = self.kernel.tip().map(|tip| BlockRef { hash: tip.hash, height: tip.height });
        tip.unwrap_or(BlockRef { hash: BlockHash::all_zeros(), height: 0 })
    }

    fn is_initial_block_download(&self) -> bool {
        self.kernel.is_initial_download().unwrap_or(true)
    }

    fn active_hash(&self, height: u32) -> Option<BlockHash> {
        or_empty(self.kernel.block_hash(height))
    }

    fn block_facts(&self, hash: &BlockHash) -> Option<BlockFacts> {
        or_empty(self.kernel.block_info(hash)).map(|info| BlockFacts {
            hash: info.hash,
            parent: info.header.prev_blockhash,
            height: info.height,
            time: info.header.time,
            median_time: info.median_time,
            in_active_chain: info.in_active_chain,
        })
    }

    fn output(&self, outpoint: &OutPoint) -> Option<TxOut> {
        if let Some(coin) = or_empty(self.kernel.coin(outpoint, false)) {
            return Some(coin.output);
        }
        let entry = or_empty(self.kernel.mempool_tx(&outpoint.txid))?;
        entry.tx.output.get(usize::try_from(outpoint.vout).ok()?).cloned()
    }

    fn mempool_transaction(&self, txid: &Txid) -> Option<Transaction> {
        or_empty(self.kernel.mempool_tx(txid)).map(|entry| entry.tx)
    }

    fn mempool_spender(&self, coin: &OutPoint) -> Option<Transaction> {
        self.mempool_transaction(&or_empty(self.kernel.mempool_spender(coin))?)
    }

    fn submit(&self, transaction: &Transaction, relay: bool) -> Result<(), MempoolRefusal> {
        let submitted = self.kernel.broadcast(&serialize(transaction), Amount::ZERO, relay);
        submitted.map_err(|error| MempoolRefusal(error.to_string()))
    }

    fn test_accept(&self, transaction: &Transaction) -> Tested {
        match self.kernel.accept_tx(&serialize(transaction), true) {
            Ok(Acceptance::Accepted(_) | Acceptance::AlreadyKnown { .. } | Acceptance::OtherWitness(_)) => {
                Tested::Accepted
            }
            Ok(Acceptance::Rejected(rejection)) if rejection.reason.starts_with(SCRIPTS_FAIL) => Tested::ScriptsFail,
            Ok(Acceptance::Rejected(rejection)) if rejection.kind == RejectKind::MissingInputs => Tested::MissingInputs,
            Ok(Acceptance::Rejected(rejection)) => Tested::Refused(rejection.to_string()),
            Err(error) => Tested::Refused(error.to_string()),
        }
    }

    fn mempool_state(&self) -> Option<MempoolState> {
        let sequence = self.kernel.mempool_info().ok()?.sequence;
        Some(MempoolState { tip: self.tip().hash, sequence })
    }
}

impl ChainView for KernelView {
    fn release_memory(&self) {
        keyless_kernel::memory::give_back();
    }

    fn read_block(&self, hash: &BlockHash) -> Option<Block> {
        or_empty(self.kernel.read_block(hash))
    }

    fn prune_height(&self) -> Option<u32> {
        self.kernel.chain_state().ok().filter(|state| state.pruned).and_then(|state| state.prune_height)
    }

    fn is_pruning(&self) -> bool {
        self.args.get_int("-prune").is_some_and(|target| target > 0)
    }

    fn set_prune_lock(&self, name: &str, height: Option<u32>) {
        or_empty(self.kernel.set_prune_lock(name, height));
    }

    fn is_block_invalid(&self, hash: &BlockHash) -> bool {
        or_empty(self.kernel.block_info(hash)).is_some_and(|info| info.failed)
    }

    fn expects_blocks(&self) -> bool {
        self.is_initial_block_download() || self.kernel.best_header().map_or(true, |header| !header.in_active_chain)
    }

    fn has_peers(&self) -> bool {
        self.network.upgrade().is_some_and(|network| network.handle().is_some_and(Handle::has_peers))
    }

    fn first_height_since(&self, time: u64) -> Option<u32> {
        // Without an answer, no block may be left out of a scan.
        self.kernel.first_height_since(i64::try_from(time).unwrap_or(i64::MAX)).unwrap_or(Some(0))
    }

    fn walk_utxo_set(&self, visit: &mut dyn FnMut(&[Utxo]) -> bool) -> bool {
        or_empty(self.kernel.walk_utxo_set(visit))
    }

    fn block_filter(&self, height: u32, hash: &BlockHash) -> Option<BlockFilter> {
        let payload = or_empty(self.kernel.filters(height, hash))?.pop()?;
        Some(BlockFilter { content: deserialize::<CFilter>(&payload).ok()?.filter })
    }

    fn is_block_pending(&self, height: u32) -> bool {
        let info = self.active_hash(height).and_then(|hash| or_empty(self.kernel.block_info(&hash)));
        info.is_some_and(|block| block.tx_count == 0)
    }

    fn background_sync_target(&self, missing: &BlockHash) -> Option<u32> {
        let info = |hash: &BlockHash| or_empty(self.kernel.block_info(hash));
        // A pruned block keeps its transaction count.
        let missing = info(missing).filter(|block| block.in_active_chain && block.tx_count == 0)?;
        let is_stored =
            |height: &u32| self.active_hash(*height).and_then(|hash| info(&hash)).is_some_and(|block| block.have_data);
        let tip = self.tip().height;
        // The background sync ends at the snapshot's base, so the blocks above it need no visit.
        let top = or_empty(self.kernel.historical_range()).map_or(tip, |range| tip.min(range.base.0 + 1));
        Some((missing.height..top).rev().take_while(is_stored).last().unwrap_or(top))
    }

    fn script_asm(&self, script: &Script) -> String {
        let params = keyless_api::json::Value::arr([script.to_hex_string()]);
        let answer = self.kernel.rpc(RpcCall::internal("decodescript", &params)).ok();
        let decoded: Option<Value> = answer.and_then(|text| serde_json::from_str(&text).ok());
        let asm = decoded.as_ref().and_then(|value| value.get("asm")).and_then(Value::as_str);
        asm.unwrap_or_default().to_owned()
    }

    fn is_new_in_mempool(&self, txid: &Txid) -> bool {
        or_empty(self.kernel.mempool_tx(txid)).is_some_and(|entry| entry.time >= self.started)
    }

    fn mempool(&self) -> Vec<MempoolEntry> {
        let listed = or_empty(self.kernel.mempool_list());
        let entry = |listing: keyless_kernel::mempool::MempoolListing| {
            let entry = or_empty(self.kernel.mempool_tx(&listing.txid))?;
            Some(MempoolEntry { transaction: entry.tx, time: entry.time })
        };
        listed.into_iter().filter_map(entry).collect()
    }

    fn mempool_ancestry(&self, txid: &Txid) -> Option<Ancestry> {
        let found = or_empty(self.kernel.mempool_ancestry(txid))?;
        let MempoolAncestry { ancestors, cluster, size_vbytes, fees } = found;
        Some(Ancestry { count: ancestors, cluster, size_vbytes, fees })
    }

    fn has_mempool_descendants(&self, txid: &Txid) -> bool {
        or_empty(self.kernel.mempool_has_descendants(txid))
    }

    fn bump_fees(&self, coins: &[OutPoint], rate: PerKvb) -> Vec<Amount> {
        if coins.is_empty() {
            return Vec::new();
        }
        let mut fees = or_empty(self.kernel.bump_fees(coins, rate.0));
        fees.resize(coins.len(), Amount::ZERO);
        fees
    }

    fn combined_bump_fee(&self, coins: &[OutPoint], rate: PerKvb) -> Option<Amount> {
        if coins.is_empty() {
            return Some(Amount::ZERO);
        }
        or_empty(self.kernel.combined_bump_fee(coins, rate.0))
    }

    fn fits_cluster_limits(&self, transaction: &Transaction) -> bool {
        self.kernel.fits_cluster_limits(transaction).unwrap_or(true)
    }

    fn estimate_fee(&self, target_blocks: u32, conservative: bool) -> Option<Estimate> {
        let target = u16::try_from(target_blocks).unwrap_or(u16::MAX);
        let (estimate, basis) = self.kernel.estimate_fee(target, conservative).ok()?;
        if let Some((rate, _)) = self.estimates.get(target, estimate.sat_kvb.is_some()) {
            return Some(Estimate { rate: PerKvb(rate.to_sat()), reason: FeeReason::Fallback });
        }

        let reason = match basis? {
            EstimateBasis::HalfTarget => FeeReason::HalfEstimate,
            EstimateBasis::Target => FeeReason::FullEstimate,
            EstimateBasis::DoubleTarget => FeeReason::DoubleEstimate,
            EstimateBasis::LongerHorizon => FeeReason::Conservative,
        };
        Some(Estimate { rate: PerKvb(estimate.sat_kvb?), reason })
    }

    fn mempool_min_fee(&self) -> PerKvb {
        PerKvb(self.kernel.mempool_info().map_or(0, |info| info.min_fee_sat_kvb))
    }

    fn relay_min_fee(&self) -> PerKvb {
        PerKvb(self.kernel.mempool_info().map_or(0, |info| info.min_relay_sat_kvb))
    }

    fn incremental_fee(&self) -> PerKvb {
        PerKvb(self.kernel.mempool_info().map_or(0, |info| info.incremental_sat_kvb))
    }

    fn flush_notifications(&self) {
        or_empty(self.kernel.sync_notifications());
    }

    fn set_load_on_startup(&self, wallet: &str, load: bool) -> bool {
        let _alone = SETTINGS.lock().unwrap_or_else(PoisonError::into_inner);
        let is_in = |setting: &&str| self.listed(setting).iter().any(|name| name == wallet);
        let mut lists = [WALLET_SETTING, BITCOIND_WALLET_SETTING].into_iter().filter(is_in);
        if load {
            let add =
                || self.write_list(WALLET_SETTING, [self.listed(WALLET_SETTING), vec![wallet.to_owned()]].concat());
            return lists.next().is_some() || add();
        }
        lists.all(|list| self.write_list(list, self.listed(list).into_iter().filter(|name| name != wallet).collect()))
    }

    fn take_from_bitcoind_list(&self, matches: &dyn Fn(&str) -> bool) {
        let _alone = SETTINGS.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut taken, left): (Vec<_>, Vec<_>) =
            self.listed(BITCOIND_WALLET_SETTING).into_iter().partition(|name| matches(name));
        if taken.is_empty() {
            return;
        }
        let own = self.listed(WALLET_SETTING);
        taken.retain(|name| !own.contains(name));
        // In this order, a crash leaves a wallet on both lists and never on neither.
        if self.write_list(WALLET_SETTING, [taken, own].concat()) {
            self.write_list(BITCOIND_WALLET_SETTING, left);
        }
    }

    fn set_cosigner(&self, peer: &str, cosigner: Option<&str>) -> Result<(), &'static str> {
        let _alone = SETTINGS.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.listed(COSIGNER_SETTING);
        let mut values = before.clone();
        values.retain(|value| !is_of_peer(value, peer));
        let others = self.args.get_all("-cosigner").into_iter().filter(|value| is_of_peer(value, peer)).count();
        let configured = others > before.len() - values.len();
        values.extend(cosigner.map(str::to_owned));
        if values != before && !self.write_list(COSIGNER_SETTING, values) {
            return Err("settings.json could not be written: this change is lost at the next start");
        }
        if configured && cosigner.is_none() {
            return Err(
                "it is also named in the configuration (-cosigner); remove it there, or it returns at the next start",
            );
        }
        Ok(())
    }

    fn save_setting(&self, option: &str, value: &str) -> bool {
        let _alone = SETTINGS.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.args.setting(option);
        let saved = self.write_setting(option, &Value::from(value));
        if !saved {
            // Core keeps the value in memory, and would write it along with the next change.
            let _ = self.args.write_setting(option, before.as_deref().unwrap_or("null"));
        }
        saved
    }
}

impl KernelView {
    fn listed(&self, setting: &str) -> Vec<String> {
        settings_list(&self.args, setting)
    }

    fn write_list(&self, setting: &str, values: Vec<String>) -> bool {
        self.write_setting(setting, &Value::from(values))
    }

    fn write_setting(&self, setting: &str, value: &Value) -> bool {
        let written = self.args.write_setting(setting, &value.to_string());
        // Whoever was taken off the list must not be on it after a power failure.
        let file =
            self.args.datadir_net().join(self.args.get("-settings").unwrap_or_else(|| "settings.json".to_owned()));
        if written.is_ok()
            && let Err(error) = durable::sync(&file)
        {
            tracing::warn!(file = %file.display(), %error, "settings.json could not be synced to the disk");
        }
        written.inspect_err(|error| tracing::warn!(%error, "settings.json could not be written")).is_ok()
            && settings_copy::save(&self.args, &member_files::locate(&self.args))
                .inspect_err(|error| tracing::warn!("{error}"))
                .is_ok()
    }
}

/// A list of `settings.json`; one string is a list of one.
pub fn settings_list(args: &Args, setting: &str) -> Vec<String> {
    match args.setting(setting).and_then(|text| serde_json::from_str::<Value>(&text).ok()) {
        Some(Value::Array(values)) => values.iter().filter_map(|value| value.as_str().map(str::to_owned)).collect(),
        Some(Value::String(value)) => vec![value],
        _ => Vec::new(),
    }
}

/// Whether a `-cosigner` value names a peer.
pub fn is_of_peer(value: &str, peer: &str) -> bool {
    value.parse::<SetupCode>().map_or_else(|_| Parts::of(value).peer == peer, |code| code.peer().to_string() == peer)
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::events::Events;

    #[test]
    fn of_changes_of_the_settings_at_once_none_is_lost() {
        let dir = tempfile::tempdir().unwrap();
        let datadir = format!("-datadir={}", dir.path().display());
        let args = Args::parse(&["keylessd", datadir.as_str(), "-regtest", "-printtoconsole=0"]).unwrap();
        Kernel::prepare(&args).unwrap();
        Kernel::lock_directories().unwrap();
        let kernel = Kernel::start(&args, Arc::new(Events::default())).unwrap();
        let view = KernelView::new(kernel.clone(), args, Arc::default(), Weak::new());
        std::thread::scope(|scope| {
            for thread in 0..4 {
                let view = &view;
                scope.spawn(move || {
                    for number in 0..5 {
                        let name = format!("{thread}-{number}");
                        assert!(view.set_load_on_startup(&name, true));
                        view.set_cosigner(&name, Some(&name)).unwrap();
                    }
                });
            }
        });
        for setting in [WALLET_SETTING, COSIGNER_SETTING] {
            assert_eq!(settings_list(&args, setting).len(), 20, "{setting}");
        }
        kernel.interrupt().unwrap();
        kernel.shutdown().unwrap();
    }
}
