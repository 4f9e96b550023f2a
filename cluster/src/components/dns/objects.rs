//! The objects of cluster DNS in `kube-system`: its Service, its Role, its configuration and its pods.

use super::{IDENTITY, endpoints, pod};
use crate::operations::objects::{RBAC, binding, create, set};
use crate::state::State;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{ConfigMap, Service};
use keelson_client::{Api, Client, untyped};
use keelson_stdx::failure::Result;
use serde_json::{Value, json};

/// The namespace of all objects of cluster DNS.
pub const NAMESPACE: &str = "kube-system";
/// The name of its Service.
pub const SERVICE: &str = "kube-dns";

fn ports() -> Value {
    json!([{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53, "protocol": "TCP"}])
}

/// Creates the server's Role and its Service. That has no selector until pods stand for the server.
pub async fn install(admin: &Client, state: &State) -> Result<()> {
    if !state.cluster.is_enabled(crate::state::Part::Dns) {
        return withdraw(admin, state).await;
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
        "metadata": {"name": SERVICE, "labels": labels},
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

/// Creates the DaemonSet of a cluster with another CNI, unless it exists.
pub async fn install_pods(admin: &Client, state: &State) -> Result<()> {
    if !pod::is_needed(state) {
        return Ok(());
    }
    create::<DaemonSet>(Api::namespaced(admin.clone(), NAMESPACE), pod::daemon_set()).await
}

/// Makes the Service lead to the DaemonSet's pods, and each client to that of its own node.
pub async fn select_pods(admin: &Client) -> Result<()> {
    let spec = json!({"selector": {"k8s-app": "kube-dns"}, "trafficDistribution": "PreferSameNode"});
    untyped::patch(
        admin,
        &format!("/api/v1/namespaces/{NAMESPACE}/services/{SERVICE}"),
        &json!({"spec": spec}),
    )
    .await
}

/// Removes what would take queries away from a DNS server of the user's.
async fn withdraw(admin: &Client, state: &State) -> Result<()> {
    if !state.cluster.has_own_cni() {
        untyped::delete(
            admin,
            &format!("/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/{}", pod::DAEMON_SET),
        )
        .await?;
    }
    endpoints::withdraw(admin).await
}
