//! Controls: a real etcd passes, upstream's control plane on it does, and a bug that was planted is found.
#![allow(clippy::unwrap_used)]

use crate::program::{Runner, finish, keelson_with_bugs, kvstore_with_bugs, said};
use keelson_bugs::Bug;
use std::ffi::OsString;

/// The program that a variable names, as the test command sets it.
fn peer(variable: &str, name: &str) -> OsString {
    std::env::var_os(variable).unwrap_or_else(|| panic!("set {variable} to what `bench/peers/build {name}` prints"))
}

#[test]
fn a_real_etcd_passes() {
    let runner = Runner::new();
    let mut command = runner.command(
        "run --quiet --folder run --target etcd --workload register,append,watch --faults kill,partition --time 10s --seed 1",
    );
    command.arg("--binary").arg(peer("ETCD", "etcd"));
    let out = finish(command.spawn().unwrap());
    assert_eq!(out.status.code(), Some(0), "{}", said(&out));
}

#[test]
fn upstreams_control_plane_passes() {
    let runner = Runner::new();
    let mut command = runner
        .command("run --quiet --folder run --target etcd --workload kube --faults kill-apiserver --time 12s --seed 1");
    command
        .arg("--binary")
        .arg(peer("ETCD", "etcd"))
        .arg("--kube-apiserver")
        .arg(peer("KUBE_APISERVER", "kube-apiserver"))
        .arg("--kube-scheduler")
        .arg(peer("KUBE_SCHEDULER", "kube-scheduler"))
        .arg("--kube-controller-manager")
        .arg(peer("KUBE_CONTROLLER_MANAGER", "kube-controller-manager"));
    let out = finish(command.spawn().unwrap());
    assert_eq!(out.status.code(), Some(0), "{}", said(&out));
}

#[test]
fn the_gate_catches_a_planted_bug_by_name() {
    let runner = Runner::new();
    let mut command = runner.command("gate --bug guard-before-apply --no-clean --out gate");
    let out = finish(command.arg("--binary").arg(kvstore_with_bugs()).spawn().unwrap());
    assert_eq!(out.status.code(), Some(0), "{}", said(&out));
}

#[test]
fn the_gate_catches_the_bugs_of_the_caches_and_the_write_queue() {
    let runner = Runner::new();
    for bug in [
        Bug::NewestForOldRevision,
        Bug::EvictedBeforeWritten,
        Bug::ScanSkipsQueue,
        Bug::AdmissionFactsStale,
        Bug::ObjectHistorySkipsVersion,
    ] {
        let mut command = runner.command(&format!("gate --bug {} --no-clean --out gate", bug.name()));
        command.arg("--binary").arg(kvstore_with_bugs());
        command.arg("--keelson").arg(keelson_with_bugs());
        let output = finish(command.spawn().unwrap());
        assert_eq!(output.status.code(), Some(0), "{}", said(&output));
    }
}

/// Runs one test in a build that has the seeded bugs, and returns its output.
fn run_directed_test(target: &str, name: &str, bug: Option<Bug>) -> String {
    let mut command = keelson_jepsen::gate::cargo(&["test", "--locked", "--offline", "--features=seeded-bugs"]);
    command.args(target.split(' ')).args(["--", "--exact", name]);
    command.envs(bug.map(|bug| (keelson_bugs::VARIABLE, bug.name())));
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

#[test]
fn directed_tests_catch_the_bugs_that_the_gate_leaves_out() {
    // The builds would disturb a run.
    let _turn = Runner::new();
    for bug in Bug::DIRECTED {
        let (target, name) = match bug {
            Bug::RepairIgnoresTerm => (
                "-p keelson-wal --test repair",
                "damage_anywhere_gives_the_right_entries_or_a_lost_end",
            ),
            Bug::RepairDropsRecord => (
                "-p keelson-kvstore --test cluster",
                "repair::three_members_with_damaged_tables_repair_each_other_while_writes_need_the_values",
            ),
            Bug::LeaseExpiresInStall => (
                "-p keelson-kvstore --lib",
                "lease::tests::no_lease_expires_while_the_disk_stalls",
            ),
            Bug::ResetKeepsSeat => (
                "-p keelson-apiserver --test api",
                "fairness::reset_writes_of_one_connection_free_their_seats",
            ),
            Bug::DifferenceFromWrongObject => (
                "-p keelson-machinery --lib",
                "packed::tests::the_values_of_runs_are_read_in_any_order_and_after_the_others_are_gone",
            ),
            _ => panic!("{bug:?} has no directed test"),
        };
        assert!(
            run_directed_test(target, name, None).contains("1 passed; 0 failed"),
            "{name} does not pass without a bug"
        );
        assert!(
            run_directed_test(target, name, Some(bug)).contains("0 passed; 1 failed"),
            "{name} misses {bug:?}"
        );
    }
}
