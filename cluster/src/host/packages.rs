//! The programs that a machine needs, where distributions put them, and what they call their packages.

use super::preflight::{find, is_static};
use keelson_stdx::failure::{Failure, Result};
use std::path::Path;

const CNI: &str = "containernetworking-plugins";
/// Each program, with its package under apt and under dnf.
const PROGRAMS: [(&str, [&str; 2]); 8] = [
    ("containerd", ["containerd"; 2]),
    ("containerd-shim-runc-v2", ["containerd"; 2]),
    ("ctr", ["containerd"; 2]),
    ("runc", ["runc"; 2]),
    ("nft", ["nftables"; 2]),
    ("ip", ["iproute2", "iproute"]),
    ("catatonit", ["catatonit"; 2]),
    ("busybox", ["busybox-static", "busybox"]),
];
/// The package of `newuidmap`.
const ID_MAPPING: [&str; 2] = ["uidmap", "shadow-utils"];
const MANAGERS: [&str; 2] = ["apt-get", "dnf"];
const CNI_PLUGINS: [&str; 3] = ["ptp", "host-local", "loopback"];
/// The programs that a machine needs if its container runtime is not Keelson's.
const FOR_EXTERNAL_RUNTIME: [&str; 2] = ["nft", "ip"];

fn manager() -> Option<usize> {
    MANAGERS.iter().position(|program| find(program).is_some())
}

/// The directory of the standard CNI plugins.
pub fn cni_dir() -> Option<&'static str> {
    let has_plugins = |dir: &&str| CNI_PLUGINS.iter().all(|plugin| Path::new(dir).join(plugin).is_file());
    [
        "/usr/lib/cni",
        "/usr/libexec/cni",
        super::standard_node::cni_plugins::DIRECTORY,
    ]
    .into_iter()
    .find(has_plugins)
}

fn packages(is_wanted: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let wanted = PROGRAMS.iter().filter(|(program, _)| is_wanted(program));
    wanted.map(|(_, names)| names[manager().unwrap_or(0)]).collect()
}

/// The packages that this machine lacks.
pub fn missing() -> Vec<&'static str> {
    // It goes into an image, and Debian's package `busybox` has one of the same name that is not static.
    let mut missing = packages(|program| !find(program).is_some_and(|path| program != "busybox" || is_static(&path)));
    missing.extend(cni_dir().is_none().then_some(CNI));
    missing.sort_unstable();
    missing.dedup();
    missing
}

/// Returns the failure that says how to install packages.
pub fn advice(packages: &[&str]) -> Failure {
    let command = manager().map_or("install what Debian calls".into(), |index| {
        format!("{} install", MANAGERS[index])
    });
    Failure::new(format!("missing from this machine: {command} {}", packages.join(" ")))
}

/// The failure for one program that is not there.
pub fn lack(program: &str) -> Failure {
    advice(&packages(|known| known == program))
}

/// Fails with the command that installs what is missing.
pub fn check() -> Result<()> {
    require_none(&missing())
}

/// Like [`check`], for a machine with an external container runtime.
pub fn check_beside_external_runtime() -> Result<()> {
    let mut missing = packages(|program| FOR_EXTERNAL_RUNTIME.contains(&program) && find(program).is_none());
    missing.extend(cni_dir().is_none().then_some(CNI));
    require_none(&missing)
}

/// Like [`check`], for a cluster without root.
pub fn check_rootless() -> Result<()> {
    let mut missing = missing();
    if find("newuidmap").and(find("newgidmap")).is_none() {
        missing.push(ID_MAPPING[manager().unwrap_or(0)]);
    }
    require_none(&missing)
}

fn require_none(missing: &[&str]) -> Result<()> {
    if missing.is_empty() {
        Ok(())
    } else {
        Err(advice(missing))
    }
}
