//! Other projects' clients and suites. They download and compile what they need.

use crate::harness::KEELSON;
use std::process::Command;

fn run_script(path: &str, arguments: &[&str]) {
    let mut command = Command::new(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR")));
    let output = command.args(arguments).env("KEELSON_BIN", KEELSON).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs Go")]
fn the_example_for_go_passes() {
    run_script("test-helpers/run-example", &["go"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs Python")]
fn the_example_for_pytest_passes() {
    run_script("test-helpers/run-example", &["python"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "downloads kube-rs")]
fn the_example_for_rust_passes() {
    run_script("test-helpers/run-example", &["rust"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs Go")]
fn the_specs_of_controller_runtime_pass() {
    run_script("bench/test-clusters/specs", &[KEELSON]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs Go")]
fn the_suites_of_operators_get_the_verdicts_of_stock() {
    run_script("bench/test-clusters/operators", &[KEELSON]);
}
