//! How the Node is registered and kept alive.
use k8s_openapi::api::core::v1::Taint;
use std::time::Duration;

/// Settings of the Node object. The default is that of a KubeletConfiguration.
#[derive(Clone, Debug)]
pub struct Registration {
    /// Whether a missing Node is created; else the agent waits for someone to create it.
    pub create: bool,
    /// Taints of a new Node. An existing one keeps its own.
    pub taints: Vec<Taint>,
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
            provider_id: None,
            update_period: Duration::from_secs(10),
            report_period: Duration::from_secs(300),
            lease_seconds: 40,
        }
    }
}
