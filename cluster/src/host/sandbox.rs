//! Runs a program on input from users, without the machine's files and without privileges.
//!
//! The program's root directory is a new file system in memory. Of the machine it has only the program, the shared
//! libraries and `/dev/null`. It keeps the machine's network.

use keelson_stdx::failure::{Context, Failure, Result};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{Gid, Uid, setgid, setgroups, setuid};
use rustix::mount::{self, MountFlags, MountPropagationFlags};
use rustix::process::{Resource, Rlimit, Signal};
use rustix::thread::CapabilitiesSecureBits;
use std::ffi::{CStr, CString};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The program's working directory, which is the only one that it can write to.
pub const WORK_DIRECTORY: &str = "/work";
/// The memory that the program may allocate, in bytes.
pub const MEMORY_BYTES_MAX: u64 = 2 << 30;
/// The options of the root directory. Its size also limits the program's output.
const ROOT_OPTIONS: &CStr = c"mode=755,size=256m,nr_inodes=32k";
/// The threads of all sandboxed programs together.
const THREADS_MAX: u64 = 1024;
/// How much of the end of its standard error a failure reports, in bytes.
const ERROR_BYTES_MAX: u64 = 16 << 10;
/// The program's user and group. Neither distributions nor systemd assign this number.
const USER: u32 = 65_520;
const NICENESS: i32 = 10;
const POLL: Duration = Duration::from_millis(20);
const PROGRAM: &str = "/program";
const LIBRARIES: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];

/// Runs of one program that share their files.
#[derive(Default)]
pub struct Job {
    pub program: PathBuf,
    /// The arguments of each run. The first run that fails ends the job.
    pub runs: Vec<Vec<String>>,
    /// The whole environment.
    pub variables: Vec<(String, String)>,
    /// The files that the program can read, by their absolute paths.
    pub files: Vec<(String, Vec<u8>)>,
    /// The time for all runs together.
    pub timeout: Duration,
}

/// Runs a job, and fails with the end of the program's standard error. Dropping the future kills the program.
///
/// `mount_point` is an empty directory, which jobs may share. The machine never sees what is mounted there.
pub async fn run(job: Job, mount_point: PathBuf) -> Result<()> {
    let (sender, receiver) = oneshot::channel();
    // The thread gets its own mounts, so it cannot be one of a pool.
    let work = move || {
        let outcome = build_root(&job, &mount_point).and_then(|()| {
            let deadline = Instant::now() + job.timeout;
            job.runs
                .iter()
                .try_for_each(|arguments| run_once(&job, arguments, &mount_point, deadline, &sender))
        });
        drop(sender.send(outcome));
    };
    let thread = std::thread::Builder::new().name("sandbox".into()).spawn(work);
    thread.context(|| "start a thread")?;
    receiver.await.context(|| "wait for the sandbox")?
}

fn build_root(job: &Job, root: &Path) -> Result<()> {
    let inside = |path: &str| root.join(path.trim_start_matches('/'));
    let write = |path: &str, bytes: &[u8]| {
        fs::create_dir_all(inside(path).with_file_name(""))?;
        fs::write(inside(path), bytes)
    };
    let build = || -> io::Result<()> {
        unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_FS)?;
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        mount::mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        mount::mount("tmpfs", root, "tmpfs", flags, ROOT_OPTIONS)?;
        fs::create_dir(inside(WORK_DIRECTORY))?;
        rustix::fs::chmod(inside(WORK_DIRECTORY), rustix::fs::Mode::from_raw_mode(0o777))?;
        for (path, bytes) in &job.files {
            write(path, bytes)?;
        }
        for (source, path) in [(job.program.as_path(), PROGRAM), (Path::new("/dev/null"), "/dev/null")] {
            write(path, b"")?;
            mount::mount_bind(source, inside(path))?;
        }
        for directory in LIBRARIES.into_iter().filter(|directory| Path::new(directory).is_dir()) {
            fs::create_dir_all(inside(directory))?;
            mount::mount_bind_recursive(directory, inside(directory))?;
        }
        Ok(())
    };
    build().context(|| "prepare the sandbox")
}

fn run_once(
    job: &Job,
    arguments: &[String],
    root: &Path,
    deadline: Instant,
    caller: &oneshot::Sender<Result<()>>,
) -> Result<()> {
    let step = || format!("run {}", job.program.display());
    let errors = tempfile::tempfile_in(root).context(step)?;
    let new_root = CString::new(root.as_os_str().as_bytes()).context(step)?;
    let may_lack_users = super::local_nodes::is_inside_node();
    let mut command = Command::new(PROGRAM);
    command.args(arguments).env_clear().envs(job.variables.iter().cloned());
    command.stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(errors.try_clone().context(step)?);
    // SAFETY: `confine` makes only system calls, and allocates nothing.
    unsafe { command.pre_exec(move || confine(&new_root, may_lack_users)) };
    let mut child = command.spawn().context(step)?;
    // On a machine with little memory, the kernel then kills the program before anything else.
    drop(fs::write(format!("/proc/{}/oom_score_adj", child.id()), "1000"));
    loop {
        match child.try_wait().context(step)? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(Failure::new(format!("{} ({status})", read_end(&errors)))),
            None if caller.is_closed() || Instant::now() >= deadline => break,
            None => std::thread::sleep(POLL),
        }
    }
    child.kill().and_then(|()| child.wait()).context(step)?;
    let timeout = keelson_stdx::duration::format(job.timeout);
    Err(Failure::new(format!("it was killed after {timeout}")))
}

/// Confines the new process, between its fork and the start of the program.
fn confine(root: &CStr, may_lack_users: bool) -> io::Result<()> {
    rustix::process::chroot(root)?;
    rustix::process::chdir(c"/work")?;
    for (resource, limit) in [
        (Resource::Data, MEMORY_BYTES_MAX),
        (Resource::Nproc, THREADS_MAX),
        (Resource::Core, 0),
    ] {
        let both = Rlimit {
            current: Some(limit),
            maximum: Some(limit),
        };
        rustix::process::setrlimit(resource, both)?;
    }
    rustix::process::setpriority_process(None, NICENESS)?;
    rustix::thread::set_no_new_privs(true)?;
    rustix::thread::clear_ambient_capability_set()?;
    rustix::thread::set_capabilities_secure_bits(CapabilitiesSecureBits::NO_ROOT)?;
    let switched = setgroups(&[])
        .and_then(|()| setgid(Gid::from_raw(USER)))
        .and_then(|()| setuid(Uid::from_raw(USER)));
    // A node of a local cluster may have only one user. The program then has that one, without any capability.
    if !may_lack_users {
        switched?;
    }
    // This comes last, because a change of the user clears it.
    Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Returns the last lines of a file. A line that the limit cuts is left out, because it may end with part of a secret.
fn read_end(file: &File) -> String {
    let length = file.metadata().map_or(0, |metadata| metadata.len());
    let start = length.saturating_sub(ERROR_BYTES_MAX);
    let mut bytes = vec![0; (length - start) as usize];
    drop(file.read_exact_at(&mut bytes, start));
    let text = String::from_utf8_lossy(&bytes);
    let whole_lines = match start {
        0 => &text,
        _ => text.split_once('\n').map_or("", |(_, rest)| rest),
    };
    whole_lines.trim().to_owned()
}
