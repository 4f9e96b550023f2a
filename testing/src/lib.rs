//! Fixtures for tests: an API server in memory, and threads with a network namespace of their own.
//!
//! Only tests depend on this crate, so it panics on every failure. The namespaces need root. They have no names: a killed
//! test leaves nothing behind.
#![allow(clippy::unwrap_used)]

mod api;
mod full_object;

pub use api::Api;
pub use full_object::full_object;

use rustix::thread::{UnshareFlags, gettid};
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How long a test waits for what must come.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// How long it listens for what must not come.
pub const SILENCE: Duration = Duration::from_millis(40);

type Job = Box<dyn FnOnce() + Send>;

/// A network namespace that lives as long as this value. A socket stays in the namespace in which it was made, so only
/// making it needs the machine's thread.
pub struct Machine {
    jobs: mpsc::Sender<Job>,
    thread: i32,
}

impl Default for Machine {
    fn default() -> Machine {
        Machine::new()
    }
}

impl Machine {
    /// A namespace with only its loopback link up.
    pub fn new() -> Machine {
        let (jobs, queue) = mpsc::channel::<Job>();
        let (ready, started) = mpsc::channel();
        std::thread::spawn(move || {
            // SAFETY: a new network namespace changes neither memory nor open files of this process.
            unsafe { rustix::thread::unshare_unsafe(UnshareFlags::NEWNET) }.unwrap();
            ready.send(gettid().as_raw_nonzero().get()).unwrap();
            queue.into_iter().for_each(|job| job());
        });
        let thread = started.recv().unwrap();
        let machine = Machine { jobs, thread };
        machine.ip("link set lo up");
        machine
    }

    /// Runs `f` in the namespace. Threads and processes that it starts stay there.
    pub fn run<T: Send + 'static>(&self, f: impl FnOnce() -> T + Send + 'static) -> T {
        let (tx, rx) = mpsc::channel();
        self.jobs.send(Box::new(move || tx.send(f()).unwrap())).unwrap();
        rx.recv().unwrap()
    }

    /// Runs a program with `input`; returns what it printed.
    pub fn tool(&self, program: &'static str, args: &'static [&str], input: String) -> String {
        self.run(move || {
            let mut command = Command::new(program);
            let pipes = command
                .args(args)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped());
            let mut child = pipes.spawn().unwrap();
            child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
            let out = child.wait_with_output().unwrap();
            let error = String::from_utf8_lossy(&out.stderr);
            assert!(out.status.success(), "{program} {args:?}: {error}\n{input}");
            String::from_utf8(out.stdout).unwrap()
        })
    }

    /// What names the namespace in `ip link … netns ID`.
    pub fn id(&self) -> i32 {
        self.thread
    }

    /// Sets a file below `/proc/sys/net`, such as `ipv4/ip_forward`.
    pub fn sysctl(&self, name: &str, value: &str) {
        let (path, value) = (format!("/proc/sys/net/{name}"), value.to_owned());
        self.run(move || std::fs::write(path, value)).unwrap();
    }

    /// Commands of ip(8), a line each.
    pub fn ip(&self, lines: &str) {
        self.tool("ip", &["-batch", "-"], lines.to_owned());
    }

    /// Runs a script of nft(8); returns what it printed.
    pub fn nft(&self, script: &str) -> String {
        self.tool("nft", &["-f", "-"], script.to_owned())
    }

    /// A socket whose reads give up after [`SILENCE`].
    pub fn udp(&self, address: &str) -> UdpSocket {
        let address: SocketAddr = address.parse().unwrap();
        let socket = self.run(move || UdpSocket::bind(address)).unwrap();
        socket.set_read_timeout(Some(SILENCE)).unwrap();
        socket
    }

    /// Listens for TCP.
    pub fn listen(&self, address: &str) -> TcpListener {
        let address: SocketAddr = address.parse().unwrap();
        self.run(move || TcpListener::bind(address)).unwrap()
    }

    /// Connects by TCP.
    pub fn connect(&self, address: &str) -> std::io::Result<TcpStream> {
        let address: SocketAddr = address.parse().unwrap();
        self.run(move || TcpStream::connect_timeout(&address, PATIENCE))
    }
}

/// Calls `f` until it has something.
#[track_caller]
pub fn eventually<T>(what: &str, mut f: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = f() {
            return found;
        }
        assert!(Instant::now() < end, "waited for {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}
