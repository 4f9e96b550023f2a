//! `/configz`
use crate::Options;
use serde_json::{Value, json};

/// What of the kubelet's configuration applies here (k8s.io/kubelet/config/v1beta1).
pub fn config(o: &Options) -> Value {
    json!({"kubeletconfig": {
        "address": o.listen.ip().to_string(),
        "port": o.listen.port(),
        "authentication": {"anonymous": {"enabled": false}, "webhook": {"enabled": true}},
        "authorization": {"mode": "Webhook"},
        "clusterDomain": o.cluster_domain,
        "clusterDNS": o.cluster_dns.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "containerLogMaxSize": o.container_log_bytes_max.to_string(),
        "containerLogMaxFiles": o.container_log_files_max,
        "containerRuntimeEndpoint": format!("unix://{}", o.cri_endpoint.trim_start_matches("unix://")),
        "cgroupDriver": "cgroupfs",
        "imageGCHighThresholdPercent": o.image_gc.high_percent,
        "imageGCLowThresholdPercent": o.image_gc.low_percent,
        "maxPods": o.pods_max,
        "podCIDR": o.pod_cidr,
        "resolvConf": o.resolv_conf.display().to_string(),
        "syncFrequency": format!("{}s", o.sync_frequency.as_secs()),
    }})
}
