//! Holding connections keeps nobody out.

use crate::harness::{Case, IMAGE, Lab, alone};
use std::net::TcpStream;

/// More than the process below may open files.
const CONNECTIONS: usize = 2500;

pub fn cases() -> Vec<Case> {
    vec![alone("crowds: silent connections to any port keep nobody out", silent)]
}

fn silent() {
    keelson_net::raise_open_files();
    let lab = Lab::new();
    let [master, neighbour] = ["master", "neighbour"].map(|name| lab.add(name));
    master.sh("ulimit -Sn 1024; ulimit -Hn 2048; keelson up");
    let status: serde_json::Value = master.sh("keelson status -o json").parse().unwrap();
    let pid = &status["pids"]["kubelet"];
    master.sh(&format!("grep -E 'open files +2048 +2048' /proc/{pid}/limits"));
    master.sh_eventually(&format!("kubectl run app --image {IMAGE}"));
    master.sh_eventually("kubectl logs app | grep listens");
    for (from, address) in [
        (&neighbour, (master.ip, 6443)),
        (&neighbour, (master.ip, 10250)),
        (&master, ([127, 0, 0, 1].into(), 6443)),
    ] {
        let connect = |_| TcpStream::connect(address).unwrap();
        let _held: Vec<TcpStream> = from.in_network(|| (0..CONNECTIONS).map(connect).collect());
        // A server that lets connections queue would need the handshake's timeout to come to this one.
        master.sh("timeout 9 kubectl logs app | grep listens");
    }
    let status = master.sh("keelson status");
    assert!(!status.contains("Too many open files"), "{status}");
}
