//! Runs the user's command as if this process were not in between.

use keelson_stdx::failure::{Context, Failure, Result};
use rustix::process::{Pid, Signal};
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// A shell adds this to the number of the signal that has ended a command.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Runs a command with further variables, passes signals on to it, and returns its exit code.
///
/// Call it on the main thread: the command gets SIGTERM when the thread that started it ends.
pub fn run(command_line: &[OsString], variables: &[(&str, PathBuf)]) -> Result<i32> {
    let (program, arguments) = command_line
        .split_first()
        .ok_or_else(|| Failure::new("give a command after --"))?;
    let step = || format!("run {}", program.display());
    let mut command = Command::new(program);
    command.args(arguments).envs(variables.iter().cloned());
    // SAFETY: prctl is async-signal-safe and touches no memory of this process.
    unsafe { command.pre_exec(|| Ok(rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?)) };
    crate::host::api::block_on(async {
        let mut terminations = signal(SignalKind::terminate()).context(step)?;
        let mut interrupts = signal(SignalKind::interrupt()).context(step)?;
        let mut child = command
            .spawn()
            .map_err(|error| explain(program, &error))
            .context(step)?;
        loop {
            let received = tokio::select! {
                status = child.wait() => {
                    let status = status.context(step)?;
                    return Ok(status.code().unwrap_or(SIGNAL_EXIT_BASE + status.signal().unwrap_or(0)));
                }
                _ = terminations.recv() => Signal::TERM,
                _ = interrupts.recv() => Signal::INT,
            };
            // The terminal has sent Ctrl-C to the command too, and a second one makes test runners skip their cleanup.
            let is_duplicate = received == Signal::INT && is_in_foreground();
            if let Some(pid) = child
                .id()
                .and_then(|id| Pid::from_raw(id.cast_signed()))
                .filter(|_| !is_duplicate)
            {
                rustix::process::kill_process(pid, received).context(step)?;
            }
        }
    })
}

/// Says why a command did not start. The kernel also reports a missing interpreter as a missing file.
fn explain(program: &OsStr, error: &io::Error) -> String {
    let is_missing = error.kind() == io::ErrorKind::NotFound;
    let bytes = program.as_encoded_bytes();
    if is_missing && bytes.contains(&b'/') && Path::new(program).is_file() {
        "its interpreter does not exist: check the line `#!`, and that it does not end with CR LF".into()
    } else if is_missing && bytes.contains(&b' ') {
        format!("{error}: put `sh -c` before a command line for the shell")
    } else {
        error.to_string()
    }
}

fn is_in_foreground() -> bool {
    let terminal = std::fs::File::open("/dev/tty");
    terminal.is_ok_and(|terminal| rustix::termios::tcgetpgrp(terminal) == Ok(rustix::process::getpgrp()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_does_not_start_gets_its_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("script");
        keelson_stdx::atomic::write_unsynced(&script, b"#!/bin/sh\r\ntrue\r\n", 0o755).unwrap();
        let missing = io::Error::from(io::ErrorKind::NotFound);
        assert!(explain(script.as_os_str(), &missing).contains("CR LF"));
        assert!(explain("make && make test".as_ref(), &missing).contains("sh -c"));
        assert_eq!(explain("mkae".as_ref(), &missing), missing.to_string());
    }
}
