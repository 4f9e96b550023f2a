//! Crashes and restarts of the cluster's process stop no more than they must.

use crate::database::{DATA, Database, STOP_PROCESS};
use crate::harness::{Case, IMAGE, Lab, Machine, WAIT, alone, eventually};
use crate::ingress;
use crate::repair::three_masters;
use crate::upgrade::Api;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const RUN: &str = "/run/keelson/keelson";
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

pub fn cases() -> Vec<Case> {
    vec![
        alone(
            "restarts: a killed process returns, and an upgrade that crashes is reverted",
            crashes,
        ),
        alone(
            "restarts: control-plane nodes take turns, and resolve names for a killed one",
            turns,
        ),
        alone(
            "restarts: a node whose disk stalls is not ready, and the others serve",
            stalled_disk,
        ),
    ]
}

fn crashes() {
    let lab = Lab::new();
    let node = lab.add("node");
    node.sh("keelson up");
    let database = Database::start(&node, &node);
    let ready_binary = || {
        node.sh_eventually(&format!(
            "keelson status >&2; tail -n 1 {RUN}/progress | grep -q ^ready; readlink /proc/$(cat {RUN}/up.lock)/exe"
        ))
    };
    node.sh(&format!("kill -9 $(cat {RUN}/up.lock); flock {RUN}/up.lock true"));
    ready_binary();

    // The new binary is killed as soon as it has a watchdog of its own.
    node.sh("cp $(command -v keelson) /var/lib/new");
    node.sh_eventually("/var/lib/new upgrade --check");
    let crash = format!(
        "until [ /proc/$(cat {RUN}/watchdog.pid)/exe -ef /var/lib/new ]; do sleep 0.02; done; kill -9 $(cat {RUN}/up.lock)"
    );
    node.refuses(&format!("({crash}) & /var/lib/new upgrade"), "the previous one returns");
    let copy = format!("{DATA}/upgrade.partial/keelson\n");
    assert_eq!(ready_binary(), copy);
    assert!(
        node.sh(&format!("{STOP_PROCESS}; /var/lib/new up"))
            .contains("the previous binary runs")
    );
    assert_eq!(ready_binary(), copy);

    node.sh(&format!("/var/lib/new upgrade; test ! -e {DATA}/upgrade.partial"));
    assert_eq!(ready_binary(), "/var/lib/new\n");
    database.assert_untouched();

    node.sh(&format!(
        "watchdog=$(cat {RUN}/watchdog.pid); kill -9 $(cat {RUN}/up.lock); keelson down --now
         while [ -e /proc/$watchdog/exe ]; do sleep 0.1; done; test ! -e {RUN}"
    ));
}

fn turns() {
    let lab = Lab::new();
    let [a, b, c] = three_masters(&lab);
    let database = Database::start(&a, &c);
    let api = Api::of(&b);
    let change_setting = || {
        a.sh("keelson up --tls-san api.example");
        for node in [&b, &c] {
            node.sh_eventually(&format!(
                "openssl x509 -in {DATA}/pki/apiserver.crt -text | grep api.example; keelson status"
            ));
        }
    };
    let router = lab.machine("router");
    start_website(&b);
    visit_and_resolve_during(&router, &b, || {
        router.in_network(|| api.count_during(change_setting));
    });
    // Each log line begins with its time.
    let mut restarts = [&b, &c].map(|node| {
        ["settings have changed", "the node is Ready"]
            .map(|line| node.sh(&format!("keelson logs | grep '{line}' | tail -n 1")))
    });
    restarts.sort();
    assert!(
        restarts.as_flattened().is_sorted() && !restarts[0][0].is_empty(),
        "{restarts:?}"
    );

    c.sh_eventually("nft list ruleset | grep 'socket transparent'");
    let lookup =
        "nsenter --net --mount --target $(pgrep -fx 'sleep 99999') nslookup kubernetes.default.svc.cluster.local";
    c.sh(&format!(
        "{lookup}; rm {RUN}/watchdog.pid; kill -9 $(cat {RUN}/up.lock); flock {RUN}/up.lock true; {lookup}"
    ));
    database.assert_untouched();
}

/// Runs a web server on `node`, behind an Ingress.
fn start_website(node: &Machine) {
    let overrides = serde_json::json!({"spec": {"nodeName": node.name}});
    node.sh(&format!(
        "kubectl run web --image {IMAGE} --port 8080 --expose --overrides '{overrides}'
         kubectl create ingress web --rule 'web.test/*=web:8080'"
    ));
}

/// Visits the website through `node`, and resolves its name from its pod, until `change` returns. Neither is retried.
fn visit_and_resolve_during(visitor: &Machine, node: &Machine, change: impl FnOnce() + Send) {
    let visit = || ingress::get(node.ip.into());
    visitor.in_network(|| eventually("a response through the ingress", WAIT, visit));
    let name_server = node.sh("kubectl -n kube-system get service kube-dns -o jsonpath={.spec.clusterIP}");
    let namespace = node.sh("echo /run/netns/*");
    let pod_network = std::fs::File::open(node.path(namespace.trim())).unwrap();
    let has_changed = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let repeat = |request: &dyn Fn()| {
            while !has_changed.load(Ordering::Relaxed) {
                request();
                std::thread::sleep(REQUEST_INTERVAL);
            }
        };
        scope.spawn(move || visitor.in_network(|| repeat(&|| drop(visit().unwrap()))));
        scope.spawn(move || {
            nix::sched::setns(&pod_network, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            repeat(&|| resolve_website(&name_server));
        });
        let outcome = scope.spawn(change).join();
        has_changed.store(true, Ordering::Relaxed);
        outcome.unwrap();
    });
}

/// Sends one DNS query, and checks that the response has an address. A resolver library would hide a lost query.
fn resolve_website(name_server: &str) {
    const HEADER: &[u8] = &[0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    const QUESTION: &[u8] = b"\x03web\x07default\x03svc\x07cluster\x05local\0\0\x01\0\x01";
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.set_read_timeout(Some(WAIT)).unwrap();
    socket.connect((name_server, 53)).unwrap();
    socket.send(&[HEADER, QUESTION].concat()).unwrap();
    let mut response = [0; 512];
    let length = socket.recv(&mut response).unwrap();
    let answer_count = u16::from_be_bytes([response[6], response[7]]);
    assert_eq!(answer_count, 1, "{:?}", &response[..length]);
}

fn stalled_disk() {
    let lab = Lab::new();
    let [stalled, other, _] = three_masters(&lab);
    stalled.sh(&format!(
        "strace -f -p $(cat {RUN}/up.lock) -e trace=fdatasync -e inject=fdatasync:delay_enter=600s >/dev/null 2>&1 &
         echo $! >/run/strace.pid"
    ));
    stalled.sh_eventually("kubectl get --raw /readyz 2>&1 | grep 'readyz check failed'");
    stalled.sh_eventually("keelson status 2>&1 | grep 'the disk has stalled'");
    other.sh_eventually("kubectl create configmap during-stall || kubectl get configmap during-stall");
    stalled.sh("kill -9 $(cat /run/strace.pid)");
    stalled.sh_eventually("kubectl get --raw /readyz; kubectl get configmap during-stall; keelson status");
}
