//! Three masters and a worker of the release `da804d7`: their folders open, and running ones upgrade under load.

use crate::commands::Printed;
use crate::database::{DATA, Database, NO_WARNING};
use crate::harness::{Case, Lab, Machine, alone};
use crate::masters::{THREE, wait_for_roles};
use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");
/// `data/make-machines` adds them in this order, which gives them their addresses.
const NAMES: [&str; 4] = ["a", "b", "c", "worker"];

pub fn cases() -> Vec<Case> {
    vec![
        alone(
            "released: the folders of masters and a worker open, and a backup",
            folders,
        ),
        alone("released: masters and a worker upgrade under load", upgrade),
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

/// Creates ConfigMaps through `master` until `stop`, and returns the acknowledged ones.
fn write(master: &Machine, stop: &AtomicBool) -> Vec<String> {
    let names = (0..).take_while(|_| !stop.load(Ordering::Relaxed));
    let answers = names.map(|count| master.try_sh(&format!("kubectl create configmap {}{count} -o name", master.name)));
    answers.filter(|answer| answer.ok).map(|answer| answer.out).collect()
}

fn upgrade() {
    let built = Printed::of(Command::new(format!("{FOLDER}/build")).arg("da804d7").output().unwrap());
    assert!(built.ok, "{built:?}");
    let old = built.out.trim();
    let lab = Lab::new();
    let machines = NAMES.map(|name| lab.add(name));
    let [a, b, c, worker] = &machines;
    a.sh(&format!("{old} up"));
    for (machine, flag) in [(b, "--master"), (c, "--master"), (worker, "")] {
        machine.sh(&a.sh(&format!("{old} token create {flag}")).replacen("keelson", old, 1));
    }
    wait_for_roles(a, &THREE);
    let databases = machines.each_ref().map(|node| Database::start(a, node));

    let stop = &AtomicBool::new(false);
    let acknowledged: Vec<String> = std::thread::scope(|scope| {
        let writers = [a, b, c].map(|master| scope.spawn(move || write(master, stop)));
        let upgraded = scope.spawn(|| {
            for machine in &machines {
                machine.sh_eventually("keelson upgrade --check");
                machine.sh("keelson upgrade");
            }
        });
        let upgraded = upgraded.join();
        stop.store(true, Ordering::Relaxed);
        upgraded.unwrap();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    println!("  {} writes during the upgrade", acknowledged.len());
    assert!(acknowledged.len() > 10);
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
    // A container that the old release has started gets its time too.
    worker.sh("keelson down");
    assert_eq!(databases[3].log(), "start prestop term clean");
}
