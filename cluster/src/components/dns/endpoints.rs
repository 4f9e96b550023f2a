//! Publishes the built-in DNS servers of the control-plane nodes as the endpoints of Services, while no pods stand for them.
//!
//! Keelson's proxy sends the queries for `kube-dns` to its own node, so those endpoints are for other proxies. A list of
//! all nodes would tell every node of every join.

use super::objects::{self, NAMESPACE, SERVICE};
use super::pod;
use crate::components::monitoring::DNS_PORT as METRICS_PORT;
use crate::operations::objects::set;
use crate::state::{Part, State};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use keelson_client::api::Object;
use keelson_client::{Api, Client, Informer, ListParams, ObjectExt, Store, untyped};
use keelson_stdx::failure::Result;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices";
const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// The label of these slices, and its value.
const MANAGED_BY: (&str, &str) = ("endpointslice.kubernetes.io/managed-by", "keelson");

/// Deletes the slices of all control-plane nodes, for a cluster whose DNS is another's.
pub async fn withdraw(admin: &Client) -> Result<()> {
    let selected = format!("{SLICES}?labelSelector={}%3D{}", MANAGED_BY.0, MANAGED_BY.1);
    untyped::delete(admin, &selected).await.map(drop)
}

/// Returns whether a Service of `kube-system` leads to the built-in servers: `kube-dns`, and any that selects CoreDNS'
/// pods, as those of NodeLocal DNSCache and of monitoring charts do.
fn leads_to_nodes(service: &Service, has_pods: bool) -> bool {
    let selects_dns_pods = selector(service).is_some_and(|selector| {
        selector
            .iter()
            .all(|(key, value)| key == "k8s-app" && value == "kube-dns")
    });
    if selects_dns_pods {
        !has_pods
    } else {
        service.name() == SERVICE
    }
}

fn selector(service: &Service) -> Option<&BTreeMap<String, String>> {
    let selector = service.spec.as_ref()?.selector.as_ref();
    selector.filter(|selector| !selector.is_empty())
}

/// Returns the endpoint's port for a port of a Service, if the server listens on its target.
fn endpoint_port(port: &ServicePort, state: &State) -> Option<Value> {
    let target = match &port.target_port {
        Some(IntOrString::String(name)) if name == "dns" || name == "dns-tcp" => 53,
        Some(IntOrString::String(name)) if name == "metrics" => METRICS_PORT.into(),
        Some(IntOrString::String(_)) => return None,
        Some(IntOrString::Int(number)) => *number,
        None => port.port,
    };
    let has_metrics = state.cluster.is_enabled(Part::MetricsPorts);
    let is_served = target == 53 || (target == i32::from(METRICS_PORT) && has_metrics);
    let name = port.name.as_deref().unwrap_or_default();
    is_served.then(|| json!({"name": name, "port": target, "protocol": port.protocol}))
}

/// Returns what the names of one control-plane node's slices for a Service start with.
fn name_prefix(service: &str, control_plane_node: IpAddr) -> String {
    format!(
        "{service}-{}-ipv",
        control_plane_node.to_string().replace(['.', ':'], "-")
    )
}

fn slice(state: &State, service: &Service, server: IpAddr) -> Value {
    let version = if server.is_ipv4() { 4 } else { 6 };
    let conditions = json!({"ready": true, "serving": true, "terminating": false});
    let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
    let ports: Vec<Value> = ports.filter_map(|port| endpoint_port(port, state)).collect();
    json!({
        "metadata": {
            "name": format!("{}{version}", name_prefix(service.name(), state.advertised().ip())),
            "labels": {SERVICE_NAME: service.name(), MANAGED_BY.0: MANAGED_BY.1},
        },
        "addressType": format!("IPv{version}"),
        "endpoints": [{"addresses": [server], "nodeName": state.node_name, "conditions": conditions}],
        "ports": Some(ports).filter(|ports| !ports.is_empty()),
    })
}

/// Informers that all wake one task.
struct Watches<'a> {
    admin: &'a Client,
    changed: Arc<Notify>,
    stop: CancellationToken,
}

impl Watches<'_> {
    async fn add<K: Object>(&self, namespace: &str, params: ListParams) -> Store<K> {
        let changed = self.changed.clone();
        let informer = Informer::new(Api::<K>::namespaced(self.admin.clone(), namespace), params);
        informer.on_event(move |_| changed.notify_one());
        let informer = informer.run(self.stop.clone());
        informer.wait_synced().await;
        informer.store()
    }
}

/// Keeps this node's slices, and deletes those of nodes that are no longer endpoints of `default/kubernetes`.
pub async fn publish(admin: &Client, state: &State) -> Result<()> {
    let watches = Watches {
        admin,
        changed: Arc::default(),
        stop: CancellationToken::new(),
    };
    let _informers = watches.stop.clone().drop_guard();
    let named = |name: &str| ListParams::fields(format!("metadata.name={name}"));
    let managed = ListParams::labels(format!("{}={}", MANAGED_BY.0, MANAGED_BY.1));
    let api_servers: Store<EndpointSlice> = watches.add("default", named("kubernetes")).await;
    let published: Store<EndpointSlice> = watches.add(NAMESPACE, managed).await;
    let services: Store<Service> = watches.add(NAMESPACE, ListParams::default()).await;
    let daemon_sets: Option<Store<DaemonSet>> = match pod::is_needed(state) {
        true => Some(watches.add(NAMESPACE, named(pod::DAEMON_SET)).await),
        false => None,
    };
    loop {
        watches.changed.notified().await;
        let api_servers = api_servers.list();
        let endpoints = api_servers.iter().flat_map(|slice| &slice.endpoints);
        let control_plane_nodes: Vec<IpAddr> = endpoints
            .flat_map(|endpoint| &endpoint.addresses)
            .filter_map(|address| address.parse().ok())
            .collect();
        if !control_plane_nodes.contains(&state.advertised().ip()) {
            continue;
        }
        let is_ready = |set: &Arc<DaemonSet>| set.status.as_ref().is_some_and(|status| status.number_ready > 0);
        let has_pods = daemon_sets.iter().flat_map(Store::list).any(|set| is_ready(&set));
        let mut services = services.list();
        services.retain(|service| leads_to_nodes(service, has_pods));
        if has_pods && services.iter().any(|service| selector(service).is_none()) {
            objects::select_pods(admin).await?;
        }
        for service in &services {
            for server in state.link_ips() {
                set(admin, SLICES, slice(state, service, server)).await?;
            }
        }
        for slice in published.list() {
            let service = slice.label(SERVICE_NAME).unwrap_or_default();
            let is_of_node = |node: &IpAddr| slice.name().starts_with(&name_prefix(service, *node));
            if services.iter().all(|kept| kept.name() != service) || !control_plane_nodes.iter().any(is_of_node) {
                untyped::delete(admin, &format!("{SLICES}/{}", slice.name())).await?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str, spec: Value) -> Service {
        keelson_client::json::from_value(json!({"metadata": {"name": name}, "spec": spec})).unwrap()
    }

    #[test]
    fn only_a_service_for_cluster_dns_leads_to_the_nodes() {
        for (name, selector, without_pods, with_pods) in [
            ("kube-dns", json!(null), true, true),
            ("kube-dns", json!({"k8s-app": "kube-dns"}), true, false),
            ("kube-dns", json!({"app": "imported"}), true, true),
            ("kube-dns-upstream", json!({"k8s-app": "kube-dns"}), true, false),
            (
                "canary",
                json!({"k8s-app": "kube-dns", "track": "canary"}),
                false,
                false,
            ),
            ("external", json!({}), false, false),
        ] {
            let service = service(name, json!({"selector": selector}));
            assert_eq!(leads_to_nodes(&service, false), without_pods, "{name} {selector}");
            assert_eq!(leads_to_nodes(&service, true), with_pods, "{name} {selector}");
        }
    }

    #[test]
    fn only_ports_that_respond_are_published() {
        let ports = json!([
            {"name": "a", "port": 5353, "protocol": "UDP", "targetPort": "dns"},
            {"name": "b", "port": 9153, "protocol": "TCP", "targetPort": 9153},
            {"name": "c", "port": 53, "protocol": "TCP", "targetPort": 8080},
            {"name": "d", "port": 53, "protocol": "TCP", "targetPort": "health"},
        ]);
        let slice = slice(
            &State::example(),
            &service("s", json!({"ports": ports})),
            [10, 244, 0, 2].into(),
        );
        let expected =
            json!([{"name": "a", "port": 53, "protocol": "UDP"}, {"name": "b", "port": 9153, "protocol": "TCP"}]);
        assert_eq!(slice["ports"], expected);
    }
}
