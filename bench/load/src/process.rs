//! What the kernel says of processes, and how they are ended.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

const STOP_MAX: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(2);
/// Clock ticks a second in /proc/<pid>/stat, fixed on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// What processes have used since they started.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    pub cpu_seconds: f64,
    /// The same of the threads that live, by process, name and thread. The first thread is named `main`.
    pub threads: BTreeMap<(u32, String, u32), f64>,
    pub resident_bytes: u64,
    /// Resident memory that is no file's: what the processes hold themselves.
    pub anonymous_bytes: u64,
    /// What the disk took, of anybody: a process's own account counts whole pages, however large, that it touched.
    pub written_bytes: u64,
}

impl Usage {
    pub fn since(&self, earlier: Usage) -> Usage {
        let mut threads = self.threads.clone();
        for (thread, seconds) in &mut threads {
            *seconds -= earlier.threads.get(thread).unwrap_or(&0.0);
        }
        Usage {
            threads,
            cpu_seconds: self.cpu_seconds - earlier.cpu_seconds,
            resident_bytes: self.resident_bytes,
            anonymous_bytes: self.anonymous_bytes,
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
        }
    }
}

/// Ports that nobody listened on a moment ago.
pub fn free_ports(n: usize) -> io::Result<Vec<u16>> {
    // All are held until all are known, so that none is given twice.
    let held = (0..n)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<io::Result<Vec<_>>>()?;
    held.iter().map(|l| l.local_addr().map(|a| a.port())).collect()
}

/// What processes have used together; `dir` is where they write.
pub fn usage(pids: impl Iterator<Item = u32>, dir: &Path) -> io::Result<Usage> {
    let mut all = Usage::default();
    for pid in pids {
        all.cpu_seconds += cpu_seconds(pid)?;
        let tasks = std::fs::read_dir(format!("/proc/{pid}/task"))?;
        all.threads
            .extend(tasks.filter_map(|task| thread_seconds(pid, &task.ok()?.path())));
        all.resident_bytes += line_of(&format!("/proc/{pid}/status"), "VmRSS:")? * 1024;
        all.anonymous_bytes += line_of(&format!("/proc/{pid}/status"), "RssAnon:")? * 1024;
    }
    all.written_bytes = device_written_bytes(dir)?;
    Ok(all)
}

/// `None` for a thread that has just ended.
fn thread_seconds(pid: u32, task: &Path) -> Option<((u32, String, u32), f64)> {
    let read = |name| std::fs::read_to_string(task.join(name)).ok();
    let id = task.file_name()?.to_str()?.parse().ok()?;
    let name = if id == pid {
        "main".into()
    } else {
        read("comm")?.trim().into()
    };
    Some((
        (pid, name, id),
        read("schedstat")?.split(' ').next()?.parse::<f64>().ok()? / 1e9,
    ))
}

fn cpu_seconds(pid: u32) -> io::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name in parentheses may hold anything; the numbers come after the last one.
    let fields: Vec<_> = stat.rsplit(')').next().unwrap_or("").split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|v| v.parse::<f64>().ok()).unwrap_or(0.0);
    Ok((ticks(11) + ticks(12)) / TICKS_PER_SECOND)
}

/// Processor time of this thread, to a tick of the scheduler; zero where the kernel does not count it.
///
/// `clock_gettime` needs a feature of rustix that `keelson` lacks, and building both would compile `keelson` again.
pub fn own_cpu() -> Duration {
    let figures = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = figures.split(' ').next().and_then(|first| first.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

/// From here on `peak_bytes` of the process starts anew.
pub fn forget_peak(pid: u32) -> io::Result<()> {
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

/// The most that was resident at a time since `forget_peak`.
pub fn peak_bytes(pid: u32) -> io::Result<u64> {
    Ok(line_of(&format!("/proc/{pid}/status"), "VmHWM:")? * 1024)
}

/// Ends processes by SIGTERM, all at once, and waits until they have gone.
pub fn stop(mut children: Vec<Child>) -> io::Result<()> {
    for child in &children {
        let pid = rustix::process::Pid::from_raw(i32::try_from(child.id()).unwrap_or(0));
        if let Some(pid) = pid {
            rustix::process::kill_process(pid, rustix::process::Signal::TERM)?;
        }
    }
    let begin = Instant::now();
    let mut stuck = false;
    for child in &mut children {
        while child.try_wait()?.is_none() {
            if begin.elapsed() > STOP_MAX {
                child.kill()?;
                child.wait()?;
                stuck = true;
                break;
            }
            std::thread::sleep(LOOK);
        }
    }
    match stuck {
        true => Err(io::Error::other("a server does not stop")),
        false => Ok(()),
    }
}

/// What the device under a folder has taken since the machine started; 0 where that is no disk.
fn device_written_bytes(dir: &Path) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let device = std::fs::metadata(dir)?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let stat = match std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(0),
        other => other?,
    };
    let sectors = stat.split_whitespace().nth(6).and_then(|n| n.parse::<u64>().ok());
    Ok(sectors.unwrap_or(0) * 512)
}

fn line_of(path: &str, name: &str) -> io::Result<u64> {
    let text = std::fs::read_to_string(path)?;
    let line = text.lines().find_map(|l| l.strip_prefix(name));
    let number = line
        .and_then(|l| l.split_whitespace().next())
        .and_then(|n| n.parse().ok());
    number.ok_or_else(|| io::Error::other(format!("{path} has no {name}")))
}
