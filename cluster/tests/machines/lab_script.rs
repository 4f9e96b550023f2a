//! The lab itself: the other cases prove nothing if its faults have no effect.

use crate::harness::{Case, Lab, WAIT, alone, eventually};
use crate::lab::script;
use std::path::Path;
use std::process::{Command, Stdio};

pub fn cases() -> Vec<Case> {
    vec![
        alone("lab: machines are cut off, healed, powered off and booted", faults),
        alone("lab: nothing is left when the owner is killed", owner_killed),
    ]
}

fn faults() {
    let lab = Lab::new();
    let [a, b] = ["a", "b:2"].map(|spec| lab.add(spec));
    let pings = b.ips().map(|ip| format!("busybox ping -c1 -W1 {ip}"));
    b.cut();
    assert!(!a.try_sh(&pings[0]).ok);
    b.heal();
    a.sh_eventually(&pings.join(";"));

    b.sh("touch /run/lost /var/lib/kept");
    assert!(!a.path("/var/lib/kept").exists());
    b.power_off();
    b.boot();
    assert!(b.path("/var/lib/kept").exists() && !b.path("/run/lost").exists());
    a.sh_eventually(&pings.join(";"));
}

fn owner_killed() {
    let mut owner = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
    let name = format!("owned-{}", owner.id());
    script(&["create", &name, "--owner", &owner.id().to_string()]);
    let init = script(&["pid", &name, "router"]);
    owner.kill().unwrap();
    owner.wait().unwrap();
    eventually("the lab is destroyed", WAIT, || match script(&["list"]) {
        labs if labs.contains(&name) => Err(labs),
        _ => Ok(()),
    });
    assert!(!Path::new(&format!("/proc/{}/root", init.trim())).exists());
}
