//! The cluster's own containerd: own root, state and socket; a child that outlives us, so that containers
//! go on running while `keelson` is away.

pub mod database;
pub mod registries;
mod setup;
mod version_3;

pub use setup::{RUNTIMES, Setup};

use crate::state::State;
use crate::state::data::delete;
use crate::state::layout::Layout;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use nix::errno::Errno;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// How long a fresh containerd may take to answer.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(10);

/// The pause image, made by [`crate::host::images`].
pub const PAUSE_IMAGE: &str = "localhost/keelson/pause:1";

/// Pid of our containerd, when it lives: a pid that was given to another program does not count.
pub fn running(layout: &Layout) -> Option<i32> {
    find(layout).ok().flatten()
}

/// Like [`running`], but fails when it cannot tell, such as without a free descriptor.
fn find(layout: &Layout) -> Result<Option<i32>> {
    let read = |path: &Path| match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound || error.raw_os_error() == Some(Errno::ESRCH as i32) => {
            Ok(Vec::new())
        }
        other => other.context(|| format!("read {}", path.display())),
    };
    let Ok(pid) = String::from_utf8_lossy(&read(&layout.containerd_pid())?)
        .trim()
        .parse::<i32>()
    else {
        return Ok(None);
    };
    let (command, ours) = (
        read(format!("/proc/{pid}/cmdline").as_ref())?,
        layout.containerd_config(),
    );
    let named = command
        .split(|b| *b == 0)
        .any(|a| a == ours.as_os_str().as_encoded_bytes());
    Ok((named && !is_zombie(pid)).then_some(pid))
}

fn is_zombie(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(')')
        .next()
        .is_some_and(|rest| rest.trim_start().starts_with('Z'))
}

/// What a containerd is started with. When that changes, it is started again.
fn fingerprint(layout: &Layout, setup: &Setup) -> Result<(std::path::PathBuf, String)> {
    let program = crate::host::preflight::find("containerd");
    let program = program.ok_or_else(|| crate::host::packages::lack("containerd"))?;
    let file = |path: &Path| {
        path.metadata()
            .ok()
            .map(|file| (file.dev(), file.ino(), file.mtime(), file.len()))
    };
    // It writes to its log through a descriptor, so a log that was deleted needs another containerd.
    let log = file(&layout.containerd_log()).map(|(device, inode, ..)| (device, inode));
    let text = format!("{:?}", (file(&program), &setup.variables, log, &setup.config));
    Ok((program, text))
}

fn fingerprint_file(layout: &Layout) -> std::path::PathBuf {
    layout.run.join("containerd.started")
}

/// Starts it unless it runs, and waits until it serves.
pub fn ensure_running(layout: &Layout) -> Result<()> {
    if find(layout)?.is_some() {
        wait_ready(layout)
    } else {
        let state = State::load_or_copy(layout).unwrap_or_default();
        start(
            layout,
            &Setup::load(layout, &state).unwrap_or_else(|_| Setup::plain(layout, &state)),
        )
    }
}

/// Like [`ensure_running`], and replaces one whose program or settings have changed. Containers keep running. Returns
/// whether it has started one.
pub fn ensure_current(layout: &Layout, setup: &Setup) -> Result<bool> {
    if let Some(pid) = find(layout)? {
        let noted = fs::read_to_string(fingerprint_file(layout)).unwrap_or_default();
        // One that runs is better than one that could not start.
        if fingerprint(layout, setup).ok().is_none_or(|(_, now)| now == noted)
            || database::damage(layout, false).is_some()
        {
            return Ok(false);
        }
        tracing::info!("containerd's program or settings have changed; starting it again");
        end(pid, STOP_TIMEOUT)?;
    }
    start(layout, setup).map(|()| true)
}

fn start(layout: &Layout, setup: &Setup) -> Result<()> {
    if let Err(error) = crate::host::network::drop_torn_results(layout) {
        tracing::warn!(%error, "remove incomplete results of CNI plugins");
    }
    if let Some(damage) = database::damage(layout, false) {
        database::replace(layout, &damage)?;
    }
    database::mend_container_states(layout)?;
    let Err(error) = spawn(layout, setup).and_then(|()| wait_ready(layout)) else {
        return Ok(());
    };
    if let Some(pid) = running(layout) {
        end(pid, STOP_TIMEOUT)?;
    }
    let damage = database::damage(layout, true).ok_or(error)?;
    database::replace(layout, &damage)?;
    spawn(layout, setup).and_then(|()| wait_ready(layout))
}

fn spawn(layout: &Layout, setup: &Setup) -> Result<()> {
    let (path, log_path) = (layout.containerd_config(), layout.containerd_log());
    write_private(&path, setup.config.as_bytes())?;
    let log = crate::state::layout::private_dir(log_path.parent().unwrap_or(&log_path)).ok();
    let log = log.and_then(|()| keelson_stdx::LogFile::append_to(&log_path).ok());
    let output = || {
        log.as_ref()
            .and_then(|log| log.try_clone().ok())
            .map_or_else(Stdio::null, Stdio::from)
    };
    let (program, started_with) = fingerprint(layout, setup)?;
    write_private(&fingerprint_file(layout), started_with.as_bytes())?;
    let mut command = Command::new(program);
    command
        .arg("--config")
        .arg(&path)
        .stdin(Stdio::null())
        .stdout(output())
        .stderr(output());
    for (name, value) in &setup.variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    // runc would put the files of each exec there, and it is gone when the user logs out.
    command.env_remove("XDG_RUNTIME_DIR");
    // containerd would report the service as ready, and runc would wait for containers to do so.
    command
        .env_remove(crate::host::systemd::NOTIFY_SOCKET)
        .current_dir("/")
        .process_group(0);
    // A session of its own: a hang-up of the user's terminal must not end it.
    // SAFETY: setsid is async-signal-safe and touches no memory of this process.
    unsafe {
        command.pre_exec(|| {
            let _ = rustix::process::setsid();
            Ok(())
        });
    }
    let child = command.spawn().context(|| "start containerd")?;
    let pid = child.id() as i32;
    write_private(&layout.containerd_pid(), pid.to_string().as_bytes())?;
    // The kernel shows a program's arguments only a moment after it has started.
    while fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|command| command.is_empty()) && !is_zombie(pid) {
        std::thread::sleep(POLL / 10);
    }
    // Whoever is its parent must reap it; a thread that only waits costs nothing.
    std::thread::Builder::new()
        .name("containerd-wait".into())
        .stack_size(64 << 10)
        .spawn(move || {
            let mut child = child;
            match child.wait() {
                Ok(status) => tracing::warn!(%status, "containerd ended"),
                Err(error) => tracing::warn!(%error, "wait for containerd"),
            }
        })
        .context(|| "start a thread")?;
    Ok(())
}

/// Waits until it serves the CRI, which it does not when one of its plugins has failed.
fn wait_ready(layout: &Layout) -> Result<()> {
    let deadline = Instant::now() + START_TIMEOUT;
    while Instant::now() < deadline && running(layout).is_some() {
        if std::os::unix::net::UnixStream::connect(layout.containerd_socket()).is_ok() {
            let plugins = ctr(layout, &["plugins", "list", "id==cri"]).unwrap_or_default();
            if plugins.lines().skip(1).any(|line| line.trim_end().ends_with(" ok")) {
                return Ok(());
            }
            break;
        }
        std::thread::sleep(POLL);
    }
    Err(start_failure(layout))
}

/// Why it has ended or does not serve, by its log.
pub fn start_failure(layout: &Layout) -> Failure {
    Failure::new(format!(
        "containerd did not come up on {}: {}; see `keelson logs --containerd`",
        layout.containerd_root().display(),
        last_error(&layout.containerd_log()).unwrap_or_else(|| "its log says nothing".into())
    ))
}

fn last_error(log: &Path) -> Option<String> {
    let bytes = fs::read(log).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let last_run = text.rsplit("starting containerd").next()?;
    let marks = [
        "level=fatal",
        "containerd: ",
        "panic: ",
        "failed to load plugin",
        "level=error",
    ];
    let found = marks
        .iter()
        .find_map(|mark| last_run.lines().find(|line| line.contains(mark)));
    found.map(str::to_owned)
}

/// Ends it and its shims. Containers are to be stopped first.
pub fn stop(layout: &Layout) -> Result<()> {
    if let Some(pid) = running(layout) {
        end(pid, STOP_TIMEOUT)?;
    }
    for pid in shims(layout) {
        end(pid, Duration::from_secs(2))?;
    }
    for f in [
        layout.containerd_pid(),
        layout.containerd_socket(),
        layout.containerd_config(),
    ] {
        delete::scratch(&f)?;
    }
    Ok(())
}

/// Shims of this containerd: they carry its socket in their arguments.
pub fn shims(layout: &Layout) -> Vec<i32> {
    let socket = layout.containerd_socket();
    let socket = socket.as_os_str().as_encoded_bytes();
    let (mut found, own) = (Vec::new(), fs::read_link("/proc/self/ns/pid").ok());
    for e in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Ok(pid) = e.file_name().to_string_lossy().parse::<i32>() else {
            continue;
        };
        let Ok(command) = fs::read(e.path().join("cmdline")) else {
            continue;
        };
        let mut args = command.split(|b| *b == 0);
        let is_shim = args
            .next()
            .is_some_and(|a| String::from_utf8_lossy(a).contains("containerd-shim-"));
        // A machine inside this one may have a cluster of the same name.
        if is_shim && args.any(|a| a == socket) && fs::read_link(e.path().join("ns/pid")).ok() == own {
            found.push(pid);
        }
    }
    found
}

/// SIGTERM, then SIGKILL when `patience` is over; returns when the process is gone.
pub fn end(pid: i32, patience: Duration) -> Result<()> {
    use nix::sys::signal::{Signal, kill};
    let to = nix::unistd::Pid::from_raw(pid);
    // Its first thread can be a zombie while the others still hold its locks and ports.
    let gone =
        |p: i32| fs::read_dir(format!("/proc/{p}/task")).map_or(true, |threads| threads.count() <= 1 && is_zombie(p));
    for (signal, patience) in [(Signal::SIGTERM, patience), (Signal::SIGKILL, STOP_TIMEOUT)] {
        if kill(to, signal).is_err() {
            return Ok(());
        }
        let deadline = Instant::now() + patience;
        while Instant::now() < deadline {
            if gone(pid) {
                return Ok(());
            }
            std::thread::sleep(POLL);
        }
    }
    Err(Failure::new(format!("process {pid} does not end")))
}

/// `ctr` for this containerd, in the namespace that the kubelet uses.
pub fn ctr_command(layout: &Layout) -> Command {
    let config = fs::read_to_string(layout.containerd_config()).unwrap_or_default();
    let mut command = Command::new("ctr");
    command
        .env("CONTAINERD_ADDRESS", crate::host::runtime::stored_socket(layout))
        .env("CONTAINERD_NAMESPACE", "k8s.io");
    command.envs(setup::snapshotter(&config).map(|name| ("CONTAINERD_SNAPSHOTTER", name)));
    command
}

/// Runs it.
pub fn ctr(layout: &Layout, args: &[&str]) -> Result<String> {
    keelson_process::output(ctr_command(layout).args(args))
}

/// Kills every container and removes the sandboxes' network namespaces and mounts. Used by `down`, with no
/// API server running.
pub fn remove_all(layout: &Layout) -> Result<()> {
    for id in ctr(layout, &["tasks", "list", "--quiet"])?.split_whitespace() {
        let _ = ctr(layout, &["tasks", "kill", "--signal", "SIGKILL", "--all", id]);
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    loop {
        let listed = ctr(layout, &["tasks", "list"])?;
        let running: Vec<&str> = listed.lines().skip(1).filter(|l| l.contains("RUNNING")).collect();
        if running.is_empty() || Instant::now() > deadline {
            break;
        }
        std::thread::sleep(POLL);
    }
    for id in ctr(layout, &["tasks", "list", "--quiet"])?.split_whitespace() {
        let _ = ctr(layout, &["tasks", "delete", "--force", id]);
    }
    for id in ctr(layout, &["containers", "list", "--quiet"])?.split_whitespace() {
        let _ = ctr(layout, &["containers", "delete", id]);
    }
    Ok(())
}
