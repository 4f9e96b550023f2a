//! Runs `cluster/tests/vm/run`, the life of a machine with systemd.

use crate::commands::tool;
use crate::harness::{Case, alone};
use std::process::Command;

pub fn cases() -> Vec<Case> {
    vec![alone("vm: the life of a machine with systemd", || {
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vm/run"));
        let status = script.env("KUBECTL", tool("KUBECTL", "kubectl")).status().unwrap();
        assert!(status.success(), "{status}");
    })]
}
