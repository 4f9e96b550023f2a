//! What every long-running process of the `keelson` binary needs of its machine, under `up` and run alone.
//!
//! It knows no cluster, no data directory and no API object.

pub mod listeners;
pub mod logs;
pub mod machine;
pub mod memory;
pub mod program;

use keelson_stdx::failure::{Context, Failure, Result};
use std::process::Command;

/// Runs a tool of the system; its standard error becomes the failure.
pub fn tool(program: &str, args: &[&str]) -> Result<String> {
    output(Command::new(program).args(args))
}

/// Like [`tool`], for a command that is prepared.
pub fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let args = Vec::from_iter(command.get_args().map(|arg| arg.display().to_string()));
    let out = command.output().context(|| format!("run {program}"))?;
    if out.status.success() {
        return Ok(String::from_utf8_lossy(&out.stdout).into_owned());
    }
    let text = String::from_utf8_lossy(&out.stderr);
    Err(Failure::new(format!("{program} {}: {}", args.join(" "), text.trim())))
}

/// Resolves at SIGTERM or SIGINT.
pub async fn signalled() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut term = signal(SignalKind::terminate()).context(|| "listen for SIGTERM")?;
    let mut int = signal(SignalKind::interrupt()).context(|| "listen for SIGINT")?;
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    Ok(())
}
