//! The node's DNS server.

pub mod endpoints;
pub mod objects;
pub mod pod;

use super::{Context, Identity};
use keelson_stdx::failure::Context as _;
use std::net::SocketAddr;

/// [`objects`] adds its rights in `kube-system`.
pub static IDENTITY: Identity = Identity {
    role: "keelson:dns",
    user: "system:serviceaccount:kube-system:kube-dns",
    rules: &[
        ("", &["services", "namespaces"], &["list", "watch"]),
        ("discovery.k8s.io", &["endpointslices"], &["list", "watch"]),
    ],
};

pub fn start(ctx: &Context) {
    if !ctx.state.cluster.is_enabled(crate::state::Part::Dns) {
        return;
    }
    let (pod_sockets, further_sockets) = tokio::sync::watch::channel(None);
    if pod::is_needed(&ctx.state) {
        let shared = (ctx.clone(), ctx.node_client("keelson"), pod_sockets);
        ctx.supervisor.keep("dns-pod", move |stop| {
            let (ctx, client, pod_sockets) = shared.clone();
            async move {
                pod::follow(&ctx, &client, &pod_sockets, &stop).await;
                Ok(())
            }
        });
    }
    let options = keelson_dns::Options {
        further_sockets: Some(further_sockets),
        listen: ctx
            .state
            .link_ips()
            .into_iter()
            .map(|ip| SocketAddr::new(ip, 53))
            .collect(),
        bind_udp: keelson_process::listeners::udp,
        bind_tcp: keelson_process::listeners::tcp,
        node_name: ctx.state.node_name.clone(),
        last_good: ctx.layout.data.join("dns.json"),
        cluster_domain: ctx.state.cluster.domain().into(),
        resolv_conf: ctx.state.node.resolv_conf.clone().unwrap_or("/etc/resolv.conf".into()),
        metrics: ctx.node_metrics.dns.clone(),
        metrics_port: ctx
            .state
            .cluster
            .is_enabled(crate::state::Part::MetricsPorts)
            .then_some(super::monitoring::DNS_PORT),
    };
    let c = ctx.reporting("dns", ctx.client(&IDENTITY));
    ctx.supervisor.keep("dns", move |stop| {
        let (options, c) = (options.clone(), c.clone());
        async move {
            keelson_dns::run(options, c, stop)
                .await
                .context(|| "run the DNS server")
        }
    });
}
