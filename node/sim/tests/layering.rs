//! The top-level modules of the co-signer and the wallet form layers, in the order of the table in each crate's `lib.rs`.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn crate_dir(name: &str) -> PathBuf {
    Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).with_file_name(name)
}

fn rust_files(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] }).collect()
}

fn leading_name(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap()
}

/// The modules in the first column of the crate's table, lowest layer first.
fn layers(lib: &str) -> Vec<&str> {
    let cells = lib.lines().filter_map(|line| line.strip_prefix("//! | "));
    cells.filter_map(|cell| cell.trim_start_matches('[').strip_prefix('`')).map(leading_name).collect()
}

/// What follows each `crate::` in the code, and each `super::` that leads to the crate's root from this depth.
fn imports(source: &str, depth: usize) -> BTreeSet<String> {
    let mut code = String::new();
    let mut root = "super::".repeat(depth);
    for line in source.lines().filter(|line| !line.trim_start().starts_with("//")) {
        if line == "mod tests {" {
            root.push_str("super::");
        }
        code.push_str(&line.replace(&root, "crate::"));
    }
    let mut names = BTreeSet::new();
    for path in code.split("crate::").skip(1) {
        let group = path.strip_prefix('{').map(|group| group.split('}').next().unwrap());
        let firsts = group.map_or_else(|| vec![path], |group| group.split(',').collect());
        names.extend(firsts.into_iter().map(|first| leading_name(first.trim()).to_owned()));
    }
    names.remove("");
    names
}

fn violations(name: &str) -> Vec<String> {
    let src = crate_dir(name).join("src");
    let lib = fs::read_to_string(src.join("lib.rs")).unwrap();
    let layers = layers(&lib);
    let mut found = Vec::new();
    for file in rust_files(&src).into_iter().filter(|file| !file.ends_with("lib.rs")) {
        let path = file.strip_prefix(&src).unwrap();
        let module = leading_name(path.to_str().unwrap());
        let layer = layers.iter().position(|layer| *layer == module);
        let layer = layer.unwrap_or_else(|| panic!("{module} is missing from the table in {name}/src/lib.rs"));
        for import in imports(&fs::read_to_string(&file).unwrap(), path.components().count()) {
            // A re-export of the root is no layer, and could hide a higher one.
            if !layers[..=layer].contains(&import.as_str()) {
                found.push(format!("{} imports crate::{import}", path.display()));
            }
        }
    }
    found
}

#[test]
fn cosigner_modules_import_only_lower_layers() {
    assert_eq!(violations("cosigner"), Vec::<String>::new());
}

#[test]
fn wallet_modules_import_only_lower_layers() {
    assert_eq!(violations("wallet"), Vec::<String>::new());
}

#[test]
fn every_form_of_import_is_seen() {
    let source = "use crate::a::X;\nuse crate::{\n    b,\n    c::Y,\n};\n// crate::no\nsuper::super::d::f(super::e());";
    assert_eq!(Vec::from_iter(imports(source, 2)), ["a", "b", "c", "d"]);
}

#[test]
fn cosigner_depends_on_neither_the_kernel_nor_rpc_and_nothing_ships_the_simulation() {
    let dependencies = |name: &str| {
        let manifest = fs::read_to_string(crate_dir(name).join("Cargo.toml")).unwrap();
        manifest.split("[dev-dependencies]").next().unwrap().to_owned()
    };
    assert!(["keyless-kernel", "keyless-rpc"].iter().all(|barred| !dependencies("cosigner").contains(barred)));
    assert!(
        ["keyless-kernel", "keyless-rpc", "keyless-p2p"].iter().all(|barred| !dependencies("signer").contains(barred))
    );
    assert!(["signer", "cosigner", "wallet", "."].iter().all(|name| !dependencies(name).contains("keyless-sim")));
}

#[test]
fn signer_modules_import_only_lower_layers() {
    assert_eq!(violations("signer"), Vec::<String>::new());
}
