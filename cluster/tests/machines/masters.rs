//! Three masters and a worker: one master is cut off, two are lost, and two are removed.

use crate::harness::{Case, alone};
use crate::lab::{Lab, Machine};
use serde_json::Value;
use std::time::{Duration, Instant};

/// The roles of three masters.
pub const THREE: [&str; 3] = ["leader", "voter", "voter"];

pub fn cases() -> Vec<Case> {
    vec![alone(
        "masters_join_fail_recover_and_leave",
        join_fail_recover_and_leave,
    )]
}

/// Waits until `master` reaches all members and they have these roles, sorted. Returns the leader.
pub fn wait_for_roles(master: &Machine, expected: &[&str]) -> String {
    let began = Instant::now();
    loop {
        let status: Value = master.sh("keelson status -o json || true").parse().unwrap_or_default();
        let members = status["members"].as_array().cloned().unwrap_or_default();
        let mut roles: Vec<&str> = members.iter().filter_map(|m| m["role"].as_str()).collect();
        roles.sort_unstable();
        if roles == expected && members.iter().all(|m| m["reachable"] == true) {
            let leader = members.iter().find(|m| m["role"] == "leader").unwrap();
            return leader["name"].as_str().unwrap().to_owned();
        }
        assert!(
            began.elapsed() < Duration::from_secs(120),
            "expected {expected:?}: {status:#}"
        );
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Creates a ConfigMap and returns its resourceVersion. An attempt that failed may have had its effect.
fn write(master: &Machine, name: &str) -> u64 {
    master.sh_eventually(&format!("kubectl create cm {name} || kubectl get cm {name}"));
    read(master, name)
}

fn read(master: &Machine, name: &str) -> u64 {
    let get = format!("kubectl get cm {name} -o jsonpath={{.metadata.resourceVersion}}");
    master.sh_eventually(&get).trim().parse().unwrap()
}

/// Waits until the worker has learned through its balancer that exactly these masters are in Service `kubernetes`.
fn wait_for_servers(worker: &Machine, masters: &[&Machine]) {
    let listed: Vec<String> = masters.iter().map(|m| format!("\"{}:6443\"", m.ip)).collect();
    worker.sh_eventually(&format!(
        "grep -F '\"listed\":[{}]' /var/lib/keelson/keelson/api-servers.json",
        listed.join(",")
    ));
}

fn join_fail_recover_and_leave() {
    const ENCRYPTION: &str = "echo '{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: \
        [{resources: [configmaps], providers: [{aesgcm: {keys: [{name: k, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]}]}' \
        >/var/lib/encryption.yaml";
    let lab = Lab::new();
    let [a, b, c, worker] = ["a", "b", "c", "w"].map(|name| lab.add(name));
    a.sh(ENCRYPTION);
    a.sh("keelson up --kube-apiserver-arg encryption-provider-config=/var/lib/encryption.yaml");
    worker.join(&a, &[]);
    a.refuses("kubectl -n kube-system get lease kube-scheduler", "NotFound");
    let line = a.sh("keelson token create --master");
    b.refuses(&line, "that file is missing here");

    b.sh(&format!("{ENCRYPTION}; {line}"));
    wait_for_roles(&b, &["leader", "learner"]);
    c.sh(&format!("{ENCRYPTION}; {line}"));
    wait_for_roles(&c, &THREE);
    for lease in ["kube-scheduler", "kube-controller-manager"] {
        a.sh_eventually(&format!(
            "kubectl -n kube-system get lease {lease} -o yaml | grep 'DurationSeconds: [4-9]$'"
        ));
    }
    wait_for_servers(&worker, &[&a, &b, &c]);

    // The worker uses this master, which is also the leader.
    let before = write(&a, "before");
    a.cut();
    let during = write(&b, "during");
    assert_eq!(read(&c, "before"), before);
    wait_for_servers(&worker, &[&b, &c]);
    a.power_off();
    b.sh_eventually("keelson recover 2>&1 | grep 'needs no recovery'");

    c.power_off();
    b.sh_eventually("keelson recover --yes");
    assert_eq!(read(&b, "during"), during);
    let after = write(&b, "after");
    assert!(after > during + 1_000_000_000);
    wait_for_servers(&worker, &[&b]);

    // The two are a majority of the old cluster, which lacks the last write.
    for lost in [&a, &c] {
        lost.boot();
        lost.heal();
    }
    std::thread::scope(|scope| {
        scope.spawn(|| a.sh("keelson up"));
        c.sh("keelson up");
    });
    assert_eq!((read(&a, "after"), read(&c, "after")), (after, after));
    wait_for_roles(&a, &THREE);

    b.sh_eventually("keelson leave");
    let leader = wait_for_roles(&a, &["leader", "learner"]);
    let (first, last) = if leader == a.name { (&a, &c) } else { (&c, &a) };
    last.sh_eventually(&format!("kubectl delete node {leader} --ignore-not-found --wait=false"));
    assert_eq!(wait_for_roles(last, &["leader"]), last.name);
    first.sh_eventually("! test -e /run/keelson/keelson");
    // Controllers run on the master that is left.
    last.sh_eventually("kubectl create namespace last; kubectl -n last get serviceaccount default");
}
