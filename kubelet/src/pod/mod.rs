//! What a pod's specification means on a node: pure functions over the API's types.
pub mod agreed;
mod containers;
pub mod cpu_quota;
pub mod dns;
pub mod expand;
pub mod fields;
pub mod files;
pub mod hosts;
pub mod huge_pages;
pub mod memory;
pub mod paths;
pub mod resources;
pub mod security;
pub mod services;

pub use containers::{AnyContainer, all_containers, ephemeral_as_container};
pub use keelson_pods::is_sidecar;

use k8s_openapi::api::core::v1::{Container, EphemeralContainer, Pod, PodSecurityContext, PodSpec};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::LazyLock;

static EMPTY_SPEC: LazyLock<PodSpec> = LazyLock::new(PodSpec::default);

/// Short ways into a pod.
pub trait PodExt {
    fn uid(&self) -> &str;
    fn name(&self) -> &str;
    fn namespace(&self) -> &str;
    fn spec(&self) -> &PodSpec;
    fn terminating(&self) -> bool;
    /// It has succeeded or failed: nothing of it runs again.
    fn over(&self) -> bool;
    fn host_network(&self) -> bool;
    fn restart_policy(&self) -> RestartPolicy;
    fn init_containers(&self) -> &[Container];
    /// The debuggers that were added to the pod. [`all_containers`] walks them with the others.
    fn ephemeral_containers(&self) -> &[EphemeralContainer] {
        self.spec().ephemeral_containers.as_deref().unwrap_or_default()
    }
    /// The main containers, then the init containers.
    fn containers(&self) -> impl Iterator<Item = &Container> {
        self.spec().containers.iter().chain(self.init_containers())
    }
    /// The main containers, then the sidecars.
    fn lasting_containers(&self) -> impl Iterator<Item = &Container> {
        let sidecars = self.init_containers().iter().filter(|c| is_sidecar(c));
        self.spec().containers.iter().chain(sidecars)
    }
    fn container(&self, name: &str) -> Option<&Container> {
        self.containers().find(|c| c.name == name)
    }
    fn grace_seconds(&self) -> i64 {
        self.spec().termination_grace_period_seconds.unwrap_or(30)
    }
    fn security_context(&self) -> Option<&PodSecurityContext> {
        self.spec().security_context.as_ref()
    }
    /// `name_namespace(uid)`, as upstream's logs and events have it.
    fn full_name(&self) -> String;
}

impl PodExt for Pod {
    fn uid(&self) -> &str {
        self.metadata.uid.as_deref().unwrap_or_default()
    }
    fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }
    fn namespace(&self) -> &str {
        self.metadata.namespace.as_deref().unwrap_or_default()
    }
    fn spec(&self) -> &PodSpec {
        self.spec.as_ref().unwrap_or(&EMPTY_SPEC)
    }
    fn terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }
    fn over(&self) -> bool {
        keelson_pods::status::is_terminal(self)
    }
    fn host_network(&self) -> bool {
        self.spec().host_network == Some(true)
    }
    fn restart_policy(&self) -> RestartPolicy {
        match self.spec().restart_policy.as_deref() {
            Some("Never") => RestartPolicy::Never,
            Some("OnFailure") => RestartPolicy::OnFailure,
            _ => RestartPolicy::Always,
        }
    }
    fn init_containers(&self) -> &[Container] {
        self.spec().init_containers.as_deref().unwrap_or_default()
    }
    fn full_name(&self) -> String {
        format!("{}_{}({})", self.name(), self.namespace(), self.uid())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartPolicy {
    Always,
    OnFailure,
    Never,
}

impl RestartPolicy {
    /// Whether a container that ended with `exit_code` is started again.
    pub fn restarts(self, exit_code: i32) -> bool {
        match self {
            RestartPolicy::Always => true,
            RestartPolicy::OnFailure => exit_code != 0,
            RestartPolicy::Never => false,
        }
    }
}

/// The rule for one container: its own (sidecars; KEP-5307) before the pod's. Init containers of a pod with
/// restartPolicy Always are retried on failure only.
pub fn container_policy(pod: &Pod, c: &Container, init: bool) -> RestartPolicy {
    let policy = match c.restart_policy.as_deref() {
        Some("Always") => return RestartPolicy::Always,
        Some("OnFailure") => RestartPolicy::OnFailure,
        Some("Never") => RestartPolicy::Never,
        _ => pod.restart_policy(),
    };
    match (init, policy) {
        (true, RestartPolicy::Always) => RestartPolicy::OnFailure,
        (_, p) => p,
    }
}

/// Whether a container that ended with `exit_code` is started again: by a matching rule, or else by its policy.
pub fn restarts_after(pod: &Pod, c: &Container, init: bool, exit_code: i32) -> bool {
    matching_restart_action(c, exit_code) == Some("Restart") || container_policy(pod, c, init).restarts(exit_code)
}

/// Returns the action of the first restart rule that matches an exit code.
pub fn matching_restart_action(container: &Container, exit_code: i32) -> Option<&str> {
    container.restart_policy_rules.iter().flatten().find_map(|rule| {
        let codes = rule.exit_codes.as_ref()?;
        let is_listed = codes.values.iter().flatten().any(|code| *code == exit_code);
        (is_listed == (codes.operator == "In")).then_some(rule.action.as_str())
    })
}

/// Names the source of a static pod.
pub const CONFIG_SOURCE: &str = "kubernetes.io/config.source";
/// When the pod arrived.
pub const CONFIG_SEEN: &str = "kubernetes.io/config.seen";
/// Holds the uid of a static pod.
pub const CONFIG_HASH: &str = "kubernetes.io/config.hash";
/// Marks a mirror pod, and holds the uid of its static pod.
pub const CONFIG_MIRROR: &str = "kubernetes.io/config.mirror";

pub fn annotation<'a>(pod: &'a Pod, key: &str) -> Option<&'a str> {
    pod.metadata.annotations.as_ref()?.get(key).map(String::as_str)
}

/// The annotations that the runtime and the downward API see. They name the pod's source, and the time of its arrival,
/// for which that of its creation stands: it is the same after a restart.
pub fn annotations_on_node(pod: &Pod) -> BTreeMap<String, String> {
    let mut all = pod.metadata.annotations.clone().unwrap_or_default();
    if !is_static(pod) {
        all.insert(CONFIG_SOURCE.into(), "api".into());
        all.extend(
            pod.metadata
                .creation_timestamp
                .iter()
                .map(|at| (CONFIG_SEEN.into(), format!("{:.9}", at.0))),
        );
    }
    all
}

/// Whether the pod comes from a file. Any user can write the annotation, but a pod of the API has a resource version.
pub fn is_static(pod: &Pod) -> bool {
    pod.metadata.resource_version.is_none() && annotation(pod, CONFIG_SOURCE) == Some("file")
}

/// Changes when the running container no longer is what the specification says (upstream: name and image).
pub fn container_hash(c: &Container) -> String {
    let mut h = Sha256::new();
    h.update(c.name.as_bytes());
    h.update([0]);
    h.update(c.image.as_deref().unwrap_or_default().as_bytes());
    hex::encode(h.finalize().get(..8).unwrap_or_default())
}

/// Names of the pods' containers in upstream's event field paths.
pub fn field_path(pod: &Pod, name: &str) -> String {
    let spec = pod.spec();
    let section = if spec.containers.iter().any(|c| c.name == name) {
        "containers"
    } else if pod.init_containers().iter().any(|c| c.name == name) {
        "initContainers"
    } else {
        "ephemeralContainers"
    };
    format!("spec.{section}{{{name}}}")
}
