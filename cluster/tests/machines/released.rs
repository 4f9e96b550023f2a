//! The machines of earlier releases: their data directories and backups open, and running ones upgrade under load.

use crate::commands::Printed;
use crate::database::{DATA, Database, NO_WARNING};
use crate::harness::{Case, Lab, Machine, alone};
use crate::masters::{THREE, wait_for_roles};
use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");
/// The file from which each machine runs the first release. It is the machine's own, because `upgrade --all` replaces it.
const INSTALLED: &str = "/var/lib/installed/keelson";
/// `data/make-machines` adds them in this order, which gives them their addresses.
const NAMES: [&str; 4] = ["a", "b", "c", "worker"];

pub fn cases() -> Vec<Case> {
    vec![
        alone(
            "released: the folders of masters and a worker open, and a backup",
            folders,
        ),
        alone(
            "released: the data directory, settings and backup of bfd2512a open",
            data_of_bfd2512a,
        ),
        alone("released: machines of bfd2512a upgrade under load", || {
            upgrade(&["bfd2512a"], upgrade_all_by_one_command)
        }),
        alone(
            "released: machines of da804d7 upgrade under load, by way of bfd2512a",
            || upgrade(&["da804d7", "bfd2512a"], upgrade_each),
        ),
    ]
}

fn folders() {
    let lab = Lab::new();
    let machines = NAMES.map(|name| lab.add(name));
    let unpack = format!("tar -xzf {FOLDER}/data/machines.tar.gz");
    std::thread::scope(|scope| {
        for machine in &machines {
            let name = &machine.name;
            let lines = format!("mkdir -p {DATA}; {unpack} -C {DATA} --strip-components 1 {name}; keelson up");
            scope.spawn(move || machine.sh(&lines));
        }
    });
    let [a, b, c, _] = &machines;
    wait_for_roles(a, &THREE);
    for master in [a, b, c] {
        assert_eq!(master.get(&["secret", "login"])["data"]["password"], "c2VjcmV0");
    }
    assert_eq!(b.sh_eventually("kubectl exec db-0 -- cat /data/file"), "saved\n");
    machines.iter().for_each(Machine::power_off);

    let new = lab.add("new");
    new.sh(&format!(
        "cd /run; {unpack} backup; echo released >passphrase; keelson up --restore backup --passphrase-file passphrase"
    ));
    assert_eq!(new.get(&["secret", "login"])["data"]["password"], "c2VjcmV0");
}

fn data_of_bfd2512a() {
    let lab = Lab::new();
    let machine = lab.add("a");
    let unpack = format!("tar -xzf {FOLDER}/data/bfd2512a.tar.gz");
    machine.sh(&format!(
        "cd /run; {unpack}; mkdir -p /var/lib/keelson /etc/keelson; mv data {DATA}; mv config.yaml /etc/keelson"
    ));

    // The history and the log archive drop what is old, so they are read at the time at which they were recorded.
    let at_recorded_time = "export LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1) \
        FAKETIME=-$(($(date +%s) - $(cat /run/time))) FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1";
    machine.sh(&format!("{at_recorded_time}; keelson up"));
    let history = machine.sh(&format!("{at_recorded_time}; keelson history configmap/edited --diff"));
    assert!(history.contains("-  colour: green"), "{history}");
    machine.sh_eventually(&format!(
        "{at_recorded_time}; keelson logs job/once | grep 'a line of a removed pod'"
    ));
    machine.sh("keelson down; keelson up");

    let assert_objects = |machine: &Machine| {
        assert_eq!(machine.get(&["secret", "first-key"])["data"]["password"], "b25l");
        assert_eq!(machine.get(&["secret", "second-key"])["data"]["password"], "dHdv");
        assert_eq!(machine.get(&["configmap", "edited"])["data"]["colour"], "blue");
        assert_eq!(
            machine.get(&["service", "kubernetes"])["spec"]["clusterIP"],
            "10.100.0.1"
        );
        let encryption = machine.keelson(&["secrets-encrypt", "status"]);
        assert!(encryption.contains("Active Key: keelson-2"), "{encryption}");
    };
    assert_objects(&machine);
    let node = machine.get(&["node", "a"]);
    assert_eq!(node["metadata"]["labels"]["from"], "file");
    assert_eq!(node["status"]["capacity"]["pods"], "42");
    machine.sh("keelson config | grep disable | grep ingress");
    machine.power_off();

    let new = lab.add("new");
    new.sh(&format!(
        "cd /run; {unpack} backup; echo released >passphrase; keelson up --restore backup --passphrase-file passphrase"
    ));
    assert_objects(&new);
}

/// Creates ConfigMaps through `master` until `stop`, and returns the acknowledged ones.
fn write(master: &Machine, stop: &AtomicBool) -> Vec<String> {
    let names = (0..).take_while(|_| !stop.load(Ordering::Relaxed));
    let answers = names.map(|count| master.try_sh(&format!("kubectl create configmap {}{count} -o name", master.name)));
    answers.filter(|answer| answer.ok).map(|answer| answer.out).collect()
}

/// Returns the path of a release's binary, which is built from the repository's history.
fn binary_of(commit: &str) -> String {
    let built = Printed::of(Command::new(format!("{FOLDER}/build")).arg(commit).output().unwrap());
    built.success(commit).trim().to_owned()
}

fn install(machine: &Machine, binary: &str) {
    machine.sh(&format!("install -D --strip $(command -v {binary}) {INSTALLED}"));
}

fn upgrade_each(machines: &[Machine], binary: &str) {
    for machine in machines {
        machine.sh_eventually(&format!("{binary} upgrade --check"));
        machine.sh(&format!("{binary} upgrade"));
    }
}

fn upgrade_all_by_one_command(machines: &[Machine], binary: &str) {
    install(&machines[0], binary);
    machines[0].sh(&format!("{INSTALLED} upgrade --all"));
    let checksums = machines.iter().map(|machine| machine.sh(&format!("cksum {INSTALLED}")));
    assert_eq!(BTreeSet::from_iter(checksums).len(), 1);
}

/// Starts the first of the releases, and upgrades to each of the others and then to this build.
fn upgrade(commits: &[&str], upgrade_machines: fn(&[Machine], &str)) {
    let mut binaries: Vec<String> = commits.iter().copied().map(binary_of).collect();
    binaries.push("keelson".to_owned());
    let lab = Lab::new();
    let machines = NAMES.map(|name| lab.add(name));
    let [a, b, c, worker] = &machines;
    machines.iter().for_each(|machine| install(machine, &binaries[0]));
    a.sh(&format!("{INSTALLED} up"));
    for (machine, flag) in [(b, "--master"), (c, "--master"), (worker, "")] {
        machine.sh(&a
            .sh(&format!("{INSTALLED} token create {flag}"))
            .replacen("keelson", INSTALLED, 1));
    }
    wait_for_roles(a, &THREE);
    let databases = machines.each_ref().map(|node| Database::start(a, node));
    a.sh("kubectl create deployment web --image=localhost/keelson/demo:1.0; kubectl rollout status deployment web");
    let deployed = || a.sh("kubectl get replicasets,pods -l app=web -o name");
    let deployed_before = deployed();

    let stop = &AtomicBool::new(false);
    let acknowledged: Vec<String> = std::thread::scope(|scope| {
        let writers = [a, b, c].map(|master| scope.spawn(move || write(master, stop)));
        let upgraded = scope.spawn(|| {
            for binary in &binaries[1..] {
                upgrade_machines(&machines, binary);
            }
            for (from, to) in [("1.35", "1.37"), ("1.37", "1.35")] {
                for master in [a, b, c] {
                    assert!(master.sh("kubectl get --raw /version").contains(&format!("v{from}.")));
                }
                a.sh_eventually(&format!("keelson upgrade --kubernetes {to} --check"));
                a.sh(&format!("keelson upgrade --kubernetes {to}"));
            }
        });
        let upgraded = upgraded.join();
        stop.store(true, Ordering::Relaxed);
        upgraded.unwrap();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    println!("  {} writes during the upgrade", acknowledged.len());
    assert!(acknowledged.len() > 10);
    assert_eq!(deployed(), deployed_before);
    for master in [a, b, c] {
        let listed = master.sh("kubectl get configmaps -o name");
        let listed: BTreeSet<_> = listed.split_inclusive('\n').collect();
        let lost: Vec<_> = acknowledged
            .iter()
            .filter(|name| !listed.contains(name.as_str()))
            .collect();
        assert!(lost.is_empty(), "{lost:?}");
    }
    for (machine, database) in machines.iter().zip(&databases) {
        let version = machine.sh(&format!("cat {DATA}/version"));
        assert_eq!(version.trim(), env!("CARGO_PKG_VERSION"));
        machine.sh_eventually(NO_WARNING);
        database.assert_untouched();
    }
    // Without a new join, the machines obey what is signed, and nothing else.
    crate::trust::forge_settings(a, worker);
    let forged = crate::trust::send_command(a, &serde_json::json!({"id": 1001, "action": "keys"}));
    assert!(forged.contains("not signed"), "{forged}");
    a.sh_eventually("keelson certificate rotate-ca --keep-old");
    assert_eq!(worker.sh(&format!("grep -c BEGIN {DATA}/pki/ca.crt")), "2\n");
    // A container that the old release has started gets its time too.
    worker.sh("keelson down");
    assert_eq!(databases[3].log(), "start prestop term clean");
}
