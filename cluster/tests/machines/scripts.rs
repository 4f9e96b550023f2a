//! The suites that a script in `cluster/tests` runs, each on machines of its own.

use crate::commands::tool;
use crate::harness::{Case, alone};
use std::process::Command;

pub fn cases() -> Vec<Case> {
    vec![
        alone("pods: they fare as under the stock kubelet", || {
            let is_full = std::env::var_os("KEELSON_TEST_ALL").is_some();
            run("pods", if is_full { &[] } else { &["--quick"] });
        }),
        alone("programs: PostgreSQL, Redis, nginx and Prometheus", || {
            run("programs", &[])
        }),
        alone("vm: the life of a machine with systemd", || run("vm", &[])),
    ]
}

fn run(suite: &str, args: &[&str]) {
    let status = Command::new(format!("{}/tests/{suite}/run", env!("CARGO_MANIFEST_DIR")))
        .args(args)
        .env("KEELSON_BIN", env!("CARGO_BIN_EXE_keelson"))
        .env("KUBECTL", tool("KUBECTL", "kubectl"))
        .status()
        .unwrap();
    assert!(status.success(), "{status}");
}
