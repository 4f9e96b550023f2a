//! A member as a process of its own, for tests.
#![allow(clippy::unwrap_used, dead_code)]

pub mod certificates;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

/// A start or an end takes a second or so; this is for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(10);
const PROGRAM: &str = env!("CARGO_BIN_EXE_keelson-kvstore");
pub const READY: &str = "ready to serve client requests";

pub fn etcdctl() -> PathBuf {
    PathBuf::from(std::env::var_os("ETCDCTL").expect("ETCDCTL names a real etcdctl"))
}

#[path = "../../../../server/tests/common/free.rs"]
mod free;
pub use free::port as free_port;

/// A member with a folder of its own; killed when dropped.
pub struct Member {
    pub child: Child,
    pub dir: tempfile::TempDir,
    pub client: String,
}

impl Member {
    pub fn start(scheme: &str, args: &[&str]) -> Member {
        Member::start_in(tempfile::tempdir().unwrap(), scheme, args)
    }

    pub fn start_in(dir: tempfile::TempDir, scheme: &str, args: &[&str]) -> Member {
        Member::spawn(Command::new(PROGRAM).arg0("etcd"), dir, scheme, args)
    }

    /// A ready member that may open so many files.
    pub fn with_open_files(limit: usize, args: &[&str]) -> Member {
        let mut command = Command::new("prlimit");
        command.args([&format!("--nofile={limit}"), PROGRAM]);
        Member::spawn(&mut command, tempfile::tempdir().unwrap(), "http", args).ready()
    }

    fn spawn(command: &mut Command, dir: tempfile::TempDir, scheme: &str, args: &[&str]) -> Member {
        let client = format!("{scheme}://127.0.0.1:{}", free_port());
        let peer = format!("http://127.0.0.1:{}", free_port());
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(dir.path().join("log"))
            .unwrap();
        let child = command
            .current_dir(dir.path())
            .args(["--name", "m1", "--data-dir", "data"])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(args)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        Member { child, dir, client }
    }

    pub fn plain(args: &[&str]) -> Member {
        Member::start("http", args).ready()
    }

    #[track_caller]
    pub fn ready(mut self) -> Member {
        self.wait_for(READY);
        self
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    pub fn lines(&self) -> Vec<Value> {
        let log = self.log();
        log.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    pub fn line(&self, message: &str) -> Value {
        let found = self
            .lines()
            .into_iter()
            .find(|l| l["msg"].as_str().unwrap().starts_with(message));
        found.unwrap_or_else(|| panic!("no {message:?} in\n{}", self.log()))
    }

    #[track_caller]
    pub fn wait_for(&mut self, text: &str) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.log().contains(text) {
            let ended = self.child.try_wait().unwrap();
            assert!(ended.is_none(), "ended with {ended:?} before {text:?}:\n{}", self.log());
            assert!(Instant::now() < deadline, "no {text:?} in time:\n{}", self.log());
            std::thread::sleep(LOOK);
        }
    }

    pub fn kill(&mut self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    #[track_caller]
    pub fn end(&mut self) -> ExitStatus {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(Instant::now() < deadline, "runs on:\n{}", self.log());
            std::thread::sleep(LOOK);
        }
    }

    fn ctl_within(&self, timeout: &str, args: &[&str]) -> Output {
        Command::new(etcdctl())
            .args(["--endpoints", &self.client])
            .args(["--command-timeout", timeout, "--dial-timeout", timeout])
            .args(args)
            .output()
            .unwrap()
    }

    /// What etcdctl says when it fails.
    #[track_caller]
    pub fn ctl_fails(&self, args: &[&str]) -> String {
        let done = self.ctl_within("2s", args);
        assert!(!done.status.success(), "{args:?} succeeds");
        String::from_utf8_lossy(&done.stderr).into_owned()
    }

    #[track_caller]
    pub fn ctl(&self, args: &[&str]) -> String {
        let done = self.ctl_within("30s", args);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        assert!(
            done.status.success(),
            "{args:?}: {}{}\n{}",
            text(done.stdout),
            text(done.stderr),
            self.log()
        );
        text(done.stdout)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
