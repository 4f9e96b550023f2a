//! NetworkPolicy for the node's pods.

use super::{Context, Identity};
use crate::state::Part;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use keelson_kubelet::NetworkGate;
use keelson_network_policy::{DnsServer, Gate, Options};
use keelson_stdx::failure::Context as _;
use std::net::IpAddr;
use std::sync::Arc;

static IDENTITY: Identity = Identity {
    role: "keelson:network-policy",
    user: "system:serviceaccount:kube-system:network-policy",
    rules: &[
        ("", &["pods", "namespaces"], &["list", "watch"]),
        ("networking.k8s.io", &["networkpolicies"], &["list", "watch"]),
        ("", &["events"], &["create", "patch"]),
    ],
};

/// Returns the gate at which the kubelet holds new pods, unless the part is disabled.
pub fn start(ctx: &Context) -> Option<Arc<dyn NetworkGate>> {
    let (state, table) = (&ctx.state, format!("{}.policy", ctx.layout.nft_table()));
    if !state.cluster.is_enabled(Part::NetworkPolicy) {
        if let Err(error) = keelson_network_policy::remove_table(&table) {
            tracing::error!(%error, table, "remove the rules of network policies");
        }
        return None;
    }
    let dns = state.link_ips().into_iter().zip(state.dns_service_ips());
    let dns = dns.map(|(address, service)| DnsServer { address, service }).collect();
    let options = Options {
        node_name: state.node_name.clone(),
        table,
        dns,
    };
    let (client, gate) = (
        ctx.reporting("network-policy", ctx.client(&IDENTITY)),
        Arc::new(Gate::default()),
    );
    let for_kubelet = KubeletGate(gate.clone());
    ctx.supervisor.keep("network-policy", move |stop| {
        let run = keelson_network_policy::run(options.clone(), client.clone(), gate.clone(), stop);
        async move { run.await.context(|| "enforce network policies") }
    });
    Some(Arc::new(for_kubelet))
}

struct KubeletGate(Arc<Gate>);

impl std::fmt::Debug for KubeletGate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KubeletGate")
    }
}

impl NetworkGate for KubeletGate {
    fn set_addresses(&self, pod: &Pod, ips: Vec<IpAddr>) {
        self.0.set_addresses(pod, ips);
    }

    fn wait<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(self.0.wait(uid))
    }
}
