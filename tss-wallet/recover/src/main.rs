//! `keyless-recover`: verifies backups and paper shares offline, and turns t of them into descriptors for Bitcoin Core.
//!
//! It reads the formats of `node/docs/reference/backup-format.md` by itself. Only [`reconstruct`] ever holds a whole key.

mod backup;
mod descriptors;
mod epoch;
mod imported;
mod inputs;
mod options;
mod output;
mod passphrase;
mod reconstruct;
mod report;
mod seal;
mod sheet;
mod typing;
mod words;

use std::alloc::System;
use std::path::Path;
use std::process::ExitCode;

use keyless_text::escape_controls;
use rlimit::Resource;
use zeroizing_alloc::ZeroAlloc;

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
            output::print(&report::describe(&inputs)?)?;
            inputs.single_group().map(drop)
        }
        Action::Paper(sheet) => make_paper(options, sheet),
        Action::ExportKeys(file) => export_keys(options, file),
    }
}

fn make_paper(options: &Options, file: &Path) -> Result<(), Failure> {
    output::ensure_absent(file)?;
    let inputs = Inputs::read(options)?;
    let group = inputs.single_group()?;
    let [share] = group.shares.as_slice() else {
        return Err(Failure::new("--paper", "a paper holds one share. Give the backup of one networked member"));
    };
    output::write_new(file, &sheet::print(&group.epoch))?;
    eprintln!("{}", report::paper_advice(&group.epoch, file));
    output::print(&words::print(&group.epoch, share))
}

fn export_keys(options: &Options, file: &Path) -> Result<(), Failure> {
    output::ensure_absent(file)?;
    let inputs = Inputs::read(options)?;
    let group = inputs.single_group()?;
    let keys = reconstruct::reconstruct_keys(&group.epoch, &group.shares)
        .map_err(|error| Failure::new(group.sources(), error))?;
    let requests = descriptors::private_requests(&group.epoch, &keys, &options.scan)?;
    output::write_new(file, &format!("{requests:#}\n"))?;
    output::print(&report::export_advice(&group.epoch, &keys, &options.scan, file))
}
