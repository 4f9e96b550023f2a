//! Who the node is: its name, address, labels and taints.

use crate::configuration::{Configuration, invalid};
use clap::Args;
use k8s_openapi::api::core::v1::Taint;
use keelson_kubelet::{Options, Registration};
use keelson_machinery::labels::{Operator, Requirement};
use keelson_stdx::failure::{Context, Failure, Result};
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
    /// IP address of the Node, or one address of each IP family, separated by a comma (default: the address of the
    /// default route)
    #[arg(long, value_name = "ADDRESS")]
    node_ip: Option<String>,
    /// Labels to add when the Node is registered
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',')]
    node_labels: Vec<String>,
    /// Set it to `external` to let a cloud controller manager initialize the Node and set its addresses
    #[arg(long, value_name = "NAME", value_parser = ["", "external"], hide_possible_values = true)]
    cloud_provider: Option<String>,
}

impl NodeArgs {
    /// Options that describe the node and have defaults otherwise.
    pub fn options(&self, config: &Configuration) -> Result<Options> {
        let name = match self.hostname_override.as_deref().map(str::trim) {
            None | Some("") => keelson_process::machine::hostname()?,
            Some(name) => name.to_lowercase(),
        };
        let (primary, secondary) = addresses(self.node_ip.as_deref().unwrap_or_default())?;
        let mut options = Options::new(name, primary, "");
        options.secondary_node_ip = secondary;
        self.apply(config, &mut options).map(|()| options)
    }

    /// Sets how the node registers.
    pub fn apply(&self, config: &Configuration, options: &mut Options) -> Result<()> {
        let labels = self.node_labels.iter().filter(|text| !text.is_empty());
        options.labels = labels
            .map(|text| label(text))
            .collect::<Result<_, _>>()
            .context(|| "--node-labels")?;
        options.registration = registration(config)?;
        options.registration.has_cloud_provider = self.cloud_provider.as_deref() == Some("external");
        Ok(())
    }
}

/// The primary and the secondary address of `--node-ip`.
fn addresses(text: &str) -> Result<(IpAddr, Option<IpAddr>)> {
    let undetected = || Failure::new("cannot detect the node's address: give it with --node-ip");
    if matches!(text, "" | "0.0.0.0") {
        return Ok((
            keelson_process::machine::default_address(true).ok_or_else(undetected)?,
            None,
        ));
    }
    let given: Result<Vec<IpAddr>, _> = text.split(',').map(|ip| ip.trim().parse()).collect();
    match given.context(|| format!("--node-ip {text:?}"))?[..] {
        ref all if all.iter().any(IpAddr::is_unspecified) => Err(undetected()),
        [only] => Ok((only, None)),
        [first, second] if first.is_ipv4() != second.is_ipv4() => Ok((first, Some(second))),
        _ => Err(Failure::new(format!(
            "--node-ip {text:?}: must contain either a single IP or a dual-stack pair of IPs"
        ))),
    }
}

fn check_syntax(key: &str, value: &str) -> Result<(), String> {
    Requirement::new(key, Operator::In, vec![value.to_owned()]).map(drop)
}

/// Parses `KEY=VALUE`. NodeRestriction would refuse the Node for a forbidden label, again and again.
pub fn label(text: &str) -> Result<(String, String), String> {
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

/// Parses `KEY[=VALUE]:EFFECT`.
pub fn taint(text: &str) -> Result<Taint, String> {
    let taint = serde_json::from_value(crate::fields::taint(text)?).map_err(|error| error.to_string())?;
    check_taint(&taint).map(|()| taint)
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
        ..Registration::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_one_address_of_each_family() {
        assert_eq!(
            format!("{:?}", addresses("fd00::1, 10.0.0.1").unwrap()),
            "(fd00::1, Some(10.0.0.1))"
        );
        for wrong in [
            "10.0.0.1,10.0.0.2",
            "10.0.0.1,::",
            "10.0.0.1,",
            "10.0.0.1,fd00::1,fd00::2",
        ] {
            assert!(addresses(wrong).is_err(), "{wrong}");
        }
    }
}
