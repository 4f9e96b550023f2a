//! Runs the programs `ip`, `bridge` and `nft`.

use crate::Error;
use serde_json::Value;
use std::io::Write;
use std::process::{Command, Stdio};

const ERROR_LINES_MAX: usize = 4;

/// Runs `program` with the words of `args` and returns what it printed.
pub fn run(program: &'static str, args: &str, input: &str) -> Result<String, Error> {
    let failed = |error: std::io::Error| Error::Tool(program, error.to_string());
    let mut child = Command::new(program)
        .args(args.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let stdin = child.stdin.take().filter(|_| !input.is_empty());
    // A long batch can fill the pipe of errors before all of it is written.
    let output = std::thread::scope(|scope| {
        if let Some(mut stdin) = stdin {
            // The write fails only if the program ended early, which its status reports.
            scope.spawn(move || stdin.write_all(input.as_bytes()));
        }
        child.wait_with_output().map_err(failed)
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = text.lines().take(ERROR_LINES_MAX).collect();
    Err(Error::Tool(program, lines.join("; ")))
}

/// Runs all `commands`, also those after one that fails: one bad Node must not cut the others off.
pub fn batch(program: &'static str, commands: &[String]) -> Result<(), Error> {
    if commands.is_empty() {
        return Ok(());
    }
    run(program, "-force -batch -", &(commands.join("\n") + "\n")).map(drop)
}

/// The objects that a listing prints as JSON.
pub fn list(program: &'static str, args: &str) -> Result<Vec<Value>, Error> {
    let text = run(program, &format!("-j {args}"), "")?;
    let mut listed: Value = serde_json::from_str(&text).map_err(|e| Error::Tool(program, e.to_string()))?;
    match listed.get_mut("nftables").map(Value::take).unwrap_or(listed) {
        Value::Array(objects) => Ok(objects),
        _ => Err(Error::Tool(program, "the output is not a list".into())),
    }
}

/// Runs blocking `work` off the runtime's threads.
pub async fn unblock(work: impl FnOnce() -> Result<(), Error> + Send + 'static) -> Result<(), Error> {
    tokio::task::spawn_blocking(work).await.map_err(std::io::Error::other)?
}
