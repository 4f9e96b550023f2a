//! The etcd clients of Python, Java, Node.js and Rust keep working while one leader after another is killed.
//!
//! Each client has the endpoints of all three members, and runs a workload from `tests/clients`, which `workload.rs`
//! describes. A real etcd gets the same treatment, so a failure on both sides is a fault of the client or of the test.

use crate::cluster::{Cluster, Kind, client_port, client_url, on_both, printed};
use crate::workload::{Workload, revision_of};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

const MEMBER_COUNT: usize = 3;
/// On a busy machine, unoptimized members miss the default heartbeats, and lose their leader without a kill.
const TIMER_FLAGS: [&str; 2] = ["--heartbeat-interval=400", "--election-timeout=2000"];

/// The tests take turns, because each runs six members and two clients.
static TURN: Mutex<()> = Mutex::new(());

#[derive(Clone, Copy)]
enum Transport {
    Tcp,
    UnixSocket,
}

/// Installs a language's client if that is necessary, and returns the directory of its workload.
fn install(language: &str) -> PathBuf {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/install");
    let output = Command::new(script).arg(language).output().unwrap();
    let directory = printed(output).unwrap_or_else(|error| panic!("install the client for {language}: {error}"));
    PathBuf::from(directory.trim())
}

/// Starts the members, and returns them with their endpoints.
fn start_cluster(kind: Kind, transport: Transport) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::empty(kind);
    let mut endpoints = Vec::new();
    for number in 1..=MEMBER_COUNT {
        let mut listen_flag = format!("--listen-client-urls={}", client_url(number));
        match transport {
            Transport::Tcp => endpoints.push(format!("127.0.0.1:{}", client_port(number))),
            Transport::UnixSocket => {
                let socket = format!("{}/m{number}.socket", cluster.dir.path().display());
                listen_flag.push_str(&format!(",unix://{socket}"));
                endpoints.push(socket);
            }
        }
        let flags = [&TIMER_FLAGS[..], &[listen_flag.as_str()]].concat();
        cluster.add(number, "new", MEMBER_COUNT, &flags);
        cluster.spawn(number);
    }
    cluster.wait_healthy();
    (cluster, endpoints)
}

fn kill_each_leader(kind: Kind, transport: Transport, directory: &Path, command_line: &[&str]) {
    let (mut cluster, endpoints) = start_cluster(kind, transport);
    let mut command = Command::new(command_line[0]);
    command.args(&command_line[1..]).args(endpoints).current_dir(directory);
    let mut workload = Workload::start(&cluster, &mut command);

    // Every member is killed once, so the watch and the renewals lose their connection wherever they began.
    for number in 1..=MEMBER_COUNT {
        cluster.lead_by(number);
        cluster.member(number).kill();
        workload.wait_for_progress(&format!("without member {number}"));
        cluster.spawn(number);
        cluster.wait_member(number);
    }

    let last_write = cluster.ctl_ok(&["put", "keys/last", "", "--write-out=json"]);
    workload.check_events_up_to(revision_of(&last_write));
    let leased_keys = cluster.ctl_ok(&["get", "leased", "--keys-only"]);
    assert_eq!(leased_keys.trim(), "leased", "{kind:?}: the lease has expired");
}

fn check_client(language: &str, transport: Transport, command_line: &[&str]) {
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = install(language);
    on_both(|kind| kill_each_leader(kind, transport, &directory, command_line));
}

#[test]
fn python_grpcio() {
    check_client("python", Transport::Tcp, &["environment/bin/python", "workload.py"]);
}

#[test]
fn python_grpcio_on_unix_sockets() {
    check_client(
        "python",
        Transport::UnixSocket,
        &["environment/bin/python", "workload.py"],
    );
}

#[test]
fn java_jetcd() {
    // The optimizing compiler would cost more processor time than the workload.
    let command_line = ["java", "-XX:TieredStopAtLevel=1", "-cp", ".:jars/*", "Workload"];
    check_client("java", Transport::Tcp, &command_line);
}

#[test]
fn node_etcd3() {
    check_client("node", Transport::Tcp, &["node", "workload.mjs"]);
}

#[test]
fn rust_etcd_client() {
    check_client("rust", Transport::Tcp, &["./workload"]);
}
