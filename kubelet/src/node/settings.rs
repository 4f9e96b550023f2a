//! How the Node is registered and kept alive.
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::core::v1::Taint;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Settings of the Node object. The default is that of a KubeletConfiguration.
#[derive(Clone, Debug)]
pub struct Registration {
    /// Whether a missing Node is created; else the agent waits for someone to create it.
    pub create: bool,
    /// Taints of a new Node. An existing one keeps its own.
    pub taints: Vec<Taint>,
    /// Labels of a new Node. Unlike those of the options, they are not written again.
    pub labels: BTreeMap<String, String>,
    /// Addresses of type ExternalIP.
    pub external_ips: Vec<IpAddr>,
    /// A cloud controller initializes the Node, and owns its addresses.
    pub has_cloud_provider: bool,
    /// `spec.providerID` of a new Node.
    pub provider_id: Option<String>,
    /// How often the status is computed.
    pub update_period: Duration,
    /// How often a status that did not change is written.
    pub report_period: Duration,
    /// The Lease is renewed four times within this.
    pub lease_seconds: u16,
}

impl Default for Registration {
    fn default() -> Self {
        Registration {
            create: true,
            taints: Vec::new(),
            labels: BTreeMap::new(),
            external_ips: Vec::new(),
            has_cloud_provider: false,
            provider_id: None,
            update_period: Duration::from_secs(10),
            report_period: Duration::from_secs(300),
            lease_seconds: 40,
        }
    }
}

impl crate::Options {
    /// The Node as it is created, without its status, its pod ranges and the labels that describe the machine.
    pub fn new_node(&self) -> Node {
        let (mut node, settings) = (Node::default(), &self.registration);
        node.metadata.name = Some(self.node_name.clone());
        node.metadata.labels = Some(settings.labels.clone().into_iter().chain(self.labels.clone()).collect());
        let mut taints = settings.taints.clone();
        if settings.has_cloud_provider {
            node.metadata.annotations =
                Some([("alpha.kubernetes.io/provided-node-ip".into(), self.node_ips().join(","))].into());
            taints.push(Taint {
                key: "node.cloudprovider.kubernetes.io/uninitialized".into(),
                value: Some("true".into()),
                effect: "NoSchedule".into(),
                time_added: None,
            });
        }
        let spec = node.spec.insert(Default::default());
        spec.taints = Some(taints).filter(|taints| !taints.is_empty());
        spec.provider_id.clone_from(&settings.provider_id);
        node
    }
}
