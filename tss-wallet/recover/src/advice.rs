//! The instructions that follow an export: how to move every coin with Bitcoin Core.

use std::path::Path;

use crate::descriptors::{self, MAX_RANGE};
use crate::epoch::Epoch;
use crate::imported::{self, Import};
use crate::options::Scan;
use crate::reconstruct::Keys;
use crate::report::{self, MAX_LISTED_DESCRIPTORS};

/// Turns the result of `listunspent` into a line of inputs for each transaction. 200 inputs stay below the standard size. Each
/// descriptor has its own transactions, so that a coin that cannot be signed holds up no other descriptor.
const BATCHES: &str = "group_by(.parent_descs)[] | map({txid, vout}) | range(0; length; 200) as $at | .[$at:$at + 200]";

const CONDITIONS: [&str; 4] = [
    "For their coins, sendall can answer \"complete\": false. It has then sent nothing:",
    "  Other signers: each signs the answer's PSBT (walletprocesspsbt). Then run finalizepsbt and sendrawtransaction.",
    "  older(N): once the coins are that old, repeat the command with {txid, vout, sequence: N}.",
    "  after(N): once that block or time has passed, repeat the command with locktime=N after sendall.",
];

/// The wallets in one file are imported into one wallet of Bitcoin Core.
pub fn after_export(wallets: &[(Epoch, Keys)], scan: &Scan, file: &Path) -> String {
    let Some((first, _)) = wallets.first() else { return String::new() };
    let file = file.display().to_string();
    let extra = wallets.iter().map(|(epoch, _)| descriptors::extra_addresses(epoch, scan)).max().unwrap_or_default();
    let quoted = file.replace('\'', "'\\''");
    let cli = format!("bitcoin-cli -chain={}", first.network.to_core_arg());
    let wallet = format!("{cli} -rpcwallet=recovered");
    let mut lines = Vec::from_iter(wallets.iter().map(|(epoch, _)| report::title(epoch)));
    lines.extend([
        format!("Wrote the private keys to {file}. Anyone who reads that file can spend every coin."),
        String::new(),
        format!("Start bitcoind with -keypool={extra}, which is its gap limit, and import the keys:"),
        format!("  {cli} -named createwallet wallet_name=recovered blank=true"),
        format!("  tr -d '\\n' < '{quoted}' | {wallet} -rpcclienttimeout=0 -stdin importdescriptors"),
        format!("  {wallet} getbalances"),
    ]);
    lines.extend(wallets.iter().map(|(epoch, _)| match epoch.name.as_ref().filter(|_| wallets.len() > 1) {
        Some(name) => format!("Wallet \"{name}\": {}", report::balance(epoch)),
        None => report::balance(epoch),
    }));
    lines.extend([
        format!("Each descriptor covers {extra} addresses beyond the last lease that the inputs know."),
        "If coins are missing, export again with more --extra-addresses, or with --timestamp 0.".to_owned(),
        String::new(),
        "Move the coins to a new wallet now, up to 200 in each transaction:".to_owned(),
        format!("  {wallet} listunspent |"),
        format!("    jq -c '{BATCHES}' |"),
        format!(
            "    while read -r coins; do {wallet} -named sendall recipients='[\"<address of the new wallet>\"]' inputs=\"$coins\"; done"
        ),
        "If bitcoind has no fee estimate, add after sendall: fee_rate=<sat/vB>".to_owned(),
        "Destroy the file only when getbalances shows nothing left and the transactions are confirmed.".to_owned(),
    ]);
    lines.extend(wallets.iter().flat_map(|(epoch, keys)| special_cases(epoch, keys, extra)));
    report::join(&lines)
}

/// The coins of one wallet that the commands may not find or move.
fn special_cases(epoch: &Epoch, keys: &Keys, extra: u32) -> Vec<String> {
    let mut lines = Vec::new();
    let mut scripts = imported::public_descriptors(epoch).unwrap_or_default();
    // Only a descriptor of one key has no list of arguments.
    scripts.retain(|import| import.descriptor.contains(','));
    let has_imported_scripts = !scripts.is_empty() && !keys.imported.is_empty();
    if has_imported_scripts {
        lines.extend(listed("These descriptors may need other signers or have a timelock:", &scripts));
    }
    lines.extend(report::registered(epoch));
    if has_imported_scripts || !epoch.registered.is_empty() {
        lines.extend(CONDITIONS.map(str::to_owned));
    }
    let requests = descriptors::public(epoch).unwrap_or_default();
    let mut ranges = requests.iter().filter_map(|request| request.range);
    if ranges.any(|(start, end)| end.saturating_sub(start).saturating_add(extra) >= MAX_RANGE) {
        lines.push(format!("Warning: bitcoind imports at most {MAX_RANGE} addresses of a descriptor. Start it with a large -keypool to find later ones."));
    }
    if keys.imported.len() < epoch.imported_count {
        lines.push(format!(
            "Warning: the file lacks the imported keys ({}) for which fewer than {} inputs are intact backup files from after \
             the import.",
            epoch.imported_count - keys.imported.len(),
            epoch.threshold
        ));
    }
    lines
}

fn listed(heading: &str, imports: &[Import]) -> Vec<String> {
    let mut lines = vec![String::new(), heading.to_owned()];
    lines.extend(imports.iter().take(MAX_LISTED_DESCRIPTORS).map(|import| format!("  {}", import.descriptor)));
    if imports.len() > MAX_LISTED_DESCRIPTORS {
        lines.push(format!("  and {} more, which --descriptors prints", imports.len() - MAX_LISTED_DESCRIPTORS));
    }
    lines
}
