//! The container runtime over CRI v1: typed calls, and the names under which our objects are found again.
mod calls;
pub mod events;
pub mod labels;
mod network_namespace;
pub mod view;

pub use calls::Cri;
pub use network_namespace::find_network_namespace;
pub use view::{ContainerView, PodView, RunState, SandboxView};

use keelson_proto::cri as pb;

/// Both conditions without which no pod can run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuntimeHealth {
    pub runtime_ready: bool,
    pub network_ready: bool,
    /// Why not, in the runtime's words.
    pub message: String,
    /// What it can do by RuntimeClass handler; empty where it does not say (containerd before 2.0).
    pub handlers: Vec<pb::RuntimeHandler>,
    pub features: Option<pb::RuntimeFeatures>,
}

/// What the runtime can do for a pod beyond what all of them can; nothing where it does not say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abilities {
    pub recursive_read_only: bool,
    pub user_namespaces: bool,
    /// `supplementalGroupsPolicy: Strict`
    pub groups_policy: bool,
}

impl Abilities {
    fn new(status: &pb::StatusResponse, handler: &str) -> Self {
        let found = status.runtime_handlers.iter().find(|h| h.name == handler);
        let of_handler = found.and_then(|h| h.features).unwrap_or_default();
        Abilities {
            recursive_read_only: of_handler.recursive_read_only_mounts,
            user_namespaces: of_handler.user_namespaces,
            groups_policy: status.features.is_some_and(|f| f.supplemental_groups_policy),
        }
    }
}

impl RuntimeHealth {
    pub fn new(status: pb::StatusResponse) -> Self {
        let mut health = RuntimeHealth {
            handlers: status.runtime_handlers,
            features: status.features,
            ..Default::default()
        };
        let mut why = Vec::new();
        for c in &status.status.unwrap_or_default().conditions {
            match c.r#type.as_str() {
                "RuntimeReady" => health.runtime_ready = c.status,
                "NetworkReady" => health.network_ready = c.status,
                _ => continue,
            }
            if !c.status {
                why.push(format!(
                    "container runtime {}: {}={} reason:{} message:{}",
                    if c.r#type == "NetworkReady" {
                        "network not ready"
                    } else {
                        "is down"
                    },
                    c.r#type,
                    c.status,
                    c.reason,
                    c.message
                ));
            }
        }
        health.message = why.join(", ");
        health
    }
    pub fn ready(&self) -> bool {
        self.runtime_ready && self.network_ready
    }
}
