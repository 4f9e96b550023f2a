//! Crashes and restarts of the cluster's process stop no more than they must.

use crate::database::{DATA, Database, STOP_PROCESS};
use crate::harness::{Case, Lab, alone};
use crate::repair::three_masters;
use crate::upgrade::Api;

const RUN: &str = "/run/keelson/keelson";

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
    lab.machine("router").in_network(|| api.count_during(change_setting));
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
