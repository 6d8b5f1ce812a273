//! Refuses a configuration file in which Core would skip the co-signer options.
//!
//! Core ignores an option that it does not know, and a byte order mark or a capital letter makes an option unknown. The
//! node would then start without its co-signers, and on regtest give new wallets the embedded quorum.

use std::path::Path;

use keyless_kernel::Args;

use crate::p2p_options::OptionError;

const COSIGNER_OPTIONS: [&str; 4] = ["cosigner", "cosignerbind", "cosignername", "threshold"];
/// A UTF-8 byte order mark, what UTF-16 adds to ASCII, and spaces that come along from web pages.
const INVISIBLE: [char; 5] = ['\u{feff}', '\u{fffd}', '\0', '\u{200b}', '\u{a0}'];

/// A line with an option.
struct Line {
    number: usize,
    /// The section as it was meant, or "".
    section: String,
    /// The option as it was meant.
    option: String,
    value: String,
    /// Why Core skips the line, and the fix.
    fault: Option<String>,
}

/// Checks `bitcoin.conf` and the files that it includes.
pub(super) fn check(args: &Args) -> Result<(), OptionError> {
    let read = |path: &Path| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
    let included = args.get_all("-includeconf").into_iter().map(|name| args.datadir().join(name));
    for path in std::iter::once(args.config_file()).chain(included) {
        let lines = parse(&read(&path));
        let includes_cosigners =
            |name: &str| parse(&read(&args.datadir().join(name))).iter().any(Line::is_about_cosigners);
        if let Some((number, fault)) = first_fault(&lines, &args.chain_name(), &includes_cosigners) {
            let file = path.display();
            return Err(OptionError(format!(
                "{file}, line {number}: co-signer options would be ignored, because {fault}"
            )));
        }
    }
    Ok(())
}

impl Line {
    fn is_about_cosigners(&self) -> bool {
        COSIGNER_OPTIONS.contains(&self.option.as_str())
    }

    /// The chain that the line selects.
    fn chain(&self) -> Option<&str> {
        match self.option.as_str() {
            _ if !self.section.is_empty() || self.value == "0" => None,
            "chain" => Some(&self.value),
            "testnet" => Some("test"),
            chain @ ("regtest" | "signet" | "testnet4") => Some(chain),
            _ => None,
        }
    }
}

/// The first skipped line that costs this node a co-signer option.
fn first_fault<'a>(
    lines: &'a [Line],
    chain: &str,
    includes_cosigners: &dyn Fn(&str) -> bool,
) -> Option<(usize, &'a str)> {
    let adds_cosigners =
        |line: &Line| line.is_about_cosigners() || (line.option == "includeconf" && includes_cosigners(&line.value));
    let adds_to = |line: &Line, chain: &str| (line.section.is_empty() || line.section == chain) && adds_cosigners(line);
    let matters = |line: &&Line| match line.chain() {
        Some(meant) => meant != chain && lines.iter().any(|line| adds_to(line, meant)),
        None => adds_to(line, chain),
    };
    let line = lines.iter().filter(|line| line.fault.is_some()).find(matters)?;
    Some((line.number, line.fault.as_deref()?))
}

fn parse(text: &str) -> Vec<Line> {
    let (mut lines, mut header) = (Vec::new(), "");
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.split('#').next().unwrap_or_default().trim_ascii();
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            header = name;
        } else if let Some((key, value)) = line.split_once('=') {
            let key = key.trim_ascii();
            let (section, option) = key.split_once('.').filter(|_| header.is_empty()).unwrap_or((header, key));
            let fault = fault(key, key, "").or_else(|| fault(header, &format!("[{header}]"), "the section "));
            let value = value.replace(INVISIBLE, "").trim().to_owned();
            lines.push(Line { number, section: meant(section), option: meant(option), value, fault });
        }
    }
    lines
}

fn meant(text: &str) -> String {
    text.replace(INVISIBLE, "").trim().to_ascii_lowercase()
}

fn fault(name: &str, shown: &str, kind: &str) -> Option<String> {
    let fixed = shown.replace(name, &meant(name));
    if name.contains(INVISIBLE) {
        Some(format!(
            "{kind}'{fixed}' has a byte order mark (BOM) or another invisible character. Retype it, and save the file as \
             UTF-8 without a BOM"
        ))
    } else {
        (fixed != shown).then(|| format!("{kind}'{shown}' must be written '{fixed}', in lower case"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(text: &str, chain: &str) -> Option<String> {
        first_fault(&parse(text), chain, &|name| name == "quorum.conf")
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
    fn other_skipped_lines_are_left_to_core() {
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
