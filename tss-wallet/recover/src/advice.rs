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

pub fn after_export(epoch: &Epoch, keys: &Keys, scan: &Scan, file: &Path) -> String {
    let (file, extra) = (file.display().to_string(), descriptors::extra_addresses(epoch, scan));
    let quoted = file.replace('\'', "'\\''");
    let cli = format!("bitcoin-cli -chain={}", epoch.network.to_core_arg());
    let wallet = format!("{cli} -rpcwallet=recovered");
    let mut lines = vec![
        report::title(epoch),
        format!("Wrote the private keys to {file}. Anyone who reads that file can spend every coin."),
        String::new(),
        format!("Start bitcoind with -keypool={extra}, which is its gap limit, and import the keys:"),
        format!("  {cli} -named createwallet wallet_name=recovered blank=true"),
        format!("  tr -d '\\n' < '{quoted}' | {wallet} -rpcclienttimeout=0 -stdin importdescriptors"),
        format!("  {wallet} getbalances"),
        report::balance(epoch),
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
    ];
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
        let note = report::imported_note(epoch);
        lines.extend(note.map(|note| format!("Warning: the file lacks the imported keys. {note}")));
    }
    report::join(&lines)
}

fn listed(heading: &str, imports: &[Import]) -> Vec<String> {
    let mut lines = vec![String::new(), heading.to_owned()];
    lines.extend(imports.iter().take(MAX_LISTED_DESCRIPTORS).map(|import| format!("  {}", import.descriptor)));
    if imports.len() > MAX_LISTED_DESCRIPTORS {
        lines.push(format!("  and {} more, which --descriptors prints", imports.len() - MAX_LISTED_DESCRIPTORS));
    }
    lines
}
