//! Runs commands and waits for conditions. The `machines` tests use this file too.

use keelson_stdx::Backoff;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Bound of a wait when a flow gives none.
pub const WAIT: Duration = Duration::from_secs(60);
/// The pauses between the checks of a wait. Most checks start kubectl, which takes processor time from the other tests.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1)).with_factor(1.25);

/// What a command printed.
#[derive(Debug)]
pub struct Printed {
    pub out: String,
    pub err: String,
    pub ok: bool,
}

impl Printed {
    /// Runs a command with text on its standard input.
    pub fn with_input(mut command: Command, input: &str) -> Self {
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(move || drop(stdin.write_all(input.as_bytes())));
            Printed::of(child.wait_with_output().unwrap())
        })
    }

    pub fn of(o: Output) -> Self {
        Printed {
            out: String::from_utf8_lossy(&o.stdout).into_owned(),
            err: String::from_utf8_lossy(&o.stderr).into_owned(),
            ok: o.status.success(),
        }
    }

    /// The standard output of a command that must have succeeded.
    #[track_caller]
    pub fn success(self, command: &str) -> String {
        assert!(self.ok, "{command}: {}{}", self.out, self.err);
        self.out
    }
}

/// A client from the environment (the test command builds them), else from the PATH.
pub fn tool(variable: &str, name: &str) -> PathBuf {
    std::env::var_os(variable).map_or_else(|| name.into(), PathBuf::from)
}

/// Waits until `look` finds something; fails with `what` and the last thing seen when the bound is over.
pub fn eventually<T>(what: &str, bound: Duration, mut look: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + bound;
    let mut pauses = PAUSES;
    loop {
        match look() {
            Ok(t) => return t,
            Err(seen) if Instant::now() > deadline => panic!("{what}: not within {bound:?}; last seen: {seen}"),
            Err(_) => std::thread::sleep(pauses.next_pause()),
        }
    }
}
