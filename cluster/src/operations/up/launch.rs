//! Starts the cluster's process, as a service where systemd runs, and follows its progress.

use crate::host::lock::{self, CommandLock};
use crate::host::progress::{self, Follower, Stage};
use crate::host::start_request;
use crate::host::systemd::{self, Unit};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(10);
/// How often systemd is asked about a process that does not hold the lock.
const UNIT_CHECK: Duration = Duration::from_secs(1);

/// Who has started the cluster's process.
enum Starter {
    ThisCommand(Child),
    Systemd(Unit, Instant),
    Another,
}

/// The options of a start.
#[derive(Default)]
pub struct Launch {
    /// Whether to start the process directly even where systemd runs.
    pub without_systemd: bool,
    /// A lock to release once the process has its own, so that the user can run commands while it waits for the control
    /// plane.
    pub release: Option<CommandLock>,
}

/// Starts the stopped machine with `state`, and returns when its node is Ready.
pub fn start(layout: &Layout, state: &State, how: Launch) -> Result<()> {
    // A service that keeps failing could take the request at any moment.
    systemd::stop(&layout.name)?;
    start_request::write(layout, state)?;
    let errors = progress::open(layout, true)?;
    let lines = Follower::open(layout).ok_or_else(|| Failure::new("the file for the start's progress is gone"))?;
    let starter = if systemd::runs() && !how.without_systemd {
        Unit::install(layout)
            .and_then(Unit::start)
            .map(|unit| Starter::Systemd(unit, Instant::now()))
    } else {
        spawn(layout, errors).map(Starter::ThisCommand)
    };
    let outcome = starter.and_then(|mut starter| {
        let outcome = follow(layout, lines, &mut starter, how.release);
        match &starter {
            // A first start that was undone must leave no service that would create a cluster at the next boot.
            Starter::Systemd(..) if !layout.state_file().exists() => systemd::remove(&layout.name)?,
            Starter::Systemd(unit, _) => unit.enable()?,
            _ => {}
        }
        outcome
    });
    start_request::withdraw(layout).and(outcome)
}

/// Follows a start that another command has begun, from the current position of `lines`.
pub fn join_in(layout: &Layout, lines: Follower) -> Result<()> {
    follow(layout, lines, &mut Starter::Another, None)
}

fn spawn(layout: &Layout, errors: std::fs::File) -> Result<Child> {
    let mut command = Command::new(std::env::current_exe().context(|| "find this program's path")?);
    command.args(["up", "--name", &layout.name, "--foreground", "--report"]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors);
    command.env_remove(systemd::NOTIFY_SOCKET);
    // The proxies are in the request, and a later request may remove them.
    for name in crate::state::config::PROXY_VARIABLES {
        command.env_remove(name).env_remove(name.to_lowercase());
    }
    // SAFETY: setsid is async-signal-safe and touches no memory of this process.
    unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
    command.spawn().context(|| "start the cluster's process")
}

impl Starter {
    /// Returns how the process has ended, if it has.
    fn ended(&mut self, layout: &Layout) -> Result<Option<String>> {
        Ok(match self {
            Starter::ThisCommand(child) => {
                let status = child.try_wait().context(|| "wait for the cluster's process")?;
                status.map(|status| status.to_string())
            }
            _ if lock::holder(layout)?.is_some() => None,
            Starter::Systemd(_, asked) if asked.elapsed() < UNIT_CHECK => None,
            Starter::Systemd(unit, asked) => {
                *asked = Instant::now();
                unit.ended()?
            }
            Starter::Another => Some("it was stopped".into()),
        })
    }
}

fn follow(layout: &Layout, mut lines: Follower, starter: &mut Starter, mut lock: Option<CommandLock>) -> Result<()> {
    let mut failure = None;
    let mut last_words = String::new();
    loop {
        // This is checked first, so that all lines of a process that has ended are read.
        let ended = starter.ended(layout)?;
        for stage in lines.read() {
            drop(lock.take());
            match stage {
                Stage::Step(text) => println!("  {text}"),
                Stage::Ready => return Ok(()),
                Stage::Waiting(why) => return Err(keeps_trying(&why)),
                Stage::Failed(why) => failure = Some(why),
                Stage::Other(text) => last_words = format!(" after {text:?}"),
            }
        }
        match (ended, failure.take()) {
            // Wait for the failed process to exit, so that the command leaves none behind.
            (None, Some(why)) if matches!(starter, Starter::ThisCommand(_)) || lock::holder(layout)?.is_some() => {
                failure = Some(why);
            }
            (_, Some(why)) => return Err(Failure::new(why)),
            (Some(how), None) => {
                return Err(Failure::new(format!(
                    "the cluster's process ended early ({how}){last_words}: see `keelson logs --name {}`",
                    layout.name
                )));
            }
            (None, None) => {}
        }
        std::thread::sleep(POLL);
    }
}

/// Returns the error for a start that keeps trying in the background.
pub fn keeps_trying(why: &str) -> Failure {
    Failure::new(format!(
        "{why}. It keeps trying in the background: see `keelson status`"
    ))
}
