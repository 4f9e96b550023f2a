//! Who the node is: its name, address, labels and taints.

use super::configuration::{Configuration, invalid};
use crate::fail::{Context, Failure, Result};
use clap::Args;
use k8s_openapi::api::core::v1::Taint;
use keelson_kubelet::{Options, Registration};
use keelson_machinery::labels::{Operator, Requirement};
use std::net::IpAddr;

/// The labels of Kubernetes' own domains that a node may give itself, beside those below [`NODE_DOMAINS`].
const NODE_LABELS: [&str; 10] = [
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
];
const NODE_DOMAINS: [&str; 2] = [".kubelet.kubernetes.io", ".node.kubernetes.io"];

#[derive(Args)]
pub struct NodeArgs {
    /// Name of the Node (default: the machine's host name)
    #[arg(long, value_name = "NAME")]
    hostname_override: Option<String>,
    /// Address of the Node (default: that of the default route)
    #[arg(long, value_name = "ADDRESS")]
    node_ip: Option<String>,
    /// Labels of the Node
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',')]
    node_labels: Vec<String>,
}

impl NodeArgs {
    /// Options that describe the node and have defaults otherwise.
    pub fn options(&self, config: &Configuration) -> Result<Options> {
        let name = match self.hostname_override.as_deref().map(str::trim) {
            None | Some("") => crate::state::host::hostname()?,
            Some(name) => name.to_lowercase(),
        };
        let mut options = Options::new(name, self.address()?, "");
        let labels = self.node_labels.iter().filter(|text| !text.is_empty());
        options.labels = labels
            .map(|text| label(text))
            .collect::<Result<_, _>>()
            .context(|| "--node-labels")?;
        options.registration = registration(config)?;
        Ok(options)
    }

    fn address(&self) -> Result<IpAddr> {
        let given = match self.node_ip.as_deref().unwrap_or_default() {
            "" | "0.0.0.0" => crate::state::host::default_address(true),
            text if text.contains(',') => return Err(Failure::new("--node-ip: dual stack is not built")),
            text => Some(text.parse().context(|| format!("--node-ip {text:?}"))?),
        };
        let found = given.filter(|ip| !ip.is_unspecified());
        found.ok_or_else(|| Failure::new("cannot detect the node's address: give it with --node-ip"))
    }
}

fn check_syntax(key: &str, value: &str) -> Result<(), String> {
    Requirement::new(key, Operator::In, vec![value.to_owned()]).map(drop)
}

/// NodeRestriction would refuse the Node for a forbidden label, again and again.
fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text
        .trim()
        .split_once('=')
        .ok_or_else(|| format!("{text:?} is not KEY=VALUE"))?;
    check_syntax(key, value)?;
    let domain = format!(".{}", key.split_once('/').unwrap_or_default().0);
    let below = |domains: [&str; 2]| domains.iter().any(|d| domain.ends_with(d));
    if below([".kubernetes.io", ".k8s.io"]) && !below(NODE_DOMAINS) && !NODE_LABELS.contains(&key) {
        return Err(format!(
            "a node may not give itself the label {key}: set it with kubectl"
        ));
    }
    Ok((key.to_owned(), value.to_owned()))
}

fn check_taint(taint: &Taint) -> Result<(), String> {
    if !["NoSchedule", "PreferNoSchedule", "NoExecute"].contains(&taint.effect.as_str()) {
        return Err(format!(
            "invalid taint effect: {}, unsupported taint effect",
            taint.effect
        ));
    }
    check_syntax(&taint.key, taint.value.as_deref().unwrap_or_default())
}

fn registration(c: &Configuration) -> Result<Registration> {
    let taints: Vec<Taint> = c.get("registerWithTaints")?;
    taints
        .iter()
        .try_for_each(check_taint)
        .map_err(|why| invalid("registerWithTaints", why))?;
    Ok(Registration {
        create: c.get("registerNode")?,
        taints,
        provider_id: c.get::<Option<String>>("providerID")?.filter(|id| !id.is_empty()),
        update_period: c.period("nodeStatusUpdateFrequency")?,
        report_period: c.period("nodeStatusReportFrequency")?,
        lease_seconds: c.get("nodeLeaseDurationSeconds")?,
    })
}
