//! `/configz`: the configuration that is in effect, as a KubeletConfiguration (k8s.io/kubelet/config/v1beta1).

use crate::{Amount, Options};
use keelson_machinery::patch::merge_patch;
use keelson_machinery::quantity::{Format, Quantity};
use serde_json::{Map, Value, json};
use std::path::Path;

/// Returns the document that the options were read from, with the values that the cluster or the machine has decided.
pub fn document(options: &Options) -> Value {
    // A null removes the field.
    let path = |path: &Path| Some(path.display().to_string()).filter(|text| !text.is_empty());
    let registration = &options.registration;
    let decided = json!({"kubeletconfig": {
        "address": options.listen.ip().to_string(),
        "port": options.listen.port(),
        "tlsCertFile": path(&options.tls_cert),
        "tlsPrivateKeyFile": path(&options.tls_key),
        "serverTLSBootstrap": options.serving.certificate_pending,
        "authentication": {"x509": {"clientCAFile": path(&options.client_ca)}},
        "registerNode": registration.create,
        "registerWithTaints": Some(&registration.taints).filter(|taints| !taints.is_empty()),
        "containerRuntimeEndpoint": format!("unix://{}", options.cri_endpoint.trim_start_matches("unix://")),
        "cgroupDriver": options.cgroup_driver.as_str(),
        "cgroupRoot": options.cgroup_parent,
        "clusterDNS": options.cluster_dns,
        "clusterDomain": options.cluster_domain,
        "resolvConf": options.resolv_conf.display().to_string(),
        "podCIDR": Some(&options.pod_cidr).filter(|ranges| !ranges.is_empty()),
        "staticPodPath": options.static_pod_path.as_deref().and_then(path),
        "podLogsDir": path(&options.pod_logs_dir),
        "failSwapOn": options.fail_swap_on,
        "maxPods": options.pods_max,
    }});
    let mut document = options.serving.configz.clone().unwrap_or_default();
    merge_patch(&mut document, &decided);
    document["kubeletconfig"]["evictionHard"] = hard_thresholds(options).into();
    document
}

fn hard_thresholds(options: &Options) -> Map<String, Value> {
    let disk = rustix::fs::statvfs(&options.root_dir).ok();
    let mut all = Map::new();
    for threshold in options.eviction.thresholds.iter().filter(|t| t.grace.is_zero()) {
        let name = threshold.signal.as_str();
        let counts_bytes = !name.ends_with("inodesFree") && !name.starts_with("pid");
        let capacity = disk.as_ref().map(|disk| {
            if counts_bytes {
                disk.f_blocks.saturating_mul(disk.f_frsize)
            } else {
                disk.f_files
            }
        });
        let capacity = capacity.and_then(|units| units.try_into().ok()).unwrap_or(i64::MAX);
        let text = match threshold.amount {
            Amount::Percent(percent) => format!("{percent}%"),
            // The format has no way to say "the lower of both", so this is the one that applies to the kubelet's disk.
            Amount::PercentUpTo(percent, units) if threshold.amount.of(capacity) < units => format!("{percent}%"),
            Amount::Units(units) | Amount::PercentUpTo(_, units) if counts_bytes => {
                Quantity::from_units(units).to_text(Format::BinarySi)
            }
            Amount::Units(units) | Amount::PercentUpTo(_, units) => units.to_string(),
        };
        all.insert(name.into(), text.into());
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_decided_replaces_what_was_read() {
        let mut options = Options::new("node", [192, 0, 2, 1].into(), "/run/cri.sock");
        options.cgroup_driver = crate::CgroupDriver::Systemd;
        options.client_ca = "/ca.crt".into();
        options.serving.configz = Some(json!({"kubeletconfig": {
            "cgroupDriver": "cgroupfs",
            "shutdownGracePeriod": "30s",
            "authentication": {"anonymous": {"enabled": false}},
        }}));
        let shown = &document(&options)["kubeletconfig"];
        assert_eq!(shown["cgroupDriver"], "systemd");
        assert_eq!(shown["shutdownGracePeriod"], "30s");
        assert_eq!(
            shown["authentication"],
            json!({"anonymous": {"enabled": false}, "x509": {"clientCAFile": "/ca.crt"}})
        );
        assert_eq!(shown["evictionHard"]["memory.available"], "100Mi");
        assert_eq!(shown["evictionHard"]["nodefs.available"], "10%");
    }
}
