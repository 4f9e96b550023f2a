//! Starts the long-lived processes of a local cluster, and finds them again.

use keelson_stdx::atomic;
use keelson_stdx::failure::{Context, Failure, Result};
use nix::sched::{CloneFlags, setns};
use rustix::thread::{CapabilitiesSecureBits, set_capabilities_secure_bits};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The index of the start time among the fields that follow the name in `/proc/PID/stat`.
const START_TIME_FIELD: usize = 19;

/// A file that names one process. It also has the boot and the start time, because process IDs are reused.
pub struct ProcessRecord(pub PathBuf);

fn identity(pid: u32) -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let status = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields = status.rsplit_once(") ")?.1;
    let start_time = fields.split(' ').nth(START_TIME_FIELD)?;
    (!fields.starts_with('Z')).then(|| format!("{pid} {start_time} {boot}"))
}

impl ProcessRecord {
    /// Returns the ID of the process, if it still runs.
    pub fn find(&self) -> Option<u32> {
        let recorded = fs::read_to_string(&self.0).ok()?;
        let pid = recorded.split(' ').next()?.parse().ok()?;
        (identity(pid)? == recorded).then_some(pid)
    }

    /// Starts the process, apart from the user's terminal and working directory.
    pub fn spawn(&self, command: &mut Command) -> Result<Child> {
        command.stdin(Stdio::null()).stdout(Stdio::null()).current_dir("/");
        // SAFETY: setsid is async-signal-safe and touches no memory of this process.
        unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
        let child = command
            .spawn()
            .context(|| format!("start {}", command.get_program().display()))?;
        let identity = identity(child.id()).unwrap_or_default();
        atomic::write_unsynced(&self.0, identity.as_bytes(), atomic::PRIVATE)
            .context(|| format!("write {}", self.0.display()))?;
        Ok(child)
    }

    /// Starts a helper, and waits until it calls [`report_ready`] or fails.
    pub fn spawn_until_ready(&self, command: &mut Command) -> Result<()> {
        let mut child = self.spawn(command.stderr(Stdio::piped()))?;
        let mut error = String::new();
        if let Some(mut pipe) = child.stderr.take() {
            pipe.read_to_string(&mut error).context(|| "wait for a helper")?;
        }
        if error.is_empty() {
            return Ok(());
        }
        child.wait().context(|| "wait for a helper")?;
        Err(super::helper::failure(&error))
    }

    /// Kills the process, and waits until it has ended.
    pub fn kill(&self) -> Result<()> {
        self.find().map_or(Ok(()), |pid| {
            crate::host::containerd::end(pid.cast_signed(), Duration::ZERO)
        })
    }

    /// Returns the path of one of the process's namespaces.
    pub fn namespace(&self, kind: &str) -> Result<String> {
        let name = crate::state::data::name(&self.0);
        let pid = self
            .find()
            .ok_or_else(|| Failure::new(format!("{name} is not running: `keelson up` starts it")))?;
        Ok(format!("/proc/{pid}/ns/{kind}"))
    }

    /// Moves the calling thread into one of the process's namespaces.
    pub fn enter(&self, kind: &str) -> Result<()> {
        enter_namespace(&self.namespace(kind)?)
    }
}

/// Moves the calling thread into the namespace at `path`.
pub fn enter_namespace(path: &str) -> Result<()> {
    let enter = || -> io::Result<()> { Ok(setns(File::open(path)?, CloneFlags::empty())?) };
    enter().context(|| format!("enter {path}"))
}

/// Makes a command start in new namespaces.
pub fn in_new_namespaces(command: &mut Command, kinds: CloneFlags) -> &mut Command {
    // SAFETY: unshare is async-signal-safe and touches no memory of this process.
    unsafe { command.pre_exec(move || Ok(nix::sched::unshare(kinds)?)) }
}

/// Makes a command start without root's capabilities.
pub fn without_capabilities(command: &mut Command) -> &mut Command {
    // SAFETY: prctl is async-signal-safe and touches no memory of this process.
    unsafe { command.pre_exec(|| Ok(set_capabilities_secure_bits(CapabilitiesSecureBits::NO_ROOT)?)) }
}

/// Returns a command that only keeps its namespaces alive, and reaps orphans.
pub fn pause_command() -> Result<Command> {
    let binary = crate::host::preflight::find("catatonit").ok_or_else(|| crate::host::packages::lack("catatonit"))?;
    let mut command = Command::new(binary);
    command.arg("-P").env_clear().stderr(Stdio::null());
    Ok(command)
}

/// Lets [`ProcessRecord::spawn_until_ready`] return, by closing standard error.
pub fn report_ready() -> Result<()> {
    let null = File::create("/dev/null").context(|| "open /dev/null")?;
    rustix::stdio::dup2_stderr(null).context(|| "close standard error")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_never_names_another_process() {
        let directory = tempfile::tempdir().unwrap();
        let record = ProcessRecord(directory.path().join("record"));
        let pid = std::process::id();
        let own = identity(pid).unwrap();
        fs::write(&record.0, &own).unwrap();
        assert_eq!(record.find(), Some(pid));
        let other_start = own.replacen(' ', " 1", 1);
        let other_boot = own.replace('-', "0");
        for text in [other_start, other_boot, pid.to_string(), String::new()] {
            fs::write(&record.0, &text).unwrap();
            assert_eq!(record.find(), None, "{text}");
        }
    }
}
