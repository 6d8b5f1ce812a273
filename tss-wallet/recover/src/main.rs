//! `keyless-recover`: verifies backups and paper shares offline, and turns t of them into descriptors for Bitcoin Core.
//!
//! It reads the formats of `node/docs/reference/backup-format.md` by itself. Only [`reconstruct`] ever holds a whole key.

mod advice;
mod backup;
mod descriptors;
mod epoch;
mod group;
mod imported;
mod inputs;
mod lagrange;
mod ledger;
mod options;
mod output;
mod passphrase;
mod reconstruct;
mod report;
mod seal;
mod sheet;
mod transcript;
mod typing;
mod words;

use std::alloc::System;
use std::path::Path;
use std::process::ExitCode;

use keyless_text::escape_controls;
use rlimit::Resource;
use zeroizing_alloc::ZeroAlloc;

use crate::epoch::Evidence;
use crate::inputs::Inputs;
use crate::options::{Action, Options};
use crate::output::Failure;

/// Wipes each heap block when it is freed: keys pass through strings and JSON values.
#[global_allocator]
static ALLOCATOR: ZeroAlloc<System> = ZeroAlloc(System);

const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let options = match Options::parse(std::env::args_os().skip(1)) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("Error: {}. Run keyless-recover --help.", escape_controls(&error.to_string()));
            return ExitCode::from(EXIT_USAGE);
        }
    };
    match run(&options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("Error: {}", escape_controls(&failure.to_string()));
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<(), Failure> {
    Resource::CORE.set(0, 0).map_err(|error| Failure::new("core dumps cannot be turned off", error))?;
    match &options.action {
        Action::Help => output::print(options::HELP),
        Action::Version => output::print(&format!("keyless-recover {}\n", env!("CARGO_PKG_VERSION"))),
        Action::Descriptors => {
            let epoch = inputs::public_data(&options.files)?;
            output::print(&format!("{:#}\n", descriptors::public_requests(&epoch, &options.scan)?))
        }
        Action::Verify => {
            let inputs = Inputs::read(options)?;
            output::print(&report::describe(&inputs, &options.scan)?)?;
            group::single(&inputs.groups)?;
            let cause = "it has the faults above. Replace what is damaged; --export-keys needs only enough good shares";
            if inputs.are_faultless() { Ok(()) } else { Err(Failure::new("the input", cause)) }
        }
        Action::Paper(sheet) => make_paper(options, sheet),
        Action::ExportKeys(file) => export_keys(options, file),
    }
}

fn make_paper(options: &Options, file: &Path) -> Result<(), Failure> {
    output::ensure_absent(file)?;
    let inputs = Inputs::read(options)?;
    let group = group::single(&inputs.groups)?;
    let [share] = group.shares.as_slice() else {
        return Err(Failure::new("--paper", "a paper holds one share. Give the backup of one networked member"));
    };
    // A new sheet's checksum would vouch for whatever is on it.
    let statement = group.epoch.statement.filter(|_| group.epoch.evidence >= Evidence::Checksum);
    let (Some(statement), [Some(ecdsa), Some(schnorr)]) = (statement, share.roots) else {
        return Err(Failure::new(group.sources(), "too much is lost to make a paper. Use a backup or another sheet"));
    };
    group.epoch.fallback.terms().map_err(|error| Failure::new(group.sources(), error))?;
    reconstruct::confirm_roots(&group.epoch, &group.shares).map_err(|error| Failure::new(group.sources(), error))?;
    let sheet = sheet::print(&group.epoch);
    if sheet.len() > inputs::MAX_TEXT_BYTES {
        return Err(Failure::new(
            group.sources(),
            "its registered descriptors are too long for a sheet. Keep backup files",
        ));
    }
    output::write_new(file, &sheet)?;
    eprintln!("{}", report::paper_advice(&group.epoch, file));
    output::print(&words::print(&group.epoch, &statement, share.index, &[ecdsa, schnorr]))
}

fn export_keys(options: &Options, file: &Path) -> Result<(), Failure> {
    output::ensure_absent(file)?;
    let inputs = Inputs::read(options)?;
    let (group, left_out) = group::best(&inputs.groups)?;
    inputs::warn(&left_out);
    let keys = reconstruct::reconstruct_keys(&group.epoch, &group.shares)
        .map_err(|error| Failure::new(group.sources(), error))?;
    let requests = descriptors::private_requests(&group.epoch, &keys, &options.scan)?;
    output::write_new(file, &format!("{requests:#}\n"))?;
    output::print(&advice::after_export(&group.epoch, &keys, &options.scan, file))
}
