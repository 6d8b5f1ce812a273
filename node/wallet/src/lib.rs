//! The wallet service: loads a node's wallets, keeps them in step with the chain, fills their address pools and makes
//! their payments.
//!
//! A wallet's ledger is `tss_wallet::wallet::Wallet`, behind a mutex that is held briefly and never across an `await`.
//! Key shares belong to [`keyless_cosigner`], whose `env` also supplies the clock, spawning and randomness. Operations
//! return typed errors, and only `rpc` converts them to RPC errors.
//!
//! The modules form layers, lowest first. Each imports only modules listed before it.
//!
//! | Module | Owns |
//! | --- | --- |
//! | `set_aside` | moving files out of the way without deleting them |
//! | `node_files` | the node's own files in the data directory |
//! | `core_wallet` | the reader of Bitcoin Core's wallet files |
//! | `chain_view` | the interface to the node's chain and mempool |
//! | `feed` | the queue of chain events |
//! | `database` | the error for failures of a wallet's database |
//! | `failure` | the stored error of a failed payment |
//! | `disk` | wallets on disk: names, locations, `wallet.dat` and the backup format |
//! | `passphrase_file` | the files of `-walletpassphrasefile` |
//! | `options` | the settings that all wallets share |
//! | `ledger` | a loaded wallet's ledger, its lock, and its notices for `-walletnotify` and webhooks |
//! | `prune_lock` | the locks that make pruning wait for the wallets |
//! | `quorum` | a loaded wallet's share and quorum |
//! | `releases` | the releases with known faults, and the members that run one |
//! | `catch_up` | whether a member has caught up with the others |
//! | `lineage` | a wallet's predecessors and successors on this node |
//! | `open_coins` | the coins whose spend is not confirmed, for warnings |
//! | `gossip` | transactions for the other members' mempools |
//! | `chain_sync` | chain events, and the scans that close the ledger's gaps |
//! | `imports` | imports of descriptors and proven transactions |
//! | `address_pool` | address leases and the addresses handed out |
//! | `limits` | the limits that ordinary use reaches, and their warnings |
//! | `lost_leases` | the wider look-ahead after a forced restore |
//! | `transaction_fact` | what a member publishes about a transaction, and whether that shows it as sent |
//! | `broadcast` | recording, submission and rebroadcast of signed transactions |
//! | `replication` | the ledger's changes as replicated facts, and the other members' facts in the ledger |
//! | `signer` | signing requests for transactions, PSBTs and messages |
//! | `fallback` | the export for a fallback key's holder, and the warnings about that key |
//! | `fees` | fee rate selection |
//! | `payments` | funding, sends, idempotent and background payments, fee bumps |
//! | `backup` | backups, `-backupdir`, checkpoints, watch-only exports, and the records of the last backup and paper |
//! | `passphrase` | encryption of the share and the relock timer |
//! | `policy` | the signing policy and the audit log |
//! | `approvals` | the operator's answers to requests |
//! | `people` | what the console's people mean for a wallet: audit entries, a removed person's approvals, a warning |
//! | `membership` | refresh, reshare and suspension |
//! | `retirement` | the move to a fresh key, and the warnings of an exposed or retired wallet |
//! | `health` | the verdict on whether a wallet can sign |
//! | `warnings` | the list of a wallet's warnings |
//! | `freeze` | the emergency stop |
//! | `status` | that verdict for RPC and `/ready`, and metrics |
//! | `loaded_wallet` | one loaded wallet, composed of the components above |
//! | `manager` | the set of wallets: start, create, load, restore, migrate, repair, delete |
//! | `errors` | the typed errors, exported for the simulation |
//! | `rpc` | the traits of `keyless_rpc`, its result types and all RPC error codes |
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic))]

mod address_pool;
mod approvals;
mod backup;
mod broadcast;
mod catch_up;
mod chain_sync;
pub mod chain_view;
mod core_wallet;
mod database;
mod disk;
pub mod errors;
mod failure;
mod fallback;
mod feed;
mod fees;
mod freeze;
mod gossip;
mod health;
mod imports;
mod ledger;
mod limits;
mod lineage;
mod loaded_wallet;
mod lost_leases;
mod manager;
mod membership;
pub mod node_files;
mod open_coins;
mod options;
mod passphrase;
mod passphrase_file;
mod payments;
mod people;
mod policy;
mod prune_lock;
mod quorum;
mod releases;
mod replication;
mod retirement;
mod rpc;
mod set_aside;
mod signer;
mod status;
mod transaction_fact;
mod warnings;

pub use chain_view::ChainView;
pub use disk::roots::Roots;
pub use feed::{ChainFeed, FeedEvent};
pub use imports::record::DescriptorRecord;
pub use ledger::Undelivered;
pub use loaded_wallet::LoadedWallet;
pub use manager::{StartError, WalletManager};
pub use options::{PortOptions, SetupOptions, WalletOptions};
pub use passphrase_file::PassphraseFile;
pub use quorum::{Keys, Quorum};
pub use rpc::changes::approval_request;
pub use status::{Snapshot, WalletSnapshot, WalletWarnings};
