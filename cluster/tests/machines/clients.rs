//! The clients of other languages in `cluster/tests/clients`, with the kubeconfig that `keelson up` writes.

use crate::commands::Printed;
use crate::harness::{Case, IMAGE, Lab, alone};
use std::process::Command;

pub fn cases() -> Vec<Case> {
    vec![alone(
        "clients: Python, Java and JavaScript watch, exec, copy and forward",
        clients,
    )]
}

fn clients() {
    let install = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/install");
    let directory = Printed::of(Command::new(install).output().unwrap()).success(install);
    let lab = Lab::new();
    let machine = lab.add("a");
    machine.sh("keelson up");
    machine.sh_eventually(&format!("kubectl run web --image {IMAGE}"));
    machine.sh_eventually("kubectl get --raw /api/v1/namespaces/default/pods/web:8080/proxy/");
    for command in [
        "python/bin/python check.py",
        "java -cp 'jars/*' Check.java",
        "node/bin/node check.mjs",
    ] {
        let passed = machine.sh(&format!("cd '{}'; {command}", directory.trim()));
        assert_eq!(passed.trim(), "watch\nexec\ncopy\nforward", "{command}");
    }
}
