//! Routes to the pods of other nodes, and the exceptions for pods in other programs' firewalls.

use super::{Context, Identity};
use crate::host::network;
use keelson_stdx::failure::Context as _;

/// The load balancer's announcer uses it too.
static IDENTITY: Identity = Identity {
    role: "keelson:network",
    user: "system:serviceaccount:kube-system:keelson-network",
    rules: &[
        ("", &["nodes", "services"], &["list", "watch"]),
        ("discovery.k8s.io", &["endpointslices"], &["list", "watch"]),
    ],
};

/// Returns the client of [`IDENTITY`].
pub fn start(ctx: &Context) -> keelson_client::Client {
    let options = keelson_pod_network::Options {
        node_name: ctx.state.node_name.clone(),
        cluster_cidrs: ctx.state.cluster.pod_ranges(),
        tunnel: network::tunnel(&ctx.layout),
        table: network::table(&ctx.layout),
        always_tunnel: ctx.state.cluster.vxlan,
        masquerade: false,
    };
    let (owner, needs) = (ctx.layout.nft_table(), network::firewall_needs(&ctx.state));
    let client = ctx.reporting("network", ctx.client(&IDENTITY));
    let own = client.clone();
    ctx.supervisor.keep("network", move |stop| {
        let routes = keelson_pod_network::run(options.clone(), own.clone(), stop.clone());
        let firewall = keelson_pod_network::firewall::run(owner.clone(), needs.clone(), stop);
        async move {
            tokio::try_join!(routes, firewall)
                .map(drop)
                .context(|| "run the pod network")
        }
    });
    client
}
