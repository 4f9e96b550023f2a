//! The objects of cluster DNS in `kube-system`: its Service, its configuration, and the masters as its endpoints.
//!
//! Keelson's proxy sends queries to its own node. The endpoints are for other proxies, and list only the masters: a list
//! of all nodes would tell every node of every join.

use super::dns::IDENTITY;
use crate::operations::objects::{RBAC, binding, create, set};
use crate::state::State;
use k8s_openapi::api::core::v1::{ConfigMap, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{Api, Client, DeleteParams, Informer, ListParams, untyped};
use keelson_stdx::failure::{Context as _, Result};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

const NAMESPACE: &str = "kube-system";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices";
const SERVICE_NAME: &str = "kubernetes.io/service-name";
const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";

fn ports() -> Value {
    json!([{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53, "protocol": "TCP"}])
}

/// Creates the server's Role and its Service. That has no selector: the server runs on the node, not in a pod.
pub async fn install(admin: &Client, state: &State) -> Result<()> {
    if !state.cluster.is_enabled(crate::state::Part::Dns) {
        return withdraw(admin).await;
    }
    let labels =
        json!({"k8s-app": "kube-dns", "kubernetes.io/cluster-service": "true", "kubernetes.io/name": "CoreDNS"});
    let ips = state.dns_service_ips();
    let families = if ips.len() > 1 {
        "RequireDualStack"
    } else {
        "SingleStack"
    };
    let service = json!({
        "metadata": {"name": "kube-dns", "labels": labels},
        "spec": {"clusterIP": ips.first(), "clusterIPs": ips, "ipFamilyPolicy": families, "ports": ports()},
    });
    let role = json!({
        "metadata": {"name": IDENTITY.role},
        "rules": [
            {
                "apiGroups": [""], "resources": ["configmaps"], "verbs": ["list", "watch"],
                "resourceNames": ["coredns", "coredns-custom"],
            },
            {"apiGroups": [""], "resources": ["events"], "verbs": ["create", "patch", "update"]},
        ],
    });
    let mut grant = binding(IDENTITY.role, IDENTITY.role, IDENTITY.subject());
    grant["roleRef"]["kind"] = "Role".into();
    let [roles, grants] = ["roles", "rolebindings"].map(|kind| format!("{RBAC}/namespaces/{NAMESPACE}/{kind}"));
    tokio::try_join!(
        create::<Service>(Api::namespaced(admin.clone(), NAMESPACE), service),
        set(admin, &roles, role),
        set(admin, &grants, grant),
    )
    .map(drop)
}

/// Creates the ConfigMap that people edit, unless it exists. No component waits for it: a webhook whose pod is not running
/// yet may refuse it.
pub async fn install_corefile(admin: &Client, state: &State) -> Result<()> {
    let corefile = keelson_dns::default_corefile(state.cluster.domain());
    let config = json!({"metadata": {"name": "coredns"}, "data": {"Corefile": corefile}});
    create::<ConfigMap>(Api::namespaced(admin.clone(), NAMESPACE), config).await
}

/// What the names of a master's slices start with.
fn prefix(master: IpAddr) -> String {
    format!("kube-dns-{}-ipv", master.to_string().replace(['.', ':'], "-"))
}

fn slice(state: &State, server: IpAddr) -> Value {
    let version = if server.is_ipv4() { 4 } else { 6 };
    let conditions = json!({"ready": true, "serving": true, "terminating": false});
    json!({
        "metadata": {
            "name": format!("{}{version}", prefix(state.advertised().ip())),
            "labels": {SERVICE_NAME: "kube-dns", MANAGED_BY: "keelson"},
        },
        "addressType": format!("IPv{version}"),
        "endpoints": [{"addresses": [server], "nodeName": state.node_name, "conditions": conditions}],
        "ports": ports(),
    })
}

/// Deletes the slices of all masters, for a cluster whose DNS is another's.
async fn withdraw(admin: &Client) -> Result<()> {
    let selected = format!("{SLICES}?labelSelector={SERVICE_NAME}%3Dkube-dns,{MANAGED_BY}%3Dkeelson");
    untyped::delete(admin, &selected).await.map(drop)
}

/// Keeps this master's slices, and deletes those of masters that are no longer endpoints of `default/kubernetes`.
pub async fn publish(admin: &Client, state: &State) -> Result<()> {
    let (changed, stop) = (Arc::new(Notify::new()), CancellationToken::new());
    let _informers = stop.clone().drop_guard();
    let api = |namespace| Api::<EndpointSlice>::namespaced(admin.clone(), namespace);
    let watch = |namespace, params| {
        let (informer, changed) = (Informer::new(api(namespace), params), changed.clone());
        informer.on_event(move |_| changed.notify_one());
        informer.run(stop.clone()).store()
    };
    let servers = watch("default", ListParams::fields("metadata.name=kubernetes"));
    let published = watch(
        NAMESPACE,
        ListParams::labels(format!("{SERVICE_NAME}=kube-dns,{MANAGED_BY}=keelson")),
    );
    loop {
        changed.notified().await;
        let Some(servers) = servers.get("default/kubernetes") else {
            continue;
        };
        let addresses = servers.endpoints.iter().flat_map(|endpoint| &endpoint.addresses);
        let masters: Vec<IpAddr> = addresses.filter_map(|address| address.parse().ok()).collect();
        if !masters.contains(&state.advertised().ip()) {
            continue;
        }
        for server in state.link_ips() {
            set(admin, SLICES, slice(state, server)).await?;
        }
        for slice in published.list() {
            let name = slice.metadata.name.as_deref().unwrap_or_default();
            if !masters.iter().any(|master| name.starts_with(&prefix(*master))) {
                match api(NAMESPACE).delete(name, &DeleteParams::default()).await {
                    Err(error) if error.is_not_found() => {}
                    deleted => deleted.context(|| format!("delete EndpointSlice {name}"))?,
                }
            }
        }
    }
}
