//! Ports for servers that tests start.

use std::collections::VecDeque;
use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU16, Ordering};

/// Ports that are handed out: below those that the kernel gives to connections.
const FIRST: u16 = 20_000;
const COUNT: u16 = 12_000;
/// Between the beginnings of processes that follow each other.
const STRIDE: u32 = 97;
/// The most ports that a process keeps reserved, each with a file descriptor. The servers of earlier ones have started.
const RESERVATIONS_MAX: usize = 64;

/// Keeps other test processes from handing out `port` before its server listens. Returns `false` if one of them has it.
fn reserve(port: u16) -> bool {
    static RESERVATIONS: Mutex<VecDeque<UnixDatagram>> = Mutex::new(VecDeque::new());
    // Like a port, an abstract socket belongs to the network namespace, and is gone with its process.
    let address = SocketAddr::from_abstract_name(format!("keelson-test-port-{port}")).unwrap();
    let reservation = match UnixDatagram::bind_addr(&address) {
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => return false,
        outcome => outcome.unwrap(),
    };
    let mut reservations = RESERVATIONS.lock().unwrap();
    reservations.push_front(reservation);
    reservations.truncate(RESERVATIONS_MAX);
    true
}

/// A port that nobody has and that no connection is given: one of the kernel's choice could be taken again before it is
/// used. Each process begins elsewhere, and hands each port out once.
pub fn port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let begin = u16::try_from(std::process::id().wrapping_mul(STRIDE) % u32::from(COUNT)).unwrap();
    loop {
        let port = FIRST + (begin + NEXT.fetch_add(1, Ordering::Relaxed) % COUNT) % COUNT;
        if reserve(port) && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}

/// The URL of such a port.
pub fn url() -> String {
    format!("http://127.0.0.1:{}", port())
}
