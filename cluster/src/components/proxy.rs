//! The Service proxy.

use super::supervisor::Trouble;
use super::{Context, Identity};
use crate::operations::options::proxy::Tuning;
use crate::state::Part;
use keelson_proxy::{Family, Options, PodTraffic};
use keelson_stdx::failure::Context as _;
use keelson_upstream::Features;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The port on which load balancers check whether a node forwards traffic.
const HEALTH_PORT: u16 = 10256;

/// Upstream's role `system:node-proxier` is bound to this user too.
pub(super) static IDENTITY: Identity = Identity {
    role: "keelson:proxy",
    user: "system:kube-proxy",
    rules: &[("", &["pods"], &["list", "watch"])],
};

pub fn start(ctx: &Context, tuning: Option<Tuning>) {
    let state = &ctx.state;
    if !state.cluster.is_enabled(Part::Proxy) {
        if let Err(error) = keelson_nftables::remove_table(&ctx.layout.nft_table()) {
            tracing::error!(%error, "remove the rules of Services");
        }
        return;
    }
    let opens_ports = state.cluster.is_enabled(Part::MetricsPorts);
    let supervisor = ctx.supervisor.clone();
    let mut options = Options {
        report_failure: Arc::new(move |error| supervisor.set_trouble("proxy", error.map(Trouble::Passing))),
        features: Features::new(state.cluster.kubernetes()),
        healthz_address: opens_ports.then_some((Ipv4Addr::UNSPECIFIED, HEALTH_PORT).into()),
        second_metrics_address: opens_ports.then_some((Ipv4Addr::LOCALHOST, super::monitoring::PROXY_PORT).into()),
        node_ips: state.node_ips.clone(),
        families: Family::ALL
            .into_iter()
            .filter(|f| state.cluster.ranges().any(|r| Family::of(r.addr()) == *f))
            .collect(),
        service_cidrs: state.cluster.service_cidrs.clone(),
        pod_traffic: PodTraffic::Ranges(state.cluster.pod_ranges()),
        // Another CNI decides itself what is masqueraded.
        masquerade_cidrs: if state.cluster.has_own_cni() {
            state.cluster.pod_ranges()
        } else {
            Vec::new()
        },
        localhost_node_ports: true,
        host_ports: true,
        dns_fallback: crate::host::preflight::has_socket_lookup(),
        local_dns: if state.cluster.is_enabled(Part::Dns) {
            state.link_ips()
        } else {
            Vec::new()
        },
        listen: keelson_process::listeners::tcp,
        metrics: ctx.node_metrics.proxy.clone(),
        metrics_address: state
            .link_ips()
            .first()
            .map(|ip| (*ip, super::monitoring::PROXY_PORT).into())
            .filter(|_| opens_ports),
        ..Options::new(state.node_name.clone(), ctx.layout.nft_table())
    };
    if let Some(tuning) = tuning {
        tuning.apply(&mut options);
    }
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
