//! The real etcdctl on the cluster's own store.

use crate::harness::{Cluster, Flow, Printed, WAIT, cluster_flow, eventually, run_tool, tool};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

pub fn flows() -> Vec<Flow> {
    vec![
        cluster_flow("etcdctl reads what the API server stores", reads),
        cluster_flow("etcdctl puts, transacts, compacts and deletes", writes),
        cluster_flow("etcdctl watches", watches),
        cluster_flow("etcdctl leases keys that end", leases),
        cluster_flow("the datastore refuses a client without a certificate", refuses),
    ]
}

pub fn access(c: &Cluster) -> [String; 4] {
    let e = &c.status()["etcd"];
    let field = |k: &str| e[k].as_str().unwrap().to_owned();
    [
        format!("--endpoints={}", field("endpoint")),
        format!("--cacert={}", field("ca")),
        format!("--cert={}", field("cert")),
        format!("--key={}", field("key")),
    ]
}

fn command(c: &Cluster, args: &[&str]) -> Command {
    let mut command = Command::new(tool("ETCDCTL", "etcdctl"));
    command.args(access(c)).args(args);
    command
}

fn etcdctl(c: &Cluster, args: &[&str]) -> Printed {
    Printed::of(command(c, args).output().unwrap())
}

pub fn ok(c: &Cluster, args: &[&str]) -> String {
    etcdctl(c, args).success(&format!("etcdctl {}", args.join(" ")))
}

fn reads(c: &Cluster) {
    let keys = ok(c, &["get", "/registry/namespaces/", "--prefix", "--keys-only"]);
    assert!(keys.lines().any(|l| l == "/registry/namespaces/default"), "{keys}");
    let value = ok(c, &["get", "/registry/namespaces/default", "--print-value-only"]);
    assert!(value.starts_with("k8s\0"), "upstream's envelope: {value:?}");
    let status = ok(c, &["endpoint", "status", "-w", "json"]);
    assert!(status.contains("\"version\":\"3.7"), "{status}");
}

fn writes(c: &Cluster) {
    assert_eq!(ok(c, &["put", "e2e/a", "1"]).trim(), "OK");
    assert_eq!(ok(c, &["put", "e2e/b", "2", "--prev-kv"]).lines().next(), Some("OK"));
    let got = ok(c, &["get", "e2e/", "--prefix"]);
    assert_eq!(got, "e2e/a\n1\ne2e/b\n2\n");
    let script = "value(\"e2e/a\") = \"1\"\n\nput e2e/a 3\n\nput e2e/a 4\n\n";
    let out = Printed::with_input(command(c, &["txn"]), script).out;
    assert!(out.starts_with("SUCCESS"), "{out}");
    let json: serde_json::Value = serde_json::from_str(&ok(c, &["get", "e2e/a", "-w", "json"])).unwrap();
    let revision = json["header"]["revision"].as_u64().unwrap();
    let old = (json["kvs"][0]["mod_revision"].as_u64().unwrap() - 1).to_string();
    assert_eq!(
        ok(c, &["get", "e2e/a", "--rev", &old, "--print-value-only"]).trim(),
        "1"
    );
    ok(c, &["compact", &revision.to_string()]);
    let gone = etcdctl(c, &["get", "e2e/a", "--rev", &old]);
    assert!(
        gone.err.contains("required revision has been compacted"),
        "{}",
        gone.err
    );
    assert_eq!(ok(c, &["del", "e2e/", "--prefix"]).trim(), "2");
}

fn watches(c: &Cluster) {
    // A watch from a compacted revision gets an error.
    let written: serde_json::Value = serde_json::from_str(&ok(c, &["put", "e2e/w", "old", "-w", "json"])).unwrap();
    ok(c, &["del", "e2e/w"]);
    ok(c, &["compact", &written["header"]["revision"].to_string()]);
    let printed = etcdctl(c, &["watch", "e2e/w", "--rev", "1"]);
    let text = printed.err + &printed.out;
    assert!(text.contains("compacted"), "{text}");

    ok(c, &["put", "e2e/w", "before"]);
    let json: serde_json::Value = serde_json::from_str(&ok(c, &["get", "e2e/w", "-w", "json"])).unwrap();
    let from = json["kvs"][0]["mod_revision"].as_u64().unwrap().to_string();
    let mut watch = command(c, &["watch", "e2e/w", "--rev", &from, "--prev-kv"]);
    let mut child = watch.stdout(Stdio::piped()).spawn().unwrap();
    ok(c, &["put", "e2e/w", "after"]);
    ok(c, &["del", "e2e/w"]);
    let expected = [
        "PUT", "e2e/w", "before", "PUT", "e2e/w", "before", "e2e/w", "after", "DELETE", "e2e/w", "after", "e2e/w",
    ];
    let lines: Vec<String> = BufReader::new(child.stdout.take().unwrap())
        .lines()
        .take(expected.len())
        .map(Result::unwrap)
        .collect();
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(lines, expected);
}

fn leases(c: &Cluster) {
    // It must outlast three starts of etcdctl on a busy machine.
    let granted = ok(c, &["lease", "grant", "8"]);
    let id = granted.split_whitespace().nth(1).unwrap().to_owned();
    ok(c, &["put", "e2e/l", "x", "--lease", &id]);
    let alive = ok(c, &["lease", "keep-alive", "--once", &id]);
    assert!(alive.contains("keepalived with TTL(8)"), "{alive}");
    let left = ok(c, &["lease", "timetolive", &id, "--keys"]);
    assert!(left.contains("e2e/l"), "{left}");
    eventually("the key ends with its lease", WAIT, || match ok(c, &["get", "e2e/l"]) {
        s if s.is_empty() => Ok(()),
        s => Err(s),
    });
}

fn refuses(c: &Cluster) {
    let [endpoint, ca, _cert, _key] = access(c);
    let p = run_tool(
        &tool("ETCDCTL", "etcdctl"),
        &[&endpoint, &ca, "--dial-timeout=1s", "--command-timeout=2s", "get", "x"],
    );
    assert!(!p.ok, "{}", p.out);
}
