//! The chain, the mempool and the Bitcoin peers.

use bitcoin::SignedAmount;
use serde::Deserialize;

use super::{btc, optional_btc};

/// `getblockchaininfo`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct ChainInfo {
    pub blocks: i64,
    pub headers: i64,
    pub time: i64,
    pub verificationprogress: f64,
    pub initialblockdownload: bool,
    pub warnings: Warnings,
}

#[derive(Clone, Default, Deserialize)]
#[serde(untagged)]
pub enum Warnings {
    #[default]
    None,
    List(Vec<String>),
    /// With `-deprecatedrpc=warnings`.
    Text(String),
}

impl Warnings {
    pub fn all(&self) -> &[String] {
        match self {
            Self::List(all) => all,
            Self::Text(text) if !text.is_empty() => std::slice::from_ref(text),
            _ => &[],
        }
    }
}

/// `getnetworkinfo`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct NetworkInfo {
    pub connections: i64,
    pub connections_in: i64,
    pub connections_out: i64,
}

/// `getmempoolinfo`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct MempoolInfo {
    pub size: i64,
    pub bytes: i64,
}

/// `getblockheader`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Header {
    pub hash: String,
    pub height: i64,
    pub time: i64,
    #[serde(rename = "nTx")]
    pub transactions: i64,
}

/// `getblock` with verbosity 2.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Block {
    pub hash: String,
    pub height: i64,
    pub time: i64,
    pub confirmations: i64,
    pub size: i64,
    pub previousblockhash: Option<String>,
    pub nextblockhash: Option<String>,
    pub tx: Vec<RawTransaction>,
}

/// `getrawtransaction`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct RawTransaction {
    pub txid: String,
    pub vsize: i64,
    #[serde(default)]
    pub confirmations: i64,
    pub blockhash: Option<String>,
    #[serde(default, deserialize_with = "optional_btc")]
    pub fee: Option<SignedAmount>,
    pub vin: Vec<Input>,
    pub vout: Vec<Output>,
}

/// A coinbase has no `txid`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Input {
    pub txid: Option<String>,
    #[serde(default)]
    pub vout: usize,
    pub prevout: Option<Output>,
}

/// Also the result of `gettxout`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Output {
    #[serde(deserialize_with = "btc")]
    pub value: SignedAmount,
    #[serde(rename = "scriptPubKey")]
    pub script: Script,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Script {
    pub address: Option<String>,
    #[serde(rename = "type")]
    pub kind: String,
}

/// `analyzepsbt`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Analysis {
    pub estimated_vsize: Option<u64>,
}
