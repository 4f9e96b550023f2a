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

/// Who has started the process.
enum Starter {
    ThisCommand(Child),
    Systemd(Unit, Instant),
    Another,
}

/// How a start is made.
#[derive(Default)]
pub struct Launch {
    /// Even where systemd runs.
    pub without_systemd: bool,
    /// A lock to release once the process has its own, so that the user can act while it waits for masters.
    pub release: Option<CommandLock>,
}

/// Starts the stopped machine with `state`, and returns when its node is Ready.
pub fn start(layout: &Layout, state: &State, how: Launch) -> Result<()> {
    // A service that keeps failing would take the request at a moment of its own.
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
            // A first start that was undone leaves no service that would create a cluster at the next boot.
            Starter::Systemd(..) if !layout.state_file().exists() => systemd::remove(&layout.name)?,
            Starter::Systemd(unit, _) => unit.enable()?,
            _ => {}
        }
        outcome
    });
    start_request::withdraw(layout).and(outcome)
}

/// Follows a start that somebody else has made, from where `lines` stands.
pub fn join_in(layout: &Layout, lines: Follower) -> Result<()> {
    follow(layout, lines, &mut Starter::Another, None)
}

fn spawn(layout: &Layout, errors: std::fs::File) -> Result<Child> {
    let mut command = Command::new(std::env::current_exe().context(|| "find this program's path")?);
    command.args(["up", "--name", &layout.name, "--foreground", "--report"]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors);
    command.env_remove(systemd::NOTIFY_SOCKET);
    // The request has them, and a later one may take them back.
    for name in crate::state::config::PROXY_VARIABLES {
        command.env_remove(name).env_remove(name.to_lowercase());
    }
    // SAFETY: setsid is async-signal-safe and touches no memory of this process.
    unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
    command.spawn().context(|| "start the cluster's process")
}

impl Starter {
    /// How the process has ended, if it has.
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
    let (mut failure, mut last_words) = (None, String::new());
    loop {
        // Asked first, so that the lines of a process that has ended are all read.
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
            // Until it is gone, the failed start has left a process behind.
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

/// The failure of a start that goes on.
pub fn keeps_trying(why: &str) -> Failure {
    Failure::new(format!(
        "{why}. It keeps trying in the background: see `keelson status`"
    ))
}
