//! Services and the pods behind them, as both endpoint controllers see them.
use super::by_label;
use super::key;
use super::limits::{EndpointsBudget, Exceeded, json_bytes};
use super::pods::{is_ready, is_terminal, node_name};
use k8s_openapi::api::core::v1::{ObjectReference, Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use keelson_client::informer::InformerHandle;
use keelson_client::{Event, ObjectExt, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

/// Endpoints in one slice (upstream `--max-endpoints-per-slice`).
pub const ENDPOINTS_PER_SLICE_MAX: usize = 100;
pub const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// The selector of a Service whose endpoints are derived from pods; `None` for the others.
pub fn selector(s: &Service) -> Option<&BTreeMap<String, String>> {
    let spec = s.spec.as_ref()?;
    if spec.type_.as_deref() == Some("ExternalName") {
        return None;
    }
    spec.selector.as_ref().filter(|s| !s.is_empty())
}

fn selects(s: &Service, labels: Option<&BTreeMap<String, String>>) -> bool {
    selector(s).is_some_and(|sel| sel.iter().all(|(k, v)| labels.and_then(|l| l.get(k)) == Some(v)))
}

/// The pods that the Service selects. [`follow_pods`] has added the index for that.
pub fn selected(pods: &Store<SlimPod>, service: &Service) -> Vec<Arc<SlimPod>> {
    let mut found = by_label::with_labels(pods, service.namespace(), selector(service).into_iter().flatten());
    found.retain(|pod| selects(service, pod.metadata.labels.as_ref()));
    found
}

/// Queues the Services whose endpoints a change of a pod concerns. The caller queues every Service at its start.
pub fn follow_pods(pods: &InformerHandle<SlimPod>, services: Store<Service>, queue: WorkQueue<String>) {
    by_label::index_labels(&pods.store());
    by_label::index_selectors(&services, selector);
    pods.on_event_once_synced(move |event| {
        let relabelled = match event {
            Event::Updated(old, new) if !matters(old, new) => return,
            Event::Updated(old, new) if old.metadata.labels != new.metadata.labels => Some(old),
            // Without an address it is in no endpoint.
            Event::Added(new) if !may_serve(new, true) => return,
            _ => None,
        };
        for pod in relabelled.into_iter().chain([event.object()]) {
            enqueue_services_of(pod, &services, &queue);
        }
    });
}

/// Queues the Services that select `pod`.
pub fn enqueue_services_of(pod: &SlimPod, services: &Store<Service>, queue: &WorkQueue<String>) {
    for service in by_label::selecting(services, &pod.metadata) {
        if selects(&service, pod.metadata.labels.as_ref()) {
            queue.add(key(&service.metadata));
        }
    }
}

/// How an endpoint refers to its pod.
pub fn target_ref(pod: &SlimPod) -> ObjectReference {
    ObjectReference {
        kind: Some("Pod".into()),
        namespace: pod.metadata.namespace.clone(),
        name: pod.metadata.name.clone(),
        uid: pod.metadata.uid.clone(),
        ..ObjectReference::default()
    }
}

/// Whether it has a cluster IP.
pub fn has_cluster_ip(spec: &ServiceSpec) -> bool {
    spec.cluster_ip
        .as_deref()
        .is_some_and(|ip| !ip.is_empty() && ip != "None")
}

pub fn pod_ips(pod: &SlimPod) -> Vec<IpAddr> {
    let Some(status) = &pod.status else {
        return Vec::new();
    };
    let listed: Vec<IpAddr> = status
        .pod_ips
        .iter()
        .flatten()
        .filter_map(|ip| ip.ip.parse().ok())
        .collect();
    if listed.is_empty() {
        return status.pod_ip.iter().filter_map(|ip| ip.parse().ok()).collect();
    }
    listed
}

/// Has an address and has not ended.
pub fn may_serve(pod: &SlimPod, with_terminating: bool) -> bool {
    !is_terminal(pod) && !pod_ips(pod).is_empty() && (with_terminating || !pod.is_deleting())
}

/// Pods that have the same numbers behind the ports of a Service.
pub struct PortGroup<'a> {
    /// The Service's ports that these pods have, each with its number in them.
    pub ports: Vec<(&'a ServicePort, i32)>,
    pub pods: Vec<&'a SlimPod>,
}

/// The name and protocol of a container's port.
type PortName<'a> = (&'a str, &'a str);

fn port_name<'a>(name: &'a str, protocol: &'a Option<String>) -> PortName<'a> {
    (name, protocol.as_deref().unwrap_or("TCP"))
}

/// The numbers that `pod` gives to the `wanted` names.
fn named_ports<'a>(pod: &'a SlimPod, wanted: &HashSet<PortName<'a>>) -> BTreeMap<PortName<'a>, i32> {
    let mut numbers = BTreeMap::new();
    if wanted.is_empty() {
        return numbers;
    }
    for port in pod.running_containers().flat_map(|c| c.ports.iter().flatten()) {
        let name = port.name.as_deref().map(|name| port_name(name, &port.protocol));
        if let Some(name) = name.filter(|name| wanted.contains(name)) {
            numbers.entry(name).or_insert(port.container_port);
        }
    }
    numbers
}

/// Groups `pods` by their ports. Each group, and each slice of one, repeats the Service's ports and labels; that is
/// checked before any port is listed.
pub fn port_groups<'a>(
    service: &'a Service,
    pods: impl IntoIterator<Item = &'a SlimPod>,
) -> Result<Vec<PortGroup<'a>>, Exceeded> {
    let ports = service
        .spec
        .as_ref()
        .and_then(|s| s.ports.as_deref())
        .unwrap_or_default();
    let target_name = |port: &'a ServicePort| match &port.target_port {
        Some(IntOrString::String(name)) => Some(port_name(name, &port.protocol)),
        _ => None,
    };
    let wanted = ports.iter().filter_map(target_name).collect();
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for pod in pods {
        groups.entry(named_ports(pod, &wanted)).or_default().push(pod);
    }
    let slices = groups
        .values()
        .map(|pods| pods.len().div_ceil(ENDPOINTS_PER_SLICE_MAX))
        .sum();
    EndpointsBudget::default().spend(slices, json_bytes(&ports) + json_bytes(&service.metadata.labels))?;
    let groups = groups.into_iter().map(|(numbers, pods)| {
        let number = |port: &'a ServicePort| match &port.target_port {
            None | Some(IntOrString::Int(0)) => Some(port.port),
            Some(IntOrString::Int(number)) => Some(*number),
            Some(IntOrString::String(_)) => numbers.get(&target_name(port)?).copied(),
        };
        let ports = ports.iter().filter_map(|port| Some((port, number(port)?))).collect();
        PortGroup { ports, pods }
    });
    Ok(groups.collect())
}

/// The pod's hostname where the Service is its subdomain, so that DNS gives it a name of its own.
pub fn hostname<'a>(pod: &'a SlimPod, service: &Service) -> Option<&'a str> {
    let spec = pod.spec.as_ref()?;
    let same = spec.subdomain.as_deref() == service.metadata.name.as_deref()
        && pod.metadata.namespace == service.metadata.namespace;
    spec.hostname.as_deref().filter(|h| same && !h.is_empty())
}

/// Whether a change of a pod can change endpoints.
fn matters(old: &SlimPod, new: &SlimPod) -> bool {
    let view = |p: &SlimPod| {
        let spec = p.spec.as_ref();
        (
            pod_ips(p),
            is_ready(p),
            is_terminal(p),
            p.is_deleting(),
            node_name(p).to_owned(),
            spec.and_then(|s| s.hostname.clone()),
            spec.and_then(|s| s.subdomain.clone()),
        )
    };
    (may_serve(old, true) || may_serve(new, true))
        && (old.metadata.labels != new.metadata.labels || view(old) != view(new))
}
