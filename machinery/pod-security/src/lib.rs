//! The Pod Security Standards: what the levels `baseline` and `restricted` forbid in each version of Kubernetes.
//!
//! The crate does no I/O. [`Policy::of_namespace`] reads a namespace's labels, and [`evaluate`] checks a pod or a pod
//! template. Messages and their order are those of kube-apiserver.

mod baseline;
mod pod;
mod policy;
mod restricted;
#[cfg(test)]
mod tests;

pub use policy::{BadLabel, LABEL_PREFIX, Level, Policy, Standard, Version};

use pod::Pod;
use serde_json::Value;

/// A check that a pod fails.
#[derive(Debug)]
struct Violation {
    reason: &'static str,
    detail: String,
}

/// The checks that a pod fails: at least one.
#[derive(Debug)]
pub struct Violations(Vec<Violation>);

impl Violations {
    /// The names of the checks, such as `host namespaces, privileged`.
    pub fn reasons(&self) -> String {
        self.0.iter().map(|v| v.reason).collect::<Vec<_>>().join(", ")
    }
}

impl std::fmt::Display for Violations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let each: Vec<_> = self.0.iter().map(|v| format!("{} ({})", v.reason, v.detail)).collect();
        f.write_str(&each.join(", "))
    }
}

type Check = fn(&Pod<'_>) -> Option<Violation>;

/// Each check, the minor version that added it, and the one since which `restricted` replaces it with a stricter one.
const BASELINE: [(Check, u64, Option<u64>); 12] = [
    (baseline::app_armor, 0, None),
    (baseline::capabilities, 0, Some(22)),
    (baseline::host_namespaces, 0, None),
    (baseline::host_paths, 0, Some(0)),
    (baseline::host_ports, 0, None),
    (baseline::probe_hosts, 34, None),
    (baseline::privileged, 0, None),
    (baseline::proc_mount, 0, Some(35)),
    (baseline::se_linux, 0, None),
    (baseline::seccomp, 0, Some(19)),
    (baseline::sysctls, 0, None),
    (baseline::host_process, 0, None),
];

/// Each check, and the minor version that added it.
const RESTRICTED: [(Check, u64); 7] = [
    (restricted::privilege_escalation, 8),
    (restricted::capabilities, 22),
    (restricted::proc_mount, 35),
    (restricted::volumes, 0),
    (restricted::run_as_non_root, 0),
    (restricted::run_as_user, 23),
    (restricted::seccomp, 19),
];

/// Checks a pod or a pod template. Returns `None` if it meets the standard.
pub fn evaluate(standard: Standard, pod: &Value) -> Option<Violations> {
    if standard.level == Level::Privileged {
        return None;
    }
    let pod = Pod::new(pod, standard.version);
    let is_restricted_since = |minor: u64| standard.level == Level::Restricted && pod.minor >= minor;
    let baseline = BASELINE
        .iter()
        .filter(|(_, since, replaced)| pod.minor >= *since && !replaced.is_some_and(is_restricted_since))
        .filter_map(|(check, ..)| check(&pod));
    let restricted = RESTRICTED
        .iter()
        .filter(|(_, since)| is_restricted_since(*since))
        .filter_map(|(check, _)| check(&pod));
    let failed: Vec<_> = baseline.chain(restricted).collect();
    (!failed.is_empty()).then_some(Violations(failed))
}

/// Whether an update of a pod is checked: only one that adds a container or changes an image is.
pub fn is_significant_update(old: &Value, new: &Value) -> bool {
    let images = |pod| pod::containers(pod).map(|c| (&c["name"], &c["image"]));
    images(old).ne(images(new))
}
