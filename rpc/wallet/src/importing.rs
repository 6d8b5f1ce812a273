//! `importdescriptors`. Core's own parser reads the descriptors.
//!
//! A request that fails does not end the others; each has its own answer. Only a value of the wrong JSON type fails the
//! call. Source: Core's `wallet/rpc/backup.cpp`, `ProcessDescriptorImport`.

use keyless_api::error::{Result, RpcError, code};
use keyless_api::json::Value;
use keyless_api_macros::handler;
use keyless_rpc::args::{self, Args};
use keyless_rpc::table::RpcResult;
use keyless_wallet::LoadedWallet;
use keyless_wallet::model::DescriptorRequest;
use tss_wallet::wallet::engine::DescriptorFacts;
use tss_wallet::wallet::imports::Imports;
use tss_wallet::wallet::key_views::HdKeyView;

use super::{params, select};
use crate::Ctx;

/// How long before its time a descriptor may have been paid, seconds.
const TIMESTAMP_WINDOW_S: i64 = 2 * 60 * 60;
/// Scripts of one range at most.
const MAX_RANGE: i64 = 1_000_000;
const NOT_ACTIVE: &str = "Unknown output type, cannot set descriptor to active.";
const NOT_EXPANDABLE: &str =
    "Cannot expand descriptor. Probably because of hardened derivations without private keys provided";
const NO_PRIVATE_KEYS: &str = "Cannot import descriptor without private keys to a wallet with private keys enabled";

#[handler]
async fn importdescriptors(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    select::ensure_not_scanning(&wallet)?;
    select::ensure_unlocked(&wallet)?;
    let requests = args.arr("requests")?;
    let (tip_time, now) = tip_times(&ctx, &wallet).await?;
    let mut lowest = tip_time;
    let mut answers = Answers::default();
    let mut malformed = None;
    for request in requests {
        let mut warnings = Vec::new();
        let read = match timestamp_of(request, now) {
            Ok(timestamp) => {
                lowest = lowest.min(timestamp.max(1));
                read_request(&wallet, request, timestamp.max(1), &mut warnings)
            }
            Err(error) => Err(error),
        };
        let outcome = match read {
            Ok(request) => {
                // The check of an unused() descriptor depends on the keys that came before it.
                if request.branches.iter().any(|branch| !branch.has_scripts) {
                    answers.import_queued(&wallet).await;
                }
                check_request(&wallet, request, &mut warnings)
            }
            Err(error) if matches!(error.code, code::RPC_TYPE_ERROR | code::RPC_MISC_ERROR) => {
                // Unlike Core, still scan for the descriptors that were imported before this one.
                malformed = Some(error);
                break;
            }
            Err(error) => Err(error),
        };
        answers.push(outcome, warnings);
    }
    answers.import_queued(&wallet).await;
    let rescan = answers.rows.iter().any(|answer| answer.error.is_none());
    let mut out = Vec::from_iter(answers.rows.into_iter().map(Answer::into_value));
    if rescan {
        let scanned = wallet.scans().rescan_from(u64::try_from(lowest).unwrap_or_default()).await?;
        let scanned = i64::try_from(scanned).unwrap_or(i64::MAX);
        if scanned > lowest && malformed.is_none() {
            let cause = likely_cause(&ctx).await?;
            for (request, answer) in requests.iter().zip(&mut out) {
                let timestamp = timestamp_of(request, now)?;
                if timestamp < scanned && answer.find("error").is_none() {
                    *answer = incomplete(timestamp, scanned, cause);
                }
            }
        }
    }
    malformed.map_or(Ok(Value::Arr(out)), Err)
}

/// The answer to one request.
struct Answer {
    error: Option<RpcError>,
    warnings: Vec<String>,
}

impl Answer {
    fn into_value(self) -> Value {
        let mut answer = Value::obj().with("success", self.error.is_none());
        if let Some(error) = self.error {
            answer.push("error", error.to_value());
        }
        if !self.warnings.is_empty() {
            answer.push("warnings", Value::arr(self.warnings));
        }
        answer
    }
}

/// The answers so far. Requests are queued and imported together, so that their private keys take one ceremony.
#[derive(Default)]
struct Answers {
    rows: Vec<Answer>,
    /// Each with the position of its row.
    queued: Vec<(usize, DescriptorRequest)>,
}

impl Answers {
    fn push(&mut self, outcome: Result<DescriptorRequest>, warnings: Vec<String>) {
        let error = outcome.map(|request| self.queued.push((self.rows.len(), request))).err();
        self.rows.push(Answer { error, warnings });
    }

    async fn import_queued(&mut self, wallet: &LoadedWallet) {
        if self.queued.is_empty() {
            return;
        }

        let rows = Vec::from_iter(self.queued.iter().map(|(position, request)| (*position, request.desc.clone())));
        let requests = self.queued.drain(..).map(|(_, request)| request).collect();
        for ((position, text), outcome) in rows.into_iter().zip(wallet.imports().import_descriptors(requests).await) {
            let row = &mut self.rows[position];
            match outcome {
                Ok(done) => row.warnings.extend((done == Imports::NotActive).then(|| NOT_ACTIVE.to_owned())),
                // Core quotes the descriptor as it was given. A cause marks the quorum's answers, of which a wait for approval
                // is the usual one, so those must not put private keys into a client's logs.
                Err(error) if error.cause.is_some() => {
                    let branches = wallet.engine().inspect(&text).unwrap_or_default();
                    let public = Vec::from_iter(branches.into_iter().map(|branch| branch.normalized));
                    row.error = Some(not_added(&public.join("', '"), &error));
                }
                Err(error) => row.error = Some(not_added(&text, &error)),
            }
        }
    }
}

fn not_added(text: &str, error: &RpcError) -> RpcError {
    error.reworded(format!("Could not add descriptor '{text}': {}", error.message))
}

/// What Core thinks of blocks that are missing.
async fn likely_cause(ctx: &Ctx) -> Result<&'static str> {
    let info = Value::parse(&ctx.kernel("getblockchaininfo", Value::Arr(Vec::new())).await?).unwrap_or_default();
    if info.member("pruned").as_bool() == Some(true) {
        return Ok(
            " This error could be caused by pruning or data corruption (see bitcoind log for details) and could \
                   be dealt with by downloading and rescanning the relevant blocks (see -reindex option and \
                   rescanblockchain RPC).",
        );
    }
    let states = Value::parse(&ctx.kernel("getchainstates", Value::Arr(Vec::new())).await?).unwrap_or_default();
    if states.member("chainstates").as_arr().is_some_and(|states| states.len() > 1) {
        return Ok(" This error is likely caused by an in-progress assumeutxo background sync. Check logs or \
                   getchainstates RPC for assumeutxo background sync progress and try again later.");
    }
    Ok(" This error could potentially caused by data corruption. If the issue persists you may want to reindex (see \
        -reindex option).")
}

/// The answer for a descriptor whose time lies in what could not be looked at.
fn incomplete(timestamp: i64, scanned: i64, cause: &str) -> Value {
    let failed = scanned - TIMESTAMP_WINDOW_S - 1;
    let text = format!(
        "Rescan failed for descriptor with timestamp {timestamp}. There was an error reading a block from time {failed}, \
         which is after or within {TIMESTAMP_WINDOW_S} seconds of key creation, and could contain transactions pertaining \
         to the desc. As a result, transactions and coins using this desc may not appear in the wallet.{cause}"
    );
    Value::obj().with("success", false).with("error", RpcError::misc(text).to_value())
}

/// Time and median time of the block that the wallet has come to.
async fn tip_times(ctx: &Ctx, wallet: &LoadedWallet) -> Result<(i64, i64)> {
    let tip = select::query(wallet, |ledger| ledger.tip().unwrap_or_default().hash)?;
    let answer = ctx.kernel("getblockheader", Value::arr([tip.to_string()])).await?;
    let header = Value::parse(&answer).unwrap_or_default();
    let number = |key: &str| header.member(key).as_i64().unwrap_or_default();
    Ok((number("time"), number("mediantime")))
}

fn timestamp_of(request: &Value, now: i64) -> Result<i64> {
    match request.find("timestamp") {
        Some(value @ Value::Num(_)) => args::int_of(value),
        Some(Value::Str(text)) if text == "now" => Ok(now),
        Some(other) => Err(RpcError::type_error(format!(
            "Expected number or \"now\" timestamp value for key. got type {}",
            other.type_name()
        ))),
        None => Err(RpcError::type_error("Missing required timestamp field for key")),
    }
}

/// What is asked for besides the descriptor.
struct Wanted {
    active: bool,
    internal: Option<bool>,
    label: String,
    labelled: bool,
}

fn wanted(request: &Value) -> Result<Wanted> {
    let flag = |key: &str| request.find(key).map(args::bool_of).transpose();
    Ok(Wanted {
        active: flag("active")?.unwrap_or(false),
        label: params::label(request.member("label"))?,
        labelled: request.find("label").is_some(),
        internal: flag("internal")?,
    })
}

/// One element of the argument `requests`.
struct Request<'a> {
    text: &'a str,
    timestamp: i64,
    wanted: Wanted,
    /// One, or as many as a multipath step has branches.
    branches: Vec<DescriptorFacts>,
    range: Range,
}

fn read_request<'a>(
    wallet: &LoadedWallet,
    request: &'a Value,
    timestamp: i64,
    warnings: &mut Vec<String>,
) -> Result<Request<'a>> {
    let text = match request.find("desc") {
        Some(desc) => args::str_of(desc)?,
        None => return Err(RpcError::invalid_parameter("Descriptor not found.")),
    };
    let wanted = wanted(request)?;
    let branches = wallet.engine().inspect(text);
    let branches = branches.map_err(|error| RpcError::invalid_address_or_key(error.message))?;
    if wanted.internal.is_some() && branches.len() > 1 {
        return Err(RpcError::invalid_address_or_key(
            "Cannot have multipath descriptor while also specifying 'internal'",
        ));
    }
    let range = range_of(wallet, request, is_ranged(&branches), warnings)?;
    Ok(Request { text, timestamp, wanted, branches, range })
}

fn is_ranged(branches: &[DescriptorFacts]) -> bool {
    branches.first().is_some_and(|branch| branch.ranged)
}

/// Checks that a request suits the wallet.
fn check_request(wallet: &LoadedWallet, request: Request<'_>, warnings: &mut Vec<String>) -> Result<DescriptorRequest> {
    let Request { text, timestamp, wanted, branches, range } = request;
    refuse_combinations(text, &wanted, &branches, wallet.settings().private_keys_enabled)?;
    branches.iter().try_for_each(|branch| check_branch(wallet, branch, warnings))?;

    Ok(DescriptorRequest {
        desc: text.to_owned().into(),
        timestamp: u64::try_from(timestamp).unwrap_or(1),
        active: wanted.active,
        internal: wanted.internal.unwrap_or(false),
        label: Some(wanted.label),
        range: Some(range.start..range.end),
        next_index: Some(range.next),
    })
}

/// Checks that one branch of a descriptor suits the wallet.
fn check_branch(wallet: &LoadedWallet, branch: &DescriptorFacts, warnings: &mut Vec<String>) -> Result<()> {
    if !branch.expands {
        return Err(RpcError::wallet(NOT_EXPANDABLE));
    }
    warnings.extend(branch.warnings.iter().cloned());
    if !wallet.settings().private_keys_enabled {
        return Ok(());
    }
    if !branch.has_private_keys {
        return Err(RpcError::wallet(NO_PRIVATE_KEYS));
    }
    if !branch.has_all_private_keys {
        warnings
            .push("Not all private keys provided. Some wallet functionality may return unexpected errors".to_owned());
    }
    let is_given = |known: &HdKeyView| known.has_private && branch.hd_keys.iter().any(|key| key.xpub == known.xpub);
    if !branch.has_scripts && select::query(wallet, |ledger| ledger.hd_keys())?.iter().any(is_given) {
        return Err(RpcError::wallet(
            "Cannot import an unused() descriptor when its private key is already in the wallet",
        ));
    }
    Ok(())
}

fn refuse_combinations(text: &str, wanted: &Wanted, branches: &[DescriptorFacts], takes_keys: bool) -> Result<()> {
    let bad = |text: &str| Err(RpcError::invalid_parameter(text));
    if wanted.active && !is_ranged(branches) {
        return bad("Active descriptors must be ranged");
    }
    if wanted.labelled && branches.len() > 1 {
        return bad("Multipath descriptors should not have a label");
    }
    if wanted.labelled && is_ranged(branches) {
        return bad("Ranged descriptors should not have a label");
    }
    if wanted.labelled && wanted.internal == Some(true) {
        return bad("Internal addresses should not have a label");
    }
    if wanted.active && text.starts_with("combo(") {
        return Err(RpcError::wallet("Combo descriptors cannot be set to active"));
    }
    if branches.first().is_some_and(|branch| branch.has_private_keys) && !takes_keys {
        return Err(RpcError::wallet("Cannot import private keys to a wallet with private keys disabled"));
    }
    if text.starts_with("unused(") && !takes_keys {
        return Err(RpcError::wallet("Cannot import unused() to wallet without private keys enabled"));
    }
    Ok(())
}

struct Range {
    start: u32,
    /// The index after the last.
    end: u32,
    next: u32,
}

fn range_of(wallet: &LoadedWallet, request: &Value, ranged: bool, warnings: &mut Vec<String>) -> Result<Range> {
    let given = request.find("range");
    if !ranged {
        return match given {
            Some(_) => Err(RpcError::invalid_parameter("Range should not be specified for an un-ranged descriptor")),
            None => Ok(Range { start: 0, end: 1, next: 0 }),
        };
    }
    let (start, end) = match given {
        Some(range) => parse_range(range)?,
        None => {
            warnings.push("Range not given, using default keypool range".to_owned());
            (0, i64::from(wallet.settings().keypool_size))
        }
    };
    let next = request.find("next_index").map(args::int_of::<i64>).transpose()?.unwrap_or(start);
    if !(start..end).contains(&next) {
        return Err(RpcError::invalid_parameter("next_index is out of range"));
    }
    // Not above 2^31, as was checked.
    let index = |value: i64| u32::try_from(value).map_err(|_| RpcError::invalid_parameter("End of range is too high"));
    Ok(Range { start: index(start)?, end: index(end)?, next: index(next)? })
}

/// Core's `ParseDescriptorRange`; the end is made exclusive.
fn parse_range(value: &Value) -> Result<(i64, i64)> {
    let bad = RpcError::invalid_parameter;
    let (low, high) = match value {
        Value::Num(_) => (0, args::int_of::<i64>(value)?),
        Value::Arr(pair) if pair.len() == 2 => {
            let (low, high) = (args::int_of::<i64>(value.item(0))?, args::int_of::<i64>(value.item(1))?);
            if low > high {
                return Err(bad("Range specified as [begin,end] must not have begin after end"));
            }
            (low, high)
        }
        _ => return Err(bad("Range must be specified as end or as [begin,end]")),
    };
    if low < 0 {
        return Err(bad("Range should be greater or equal than 0"));
    }
    if high >> 31 != 0 {
        return Err(bad("End of range is too high"));
    }
    if high >= low + MAX_RANGE {
        return Err(bad("Range is too large"));
    }
    Ok((low, high + 1))
}
