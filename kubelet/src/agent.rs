//! What every part of the agent shares.
use crate::admission::Admission;
use crate::cgroups::Cgroups;
use crate::cri::Cri;
use crate::devices::Devices;
use crate::images::Images;
use crate::metrics::Metrics;
use crate::node::machine::Machine;
use crate::objects::Objects;
use crate::options::Options;
use crate::pod::dns::Resolver;
use crate::pod::fields::Facts;
use crate::pod::memory::MemoryPolicy;
use crate::pod::{PodExt, field_path};
use crate::pods::Pods;
use crate::probes::results::ProbeResults;
use crate::registry_auth::Provider;
use crate::stats::Stats;
use crate::userns::UserNamespaces;
use crate::volumes::Volumes;
use crate::volumes::pod_certificates::PodCertificates;
use crate::volumes::token::Tokens;
use crate::volumes::trust_bundles::TrustBundles;
use k8s_openapi::api::core::v1::{Container, ObjectReference, Pod, Service};
use keelson_client::informer::InformerHandle;
use keelson_client::{Client, EventRecorder};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub struct Agent {
    pub options: Options,
    pub client: Client,
    pub cri: Cri,
    pub recorder: EventRecorder,
    pub objects: Objects,
    pub services: InformerHandle<Service>,
    pub admission: Admission,
    pub cgroups: Cgroups,
    pub devices: Devices,
    pub tokens: Tokens,
    pub pod_certificates: PodCertificates,
    pub trust_bundles: TrustBundles,
    pub volumes: Volumes,
    pub images: Images,
    pub credential_providers: Vec<Provider>,
    pub user_namespaces: UserNamespaces,
    pub machine: Machine,
    pub memory: MemoryPolicy,
    pub metrics: Arc<Metrics>,
    pub stats: Stats,
    pub usage: parking_lot::Mutex<keelson_reports::Usage>,
    pub log_archive: Arc<crate::logs::archive::Archive>,
    pub pods: Pods,
    pub pod_feed: crate::pods_api::PodFeed,
    /// Has the Node's status written at once.
    pub node_changed: Notify,
    pub probes: ProbeResults,
    /// Where the HTTPS server was bound.
    pub server_addr: SocketAddr,
    pub stop: CancellationToken,
}

impl Agent {
    /// About a pod, or one of its containers.
    pub fn event(&self, pod: &Pod, container: Option<&str>, kind: &str, reason: &str, message: impl Into<String>) {
        let about = ObjectReference {
            api_version: Some("v1".into()),
            kind: Some("Pod".into()),
            name: Some(pod.name().to_owned()),
            namespace: Some(pod.namespace().to_owned()),
            uid: Some(pod.uid().to_owned()),
            resource_version: pod.metadata.resource_version.clone(),
            field_path: container.map(|c| field_path(pod, c)),
        };
        self.recorder.event(&about, kind, reason, message.into());
    }
    pub fn normal(&self, pod: &Pod, container: Option<&str>, reason: &str, message: impl Into<String>) {
        self.event(pod, container, "Normal", reason, message);
    }
    pub fn warning(&self, pod: &Pod, container: Option<&str>, reason: &str, message: impl Into<String>) {
        self.event(pod, container, "Warning", reason, message);
    }

    /// About this node (upstream names the node as its own uid).
    pub fn node_event(&self, kind: &str, reason: &str, message: impl Into<String>) {
        let about = ObjectReference {
            kind: Some("Node".into()),
            name: Some(self.options.node_name.clone()),
            uid: Some(self.options.node_name.clone()),
            ..Default::default()
        };
        self.recorder.event(&about, kind, reason, message.into());
    }

    /// For the downward API. `ips` are the sandbox's; pods on the host's network have the node's.
    pub fn facts(&self, pod: &Pod, ips: &[String]) -> Facts {
        let allocatable = self.machine.allocatable(&self.options);
        Facts {
            pod_ips: match pod.host_network() {
                true => self.options.node_ips(),
                false => self.options.pod_ips(ips),
            },
            host_ips: self.options.node_ips(),
            cpu_milli: allocatable.cpu_milli,
            memory_bytes: allocatable.memory_bytes,
            ephemeral_storage_bytes: allocatable.ephemeral_storage_bytes,
        }
    }

    /// Returns the CPU and memory limits of a container on this node.
    pub fn container_resources(&self, pod: &Pod, container: &Container) -> keelson_proto::cri::LinuxContainerResources {
        self.cgroups
            .quotas
            .container_resources(pod, container, self.machine.memory_bytes)
    }

    /// The node's own resolver, read anew: it changes with DHCP leases.
    pub fn resolver(&self) -> Resolver {
        let text = std::fs::read_to_string(&self.options.resolv_conf).unwrap_or_default();
        Resolver::parse(&text)
    }
}
