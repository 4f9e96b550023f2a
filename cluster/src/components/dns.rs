//! The node's DNS server.

use super::{CLUSTER_DOMAIN, Context, Identity};
use crate::fail::Context as _;
use std::net::SocketAddr;

static IDENTITY: Identity = Identity {
    role: "keelson:dns",
    user: "system:serviceaccount:kube-system:kube-dns",
    rules: &[
        ("", &["services", "pods", "namespaces"], &["list", "watch"]),
        ("discovery.k8s.io", &["endpointslices"], &["list", "watch"]),
    ],
};

pub fn start(ctx: &Context) {
    let options = keelson_dns::Options {
        listen: SocketAddr::from((ctx.state.link_ip(), 53)),
        cluster_domain: CLUSTER_DOMAIN.into(),
        resolv_conf: "/etc/resolv.conf".into(),
    };
    let c = ctx.client(&IDENTITY);
    ctx.supervisor.keep("dns", move |stop| {
        let (options, c) = (options.clone(), c.clone());
        async move {
            keelson_dns::run(options, c, stop)
                .await
                .context(|| "run the DNS server")
        }
    });
}
