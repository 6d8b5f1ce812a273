//! What the program tells its user.

use std::collections::BTreeSet;
use std::path::Path;

use keyless_text::escape_controls;

use crate::descriptors::{self, MAX_RANGE};
use crate::epoch::{Epoch, Share, ShareKind, fingerprint};
use crate::inputs::{Group, Inputs};
use crate::options::Scan;
use crate::output::Failure;
use crate::reconstruct::Keys;

/// A hardened wildcard has a descriptor for each address.
const MAX_LISTED_DESCRIPTORS: usize = 24;

fn join(lines: &[String]) -> String {
    lines.iter().map(|line| format!("{}\n", escape_controls(line))).collect()
}

fn title(epoch: &Epoch) -> String {
    let name = epoch.name.as_ref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let (network, threshold, members) = (epoch.network.to_core_arg(), epoch.threshold, epoch.members());
    format!(
        "Wallet{name} on {network}, {threshold}-of-{members}, epoch {}, fingerprint {}",
        epoch.number,
        epoch.fingerprint()
    )
}

fn verdict(share: &Share) -> String {
    let Share { source, index, .. } = share;
    match &share.kind {
        ShareKind::Paper => format!("  {source}: member {index}, paper. The share is good."),
        ShareKind::Backup { member, is_encrypted, .. } => {
            let protection = if *is_encrypted { "encrypted" } else { "NOT encrypted" };
            format!("  {source}: member {index} ({}), {protection}. The share is good.", fingerprint(member))
        }
    }
}

fn describe_group(group: &Group) -> Vec<String> {
    let Group { epoch, shares, .. } = group;
    let mut lines = vec![title(epoch)];
    lines.extend(shares.iter().map(verdict));
    if shares.is_empty() {
        lines.push(format!("  {}: the public sheet is good.", group.sources()));
    }
    let members: BTreeSet<u8> = shares.iter().map(|share| share.index).collect();
    lines.push(match usize::from(epoch.threshold).saturating_sub(members.len()) {
        0 => "  These shares are enough to recover the keys. Do not keep them in one place.".to_owned(),
        1 => "  Recovery needs 1 more share of this epoch.".to_owned(),
        missing => format!("  Recovery needs {missing} more shares of this epoch."),
    });
    if shares.iter().any(Share::is_paper) {
        lines.extend(imported_note(epoch).map(|note| format!("  {note}")));
        lines.push(format!("  If this paper is new, run on its member: keyless-cli recordpapershare {}", epoch.number));
    }
    lines
}

fn imported_note(epoch: &Epoch) -> Option<String> {
    let Epoch { imported_count, threshold, .. } = epoch;
    (*imported_count > 0).then(|| {
        format!(
            "Paper does not hold the wallet's imported keys ({imported_count}): they need {threshold} backup files."
        )
    })
}

/// The result of a verification.
pub fn describe(inputs: &Inputs) -> Result<String, Failure> {
    let mut lines: Vec<String> = inputs.groups.iter().flat_map(describe_group).collect();
    if let [group] = inputs.groups.as_slice() {
        let requests = descriptors::public(&group.epoch)?;
        lines.extend([String::new(), "Public descriptors:".to_owned()]);
        for request in requests.iter().take(MAX_LISTED_DESCRIPTORS) {
            lines.push(format!("  {}", request.with_checksum()?));
        }
        if requests.len() > MAX_LISTED_DESCRIPTORS {
            lines.push(format!("  and {} more, which --descriptors prints", requests.len() - MAX_LISTED_DESCRIPTORS));
        }
    }
    Ok(join(&lines))
}

pub fn paper_advice(epoch: &Epoch, sheet: &Path) -> String {
    let sheet = sheet.display();
    let mut lines = vec![
        format!("Wrote the public sheet to {sheet}. Print it, and keep it with the words."),
        "Copy the words below by hand. No passphrase protects them, and no refresh revokes them.".to_owned(),
        format!("Then check your copy: keyless-recover --type-words {sheet}"),
    ];
    lines.extend(imported_note(epoch));
    join(&lines)
}

pub fn export_advice(epoch: &Epoch, keys: &Keys, scan: &Scan, file: &Path) -> String {
    let (file, cli) = (file.display(), format!("bitcoin-cli -chain={}", epoch.network.to_core_arg()));
    let mut lines = vec![
        title(epoch),
        format!("Wrote the private keys to {file}. Anyone who reads that file can spend every coin."),
        String::new(),
        "Move the coins to a new wallet now, and then destroy the file:".to_owned(),
        format!("  {cli} -named createwallet wallet_name=recovered blank=true"),
        format!("  tr -d '\\n' < '{file}' | {cli} -rpcwallet=recovered -rpcclienttimeout=0 -stdin importdescriptors"),
        format!("  {cli} -rpcwallet=recovered getbalances"),
        format!("  {cli} -rpcwallet=recovered sendall '[\"<address of the new wallet>\"]'"),
        "If bitcoind has no fee estimate, add to the last command: null unset <fee rate in sat/vB>".to_owned(),
        String::new(),
        format!(
            "Each descriptor covers {} addresses beyond the last lease that the inputs know.",
            scan.extra_addresses
        ),
        "If coins are missing, destroy the file and export again with more --extra-addresses, or with --timestamp 0."
            .to_owned(),
    ];
    if epoch.leased.as_flattened().iter().any(|end| end.saturating_add(scan.extra_addresses) >= MAX_RANGE) {
        lines.push(format!("Warning: bitcoind imports at most {MAX_RANGE} addresses of a descriptor. Start it with a large -keypool to find later ones."));
    }
    if keys.imported.len() < epoch.imported_count {
        lines.extend(imported_note(epoch).map(|note| format!("Warning: the file lacks the imported keys. {note}")));
    }
    join(&lines)
}
