//! Finds programs, and finds and signals processes through `/proc`.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};

use crate::Result;

/// A shell adds this to the number of the signal that ended a program.
pub const SIGNALLED: i32 = 128;

pub fn own_program() -> Result<PathBuf> {
    std::env::current_exe().map_err(|error| format!("cannot find the program keyless-devnet: {error}"))
}

/// A program beside this one, or else on the `PATH`. A script's `PATH` has links to this program under the same names.
pub fn program(name: &str) -> Result<PathBuf> {
    let (own, path) = (own_program()?, std::env::var_os("PATH").unwrap_or_default());
    std::iter::once(own.with_file_name(name))
        .chain(std::env::split_paths(&path).filter_map(|dir| std::path::absolute(dir.join(name)).ok()))
        .find(|file| file.is_file() && fs::canonicalize(file).is_ok_and(|file| file != own))
        .ok_or_else(|| format!("{name} is neither beside keyless-devnet nor on the PATH. Install it there."))
}

/// Replaces this process. Returns only the reason for a failure.
pub fn exec(command: &mut Command) -> String {
    let error = command.exec();
    format!("cannot run {}: {error}", command.get_program().display())
}

/// The status as a shell reports it.
pub fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| Some(SIGNALLED + status.signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

/// The processes whose command line matches.
pub fn with_arguments(matches: impl Fn(&[&OsStr]) -> bool) -> Vec<u32> {
    find("cmdline", matches)
}

/// The processes that have inherited this variable.
pub fn with_variable(name: &str, value: &OsStr) -> Vec<u32> {
    let entry = [OsStr::new(name), value].join(OsStr::new("="));
    find("environ", |entries| entries.contains(&entry.as_os_str()))
}

fn find(file: &str, matches: impl Fn(&[&OsStr]) -> bool) -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let is_match = |pid: &u32| {
        let bytes = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
        matches(&bytes.split(|byte| *byte == 0).map(OsStr::from_bytes).collect::<Vec<_>>())
    };
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(is_match).collect()
}

/// Sends a signal, such as `TERM`. A process may have ended already, so the caller checks the effect.
pub fn signal(name: &str, pids: &[u32]) {
    if !pids.is_empty() {
        // The shell has kill built in, while a minimal system lacks the program.
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", r#"kill -s "$0" "$@""#, name]).args(pids.iter().map(u32::to_string));
        let _ = shell.process_group(0).stderr(Stdio::null()).status();
    }
}

/// Whether a terminal sends its Ctrl-C to this process's group.
pub fn is_in_foreground() -> bool {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    matches!(fields[..], [_state, _parent, group, _session, _terminal, foreground, ..] if group == foreground)
}
