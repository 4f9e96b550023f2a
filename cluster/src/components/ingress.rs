//! The built-in ingress: a proxy on every node, and its controller.

use super::control_plane::election::Standby;
use super::{Context, Identity, Master};
use crate::state::Part;
use keelson_ingress::{Options, run_controller, run_proxy};
use std::sync::Arc;

const READ: &[&str] = &["list", "watch"];

/// It has no right to Secrets or ConfigMaps here. The controller grants single ones by Roles, which it watches.
static IDENTITY: Identity = Identity {
    role: "keelson:ingress",
    user: "system:keelson-ingress",
    rules: &[
        ("", &["services", "namespaces", "nodes", "pods"], READ),
        ("", &["events"], &["create", "patch"]),
        ("apiextensions.k8s.io", &["customresourcedefinitions"], READ),
        ("discovery.k8s.io", &["endpointslices"], READ),
        (
            "gateway.networking.k8s.io",
            &[
                "gatewayclasses",
                "gateways",
                "httproutes",
                "grpcroutes",
                "tlsroutes",
                "backendtlspolicies",
                "referencegrants",
            ],
            READ,
        ),
        (
            "networking.k8s.io",
            &["ingresses", "ingressclasses", "networkpolicies"],
            READ,
        ),
        ("rbac.authorization.k8s.io", &["roles"], READ),
    ],
};

/// `None` if the ingress is disabled.
fn options(ctx: &Context) -> Option<Options> {
    let state = &ctx.state;
    let cluster = &state.cluster;
    cluster.is_enabled(Part::Ingress).then(|| Options {
        gateway_addresses: cluster.is_enabled(Part::LoadBalancer) && !cluster.load_balancer_ranges.is_empty(),
        isolates_namespaces: cluster.options.ingress_isolation,
        // Another CNI plugin enforces the policies itself.
        has_network_policies: cluster.is_enabled(Part::NetworkPolicy) || !cluster.has_own_cni(),
        pod_ranges: cluster.pod_ranges(),
        service_ranges: cluster.service_cidrs.clone(),
        reserved_ports: vec![
            53,
            state.api_port,
            state.etcd_port,
            state.etcd_port.saturating_add(1),
            state.kubelet_port,
        ],
        // The settings were validated when they were stored.
        tls: cluster.tls_policy().unwrap_or_default(),
        node_name: state.node_name.clone(),
        proxy_user: IDENTITY.user.into(),
        name_servers: state.link_ips().into_iter().map(|ip| (ip, 53).into()).collect(),
        cluster_domain: state.cluster.domain().into(),
        access_log: ctx.layout.ingress_log(),
        metrics: ctx.node_metrics.ingress.clone(),
    })
}

/// Starts the node's proxy.
pub fn start(ctx: &Context) {
    let Some(options) = options(ctx) else { return };
    let client = ctx.reporting("ingress", ctx.client(&IDENTITY));
    ctx.supervisor.keep("ingress", move |stop| {
        let (options, client) = (options.clone(), client.clone());
        async move {
            run_proxy(options, client, Arc::new(keelson_process::listeners::tcp), stop).await;
            Ok(())
        }
    });
}

/// Starts the controller. It grants access to Secrets, so it cannot have an [`Identity`], which every node may use.
pub fn start_controller(ctx: &Context, master: &Master) {
    let Some(options) = options(ctx) else { return };
    let client = ctx.reporting("ingress-controller", master.admin.with_user_agent("keelson-ingress"));
    ctx.keep_on_one_master("ingress-controller", "keelson-ingress", Standby::Cold, move |leading| {
        let (options, client) = (options.clone(), leading.guard(client.clone()));
        async move {
            run_controller(options, client, leading.lost().clone()).await;
            Ok(())
        }
    });
}
