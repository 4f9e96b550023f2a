//! Brings a killed or crashed process back on a machine without systemd.
//!
//! The cluster's process starts a copy of itself, which waits for the end of a pipe and then becomes the cluster's
//! process. It does so only while a file names it, so an orderly stop removes that file.

use super::lock::{self, CommandLock};
use crate::state::data::delete;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, waitpid};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io};

/// The environment variable that is set in a watchdog.
const VARIABLE: &str = "KEELSON_WATCHDOG";
/// The pause before a restart, as in the systemd unit.
const RESTART_DELAY: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);

/// The pipe to this process's watchdog. The kernel closes it when the process ends or replaces its binary.
static PIPE: Mutex<Option<ChildStdin>> = Mutex::new(None);

fn pid_file(layout: &Layout) -> PathBuf {
    layout.run.join("watchdog.pid")
}

fn appointed(layout: &Layout) -> Option<Pid> {
    Pid::from_raw(
        fs::read_to_string(pid_file(layout))
            .ok()?
            .parse()
            .ok()
            .filter(|pid| *pid > 0)?,
    )
}

/// Starts a watchdog for this process, in the place of any earlier one.
pub fn start(layout: &Layout) -> Result<()> {
    dismiss(layout)?;
    let mut arguments = std::env::args_os();
    let mut command = Command::new("/proc/self/exe");
    command
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .env(VARIABLE, "1")
        .current_dir("/");
    let mut child = command
        .stdin(Stdio::piped())
        .process_group(0)
        .spawn()
        .context(|| "start the watchdog")?;
    fs::write(pid_file(layout), child.id().to_string()).context(|| "record the watchdog")?;
    *PIPE.lock() = child.stdin.take();
    Ok(())
}

/// Makes sure that the cluster's process is not started again.
pub fn dismiss(layout: &Layout) -> Result<()> {
    // Only a child's id is certain to be still the watchdog's. Any other watchdog ends by itself.
    if let Some(pid) = appointed(layout)
        && let Ok(None) = waitpid(Some(pid), WaitOptions::NOHANG)
    {
        kill_process(pid, Signal::KILL)
            .and_then(|()| waitpid(Some(pid), WaitOptions::empty()))
            .context(|| "end the watchdog")?;
    }
    delete::scratch(&pid_file(layout))
}

/// Returns whether this process was started as a watchdog.
pub fn is_watchdog() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Waits until this watchdog must become the cluster's process, or returns `None` if it was dismissed. Call it before
/// any thread starts.
pub fn wait_for_crash(layout: &Layout) -> Result<Option<CommandLock>> {
    // SAFETY: there is no other thread yet.
    unsafe { std::env::remove_var(VARIABLE) };
    rustix::thread::set_name(c"keelson-watch").context(|| "name the watchdog")?;
    io::copy(&mut io::stdin(), &mut io::sink()).context(|| "wait for the cluster's process")?;
    let is_appointed = || appointed(layout) == Some(getpid());
    let mut last_seen = Instant::now();
    while is_appointed() {
        // A process that replaces its binary keeps the lock.
        if lock::holder(layout)?.is_some() {
            last_seen = Instant::now();
        } else if last_seen.elapsed() >= RESTART_DELAY {
            let command_lock = lock::command(layout, "up")?;
            if is_appointed() && lock::holder(layout)?.is_none() {
                rustix::thread::set_name(c"keelson").context(|| "name the process")?;
                return Ok(Some(command_lock));
            }
        }
        std::thread::sleep(POLL);
    }
    Ok(None)
}
