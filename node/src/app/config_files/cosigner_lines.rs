//! Finds the line of a configuration file for which Core would skip the co-signer options.
//!
//! Core ignores an option that it does not know, and a byte order mark or a capital letter makes an option unknown. The
//! node would then start without its co-signers, and on regtest give new wallets the embedded quorum.

use super::lines::Line;

const COSIGNER_OPTIONS: [&str; 4] = ["cosigner", "cosignerbind", "cosignername", "threshold"];

pub(super) fn is_about_cosigners(line: &Line) -> bool {
    COSIGNER_OPTIONS.contains(&line.option.as_str())
}

/// The chain that a line selects.
fn chain_of(line: &Line) -> Option<&str> {
    match line.option.as_str() {
        _ if !line.section.is_empty() || line.value == "0" => None,
        "chain" => Some(&line.value),
        "testnet" => Some("test"),
        chain @ ("regtest" | "signet" | "testnet4") => Some(chain),
        _ => None,
    }
}

/// The first skipped line that costs this node a co-signer option.
pub(super) fn first_fault<'a>(
    lines: &'a [Line],
    chain: &str,
    includes_cosigners: &dyn Fn(&str) -> bool,
) -> Option<(usize, &'a str)> {
    let adds_cosigners =
        |line: &Line| is_about_cosigners(line) || (line.option == "includeconf" && includes_cosigners(&line.value));
    let adds_to = |line: &Line, chain: &str| (line.section.is_empty() || line.section == chain) && adds_cosigners(line);
    let matters = |line: &&Line| match chain_of(line) {
        Some(meant) => meant != chain && lines.iter().any(|line| adds_to(line, meant)),
        None => adds_to(line, chain),
    };
    let line = lines.iter().filter(|line| line.fault.is_some()).find(matters)?;
    Some((line.number, line.fault.as_deref()?))
}

#[cfg(test)]
mod tests {
    use super::super::lines::parse;
    use super::*;

    fn refusal(text: &str, chain: &str) -> Option<String> {
        first_fault(&parse(text.as_bytes()), chain, &|name| name == "quorum.conf")
            .map(|(number, fault)| format!("{number}: {fault}"))
    }

    #[test]
    fn a_skipped_line_that_costs_a_cosigner_option_is_named() {
        for (text, chain, expected) in [
            ("\u{feff}cosigner=a", "regtest", "1: 'cosigner' has a byte order mark"),
            ("\u{feff}regtest.cosigner=a", "regtest", "1: 'regtest.cosigner' has a byte order mark"),
            ("[regtest]\r\n\r\n  CoSigner = a # b\r\n", "regtest", "3: 'CoSigner' must be written 'cosigner'"),
            ("[signet]\nThreshold=2", "signet", "2: 'Threshold' must be written 'threshold'"),
            ("[Regtest]\ncosignerbind=a", "regtest", "2: the section '[Regtest]' must be written '[regtest]'"),
            ("\u{feff}regtest=1\n[regtest]\ncosigner=a", "main", "1: 'regtest' has a byte order mark"),
            ("Chain=signet\n[signet]\ncosigner=a", "main", "1: 'Chain' must be written 'chain'"),
            ("\u{feff}includeconf=quorum.conf", "regtest", "1: 'includeconf' has a byte order mark"),
        ] {
            let refusal = refusal(text, chain).unwrap_or_default();
            assert!(refusal.starts_with(expected), "{text:?}: {refusal}");
        }
    }

    #[test]
    fn other_skipped_lines_cost_no_cosigner_option() {
        for (text, chain) in [
            ("\u{feff}server=1\n[regtest]\ncosigner=a", "regtest"),
            ("\u{feff}regtest=1\n[regtest]\ncosigner=a", "regtest"),
            ("\u{feff}regtest=1\n[regtest]\nrpcport=1", "main"),
            ("\u{feff}includeconf=other.conf", "regtest"),
            ("[main]\nCosigner=a\n[regtest]\n#Cosigner=a", "regtest"),
        ] {
            assert_eq!(refusal(text, chain), None, "{text:?}");
        }
    }
}
