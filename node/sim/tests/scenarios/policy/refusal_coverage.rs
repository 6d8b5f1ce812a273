//! Checks that every refusal reason is mentioned by a test that triggers it. A new variant without a test fails here.

use std::path::{Path, PathBuf};

/// The error enums and their source files.
const REASONS: [(&str, &str); 14] = [
    ("Refusal", "node/src/quorum/refusal.rs"),
    ("GuardError", "node/src/quorum/guard.rs"),
    ("OpenError", "node/src/quorum/sessions.rs"),
    ("WireError", "node/src/quorum/wire.rs"),
    ("AuditError", "tss-wallet/src/audit.rs"),
    ("CertificateError", "tss-wallet/src/keys/certificate.rs"),
    ("Denial", "tss-wallet/src/policy.rs"),
    ("DkgError", "tss-wallet/src/dkg/error.rs"),
    ("EnvelopeError", "tss-wallet/src/envelope.rs"),
    ("NonceError", "tss-wallet/src/sign/nonces.rs"),
    ("PolicyError", "tss-wallet/src/policy.rs"),
    ("RedealRefusal", "tss-wallet/src/redeal/params.rs"),
    ("RosterError", "tss-wallet/src/roster.rs"),
    ("SignError", "tss-wallet/src/sign/error.rs"),
];

/// Variants that no test can trigger.
const CANNOT_FIRE: [&str; 1] = [
    // Only fields of fixed types are encoded.
    "GuardError::Encode",
];

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// Extracts the variant names of an enum from its rustfmt-formatted source.
fn variants<'a>(source: &'a str, name: &str) -> Vec<&'a str> {
    let body = source.split_once(&format!("pub enum {name} {{\n")).unwrap().1.split_once("\n}").unwrap().0;
    let names =
        body.lines().filter_map(|line| line.strip_prefix("    ").filter(|line| line.starts_with(char::is_uppercase)));
    names.map(|line| line.split(|letter: char| !letter.is_alphanumeric()).next().unwrap()).collect()
}

#[test]
fn every_refusal_reason_has_a_test() {
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR").unwrap();
    let root = Path::new(&manifest).parent().unwrap();
    let mut tests = String::new();
    for place in ["node/tests", "tss-wallet/tests", "node/src", "tss-wallet/src"] {
        let mut paths = Vec::new();
        sources(&root.join(place), &mut paths);
        for path in paths.into_iter().filter(|path| !path.ends_with("named.rs")) {
            let text = std::fs::read_to_string(&path).unwrap();
            let whole = path.strip_prefix(root).unwrap().iter().any(|step| step == "tests" || step == "tests.rs");
            let part = if whole { Some(text.as_str()) } else { text.split_once("mod tests {").map(|(_, tests)| tests) };
            tests.extend(part);
        }
    }
    let is_named = |reason: &str| {
        let mut rest = tests.split(reason).skip(1);
        rest.any(|after| !after.starts_with(|letter: char| letter.is_alphanumeric()))
    };
    let (mut count, mut unnamed) = (0, Vec::new());
    for (name, path) in REASONS {
        let source = std::fs::read_to_string(root.join(path)).unwrap();
        for variant in variants(&source, name) {
            let reason = format!("{name}::{variant}");
            count += 1;
            if !is_named(&reason) && !CANNOT_FIRE.contains(&reason.as_str()) {
                unnamed.push(reason);
            }
        }
    }
    assert!(count > 100, "{count}");
    assert_eq!(unnamed, Vec::<String>::new(), "reasons that no test names");
}
