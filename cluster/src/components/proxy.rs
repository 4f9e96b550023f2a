//! The Service proxy.

use super::{Context, Identity};
use crate::fail::Context as _;

/// Upstream's role `system:node-proxier` is bound to this user too.
static IDENTITY: Identity = Identity {
    role: "keelson:proxy",
    user: "system:kube-proxy",
    rules: &[("", &["pods"], &["list", "watch"])],
};

pub fn start(ctx: &Context) {
    let state = &ctx.state;
    let options = keelson_proxy::Options {
        node_name: state.node_name.clone(),
        node_ip: state.node_ip(),
        table: ctx.layout.nft_table(),
        cluster_cidr: state.cluster.pod_cidrs.first().copied().unwrap_or_default(),
        service_cidr: state.cluster.service_cidrs.first().copied().unwrap_or_default(),
    };
    let client = ctx.client(&IDENTITY);
    ctx.supervisor.keep("proxy", move |stop| {
        let (options, client) = (options.clone(), client.clone());
        async move {
            keelson_proxy::run(options, client, stop)
                .await
                .context(|| "run the proxy")
        }
    });
}
