//! A controller manager as a process, and what a piece of work costs it.

use keelson_bench_apiserver::client::Target;
use keelson_bench_apiserver::pki::Keys;
use keelson_bench_load::process::{self, Usage};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Both sides get these. Client limits are out of the way, and nobody expects heartbeats of the hollow node.
const FLAGS: [&str; 5] = [
    "--leader-elect=false",
    "--secure-port=0",
    "--kube-api-qps=100000",
    "--kube-api-burst=100000",
    "--controllers=*,-node-lifecycle-controller",
];
/// A manager is idle when it uses less than a tenth of a core for this long.
const IDLE: Duration = Duration::from_millis(500);
const IDLE_LOOKS_MAX: usize = 120;

/// One workload on one side.
pub struct Sample {
    pub seconds: f64,
    /// Processor time of the manager alone.
    pub cpu_seconds: f64,
    /// The manager's memory at the end.
    pub resident_mb: f64,
}

/// Killed when dropped.
pub struct Manager {
    child: Child,
    dir: PathBuf,
}

impl Manager {
    pub fn start(command: &mut Command, server: &Target, keys: &Keys, dir: &Path) -> io::Result<Manager> {
        let kubeconfig = dir.join("kubeconfig");
        std::fs::write(&kubeconfig, keys.kubeconfig(server))?;
        command.arg("--kubeconfig").arg(kubeconfig).args(FLAGS);
        let log = File::create(dir.join("manager.log"))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Manager {
            child,
            dir: dir.to_owned(),
        })
    }

    fn usage(&self) -> io::Result<Usage> {
        process::usage([self.child.id()].into_iter(), &self.dir)
    }

    /// Waits until the manager has caught up with the preparations, then measures `work`.
    pub fn measure(&self, work: impl FnOnce() -> io::Result<()>) -> io::Result<Sample> {
        self.wait_idle()?;
        let (before, begin) = (self.usage()?, Instant::now());
        work()?;
        let (seconds, after) = (begin.elapsed().as_secs_f64(), self.usage()?);
        Ok(Sample {
            seconds,
            cpu_seconds: after.since(before).cpu_seconds,
            resident_mb: after.resident_bytes as f64 / 1e6,
        })
    }

    fn wait_idle(&self) -> io::Result<()> {
        for _ in 0..IDLE_LOOKS_MAX {
            let before = self.usage()?;
            std::thread::sleep(IDLE);
            if self.usage()?.since(before).cpu_seconds < IDLE.as_secs_f64() / 10.0 {
                return Ok(());
            }
        }
        Err(io::Error::other("the controller manager does not become idle"))
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
