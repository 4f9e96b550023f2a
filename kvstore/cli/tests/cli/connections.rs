//! Every kind of connection counts: against the limit that leaves files to the store, and as a thread's load.

use crate::program::Member;
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const OPEN_FILES: usize = 300;
/// What [`OPEN_FILES`] leave to clients.
const CONNECTIONS: usize = 16;
const THREADS: usize = 3;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const SILENCE: Duration = Duration::from_millis(300);

/// What a client sends first, and what the beginning of the answer has.
struct Kind(String, &'static str);

fn websocket(path: &str) -> Kind {
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13";
    let key = "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
    Kind(
        format!("GET {path} HTTP/1.1\r\nHost: h\r\n{upgrade}\r\n{key}\r\n\r\n"),
        "101",
    )
}

impl Kind {
    fn send(&self, member: &Member) -> TcpStream {
        let mut stream = TcpStream::connect(member.client.trim_start_matches("http://")).unwrap();
        stream.write_all(self.0.as_bytes()).unwrap();
        stream
    }

    fn is_answered(&self, mut stream: &TcpStream, within: Duration) -> bool {
        let mut head = [0; 12];
        stream.set_read_timeout(Some(within)).unwrap();
        stream.read_exact(&mut head).is_ok() && String::from_utf8_lossy(&head).contains(self.1)
    }

    fn hold(&self, member: &Member, count: usize) -> Vec<TcpStream> {
        (0..count)
            .map(|_| self.send(member))
            .inspect(|stream| assert!(self.is_answered(stream, ANSWER_TIMEOUT), "{:?}", self.0))
            .collect()
    }
}

#[test]
fn a_connection_past_the_limit_waits_until_another_ends() {
    let kinds = [
        Kind("GET /version HTTP/1.1\r\nHost: h\r\n\r\n".into(), "200"),
        Kind("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".into(), "\x04"),
        websocket("/v3/watch"),
        websocket("/v3/lease/keepalive"),
    ];
    for threads in [1, THREADS] {
        let member = Member::with_open_files(OPEN_FILES, &[&format!("--serving-threads={threads}")]);
        for kind in &kinds {
            let mut held = kind.hold(&member, CONNECTIONS);
            let waiting = kind.send(&member);
            assert!(!kind.is_answered(&waiting, SILENCE), "{:?}", kind.0);
            held.pop();
            assert!(kind.is_answered(&waiting, ANSWER_TIMEOUT), "{:?}", kind.0);
        }
    }
}

#[test]
fn websockets_spread_over_the_threads_and_hold_up_no_stop() {
    let mut member = Member::plain(&[&format!("--serving-threads={THREADS}")]);
    let _held = websocket("/v3/watch").hold(&member, THREADS);
    let names: String = std::fs::read_dir(format!("/proc/{}/task", member.child.id()))
        .unwrap()
        .filter_map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")).ok())
        .collect();
    for pool in ["kv-client", "kv-bulk"] {
        assert!(names.matches(pool).count() >= THREADS, "{pool}: {names}");
    }
    member.kill(Signal::TERM);
    member.end();
}
