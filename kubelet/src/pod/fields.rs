//! The downward API: fields and resources of a pod as text (upstream: pkg/fieldpath, pkg/api/v1/resource).
use super::{PodExt, all_containers, resources};
use k8s_openapi::api::core::v1::{Container, Pod, ResourceFieldSelector};
use keelson_machinery::go_text::quote;
use std::collections::BTreeMap;
use std::fmt::Write;

/// What a pod's own object does not say yet when its containers start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    pub host_ips: Vec<String>,
    pub pod_ips: Vec<String>,
    /// Allocatable of the node: the default of limits.
    pub cpu_milli: i64,
    pub memory_bytes: i64,
    pub ephemeral_storage_bytes: i64,
}

/// `metadata.labels['key']` in parts.
fn subscript(path: &str) -> Option<(&str, &str)> {
    let (field, rest) = path.split_once("['")?;
    Some((field, rest.strip_suffix("']")?))
}

/// Labels or annotations as the downward volume writes them: `key="value"` lines, sorted.
fn lines(map: Option<&BTreeMap<String, String>>) -> String {
    let mut out = String::new();
    for (i, (k, v)) in map.into_iter().flatten().enumerate() {
        if i > 0 {
            out.push('\n');
        }
        let _ = write!(out, "{k}={}", quote(v));
    }
    out
}

pub fn field(pod: &Pod, path: &str, facts: &Facts) -> Result<String, String> {
    let meta = &pod.metadata;
    if let Some((field, key)) = subscript(path) {
        let map = match field {
            "metadata.labels" => meta.labels.as_ref(),
            "metadata.annotations" => meta.annotations.as_ref(),
            _ => return Err(format!("unsupported fieldPath: {path}")),
        };
        return Ok(map.and_then(|m| m.get(key)).cloned().unwrap_or_default());
    }
    let spec = pod.spec();
    Ok(match path {
        "metadata.name" => pod.name().to_owned(),
        "metadata.namespace" => pod.namespace().to_owned(),
        "metadata.uid" => pod.uid().to_owned(),
        "metadata.labels" => lines(meta.labels.as_ref()),
        "metadata.annotations" => lines(Some(&super::annotations_on_node(pod))),
        "spec.nodeName" | "spec.host" => spec.node_name.clone().unwrap_or_default(),
        "spec.serviceAccountName" => spec.service_account_name.clone().unwrap_or_default(),
        "status.hostIP" => facts.host_ips.first().cloned().unwrap_or_default(),
        "status.hostIPs" => facts.host_ips.join(","),
        "status.podIP" => facts.pod_ips.first().cloned().unwrap_or_default(),
        "status.podIPs" => facts.pod_ips.join(","),
        _ => return Err(format!("unsupported fieldPath: {path}")),
    })
}

/// A request or limit of one container, divided and rounded up.
pub fn resource(pod: &Pod, own: &Container, selector: &ResourceFieldSelector, facts: &Facts) -> Result<String, String> {
    let named = selector
        .container_name
        .as_deref()
        .filter(|n| !n.is_empty() && *n != own.name);
    let stated = match named {
        Some(name) => {
            let found = all_containers(pod).find(|c| c.name == name);
            found.ok_or_else(|| format!("container {name} not found"))?.resources
        }
        None => own.resources.as_ref(),
    };
    let list = |limits: bool| {
        let r = stated?;
        if limits { r.limits.as_ref() } else { r.requests.as_ref() }
    };
    let (limits, name) = match selector.resource.split_once('.') {
        Some(("limits", name)) => (true, name),
        Some(("requests", name)) => (false, name),
        _ => return Err(format!("unsupported container resource : {}", selector.resource)),
    };
    let of_pod = pod
        .spec()
        .resources
        .as_ref()
        .and_then(|r| r.limits.as_ref())
        .filter(|_| limits);
    let stated = list(limits).into_iter().chain(of_pod).filter_map(|l| l.get(name));
    let said = stated.map(resources::nanos).find(|nanos| *nanos != 0).unwrap_or(0);
    let nanos = match (said, limits, name) {
        (0, true, "cpu") => i128::from(facts.cpu_milli) * 1_000_000,
        (0, true, "memory") => i128::from(facts.memory_bytes) * 1_000_000_000,
        (0, true, "ephemeral-storage") => i128::from(facts.ephemeral_storage_bytes) * 1_000_000_000,
        (n, _, _) => n,
    };
    let divisor = selector.divisor.as_ref().map_or(0, resources::nanos);
    let divisor = if divisor <= 0 { 1_000_000_000 } else { divisor };
    let whole = nanos / divisor + i128::from(nanos % divisor > 0);
    Ok(whole.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_and_resources() {
        let pod: Pod = serde_json::from_str(
            r#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","namespace":"n","labels":{"x":"1","a":"q\"z"}},
                "spec":{"containers":[{"name":"c","resources":{"limits":{"cpu":"250m"},"requests":{"memory":"64Mi"}}}]}}"#,
        )
        .unwrap();
        let facts = Facts {
            memory_bytes: 1 << 30,
            pod_ips: vec!["10.0.0.3".into()],
            ..Default::default()
        };
        assert_eq!(field(&pod, "metadata.labels['x']", &facts).unwrap(), "1");
        assert_eq!(field(&pod, "metadata.labels", &facts).unwrap(), "a=\"q\\\"z\"\nx=\"1\"");
        assert_eq!(field(&pod, "status.podIP", &facts).unwrap(), "10.0.0.3");
        assert!(field(&pod, "status.nope", &facts).is_err());
        let c = &pod.spec().containers[0];
        let get = |r: &str, d: Option<&str>| {
            let selector = serde_json::json!({"resource": r, "divisor": d});
            resource(&pod, c, &serde_json::from_value(selector).unwrap(), &facts).unwrap()
        };
        assert_eq!(get("limits.cpu", None), "1");
        assert_eq!(get("limits.cpu", Some("1m")), "250");
        assert_eq!(get("requests.memory", Some("1Mi")), "64");
        assert_eq!(get("limits.memory", Some("1Gi")), "1");
    }
}
