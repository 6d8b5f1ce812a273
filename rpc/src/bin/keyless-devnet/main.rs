//! `keyless-devnet`: a quorum of `keylessd` processes on regtest and loopback.
//!
//! It drives the installed `keylessd` and `keyless-cli` as an operator would, and keeps no process of its own.
//!
//! | module | holds |
//! | --- | --- |
//! | `command_line` | commands, options and help |
//! | `member` | one node: its data directory, process and RPC calls |
//! | `devnet` | the directory and its state file |
//! | `configure` | identities, ports and each member's `bitcoin.conf` |
//! | `up` | starting members, and the funded wallet |
//! | `status` | the table of members |
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic))]

mod command_line;
mod configure;
mod devnet;
mod member;
mod status;
mod up;

use std::io::Write as _;
use std::process::ExitCode;

use command_line::{Command, Invocation};
use devnet::{Devnet, Location};

/// The error is a message for the user.
type Result<T> = std::result::Result<T, String>;

const USAGE_ERROR: u8 = 2;

fn main() -> ExitCode {
    let (code, message) = match command_line::parse(std::env::args_os().skip(1)).map(run) {
        Ok(Ok(())) => return ExitCode::SUCCESS,
        Ok(Err(message)) => (ExitCode::FAILURE, message),
        Err(message) => (ExitCode::from(USAGE_ERROR), format!("{message}\nRun keyless-devnet --help for the usage.")),
    };
    let _ = writeln!(std::io::stderr(), "error: {message}");
    code
}

/// Prints a line. A closed pipe must not stop a command half way.
fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

fn run(Invocation { dir, command }: Invocation) -> Result<()> {
    let location = || Location::new(dir.as_deref());
    match command {
        Command::Help => say(command_line::HELP),
        Command::Version => say(concat!("keyless-devnet ", env!("CARGO_PKG_VERSION"))),
        Command::Up(request) => {
            let location = location()?;
            location.create()?;
            let _lock = location.lock()?;
            let mut devnet = Devnet::open_or_create(location, request)?;
            up::up(&mut devnet)?;
            say(&format!("\n{}", status::report(&devnet)));
        }
        Command::Status => say(&status::report(&Devnet::open(location()?)?)),
        Command::Cli { member, words } => {
            let devnet = Devnet::open(location()?)?;
            let member = devnet.member(&member)?;
            if !member.is_running() {
                return Err(format!("{0} is stopped. Run: {1} start {0}", member.name, devnet.location.command));
            }
            return Err(member.exec_cli(&words));
        }
        Command::Start(member) => {
            let devnet = Devnet::open(location()?)?;
            let _lock = devnet.location.lock()?;
            up::start(&devnet, &[devnet.member(&member)?])?;
        }
        Command::Stop(member) => {
            let devnet = Devnet::open(location()?)?;
            let _lock = devnet.location.lock()?;
            member::stop(&[devnet.member(&member)?])?;
        }
        Command::Down => down(location()?, false)?,
        Command::Reset => down(location()?, true)?,
    }
    Ok(())
}

/// Succeeds without a devnet too, so that a script can always clean up.
fn down(location: Location, delete: bool) -> Result<()> {
    let dir = location.dir.display().to_string();
    let Some(devnet) = Devnet::find(location)? else {
        say(&format!("There is no devnet in {dir}."));
        return Ok(());
    };
    let _lock = devnet.location.lock()?;
    member::stop(&devnet.members())?;
    if delete {
        devnet.delete()?;
        say(&format!("Deleted the devnet in {dir}."));
    }
    Ok(())
}
