//! The Service proxy.

use super::{Context, Identity};
use keelson_proxy::{Family, Options, PodTraffic};
use keelson_stdx::failure::Context as _;

/// Upstream's role `system:node-proxier` is bound to this user too.
pub(super) static IDENTITY: Identity = Identity {
    role: "keelson:proxy",
    user: "system:kube-proxy",
    rules: &[("", &["pods"], &["list", "watch"])],
};

pub fn start(ctx: &Context) {
    let state = &ctx.state;
    let options = Options {
        node_ips: state.node_ips.clone(),
        families: Family::ALL
            .into_iter()
            .filter(|f| state.cluster.ranges().any(|r| Family::of(r.addr()) == *f))
            .collect(),
        service_cidrs: state.cluster.service_cidrs.clone(),
        pod_traffic: PodTraffic::Ranges(state.cluster.pod_ranges()),
        masquerade_cidrs: state.cluster.pod_ranges(),
        localhost_node_ports: true,
        host_ports: true,
        local_dns: state.link_ips(),
        listen: keelson_process::listeners::tcp,
        metrics: ctx.node_metrics.proxy.clone(),
        metrics_address: state
            .link_ips()
            .first()
            .map(|ip| (*ip, super::monitoring::PROXY_PORT).into())
            .filter(|_| state.cluster.is_enabled(crate::state::Part::MetricsPorts)),
        ..Options::new(state.node_name.clone(), ctx.layout.nft_table())
    };
    let client = ctx.reporting("proxy", ctx.client(&IDENTITY));
    ctx.supervisor.keep("proxy", move |stop| {
        let (options, client) = (options.clone(), client.clone());
        async move {
            keelson_proxy::run(options, client, stop)
                .await
                .context(|| "run the proxy")
        }
    });
}
