//! The node agent.

use super::{CLUSTER_DOMAIN, Context};
use crate::fail::Context as _;
use crate::state::comma_separated;
use crate::{containerd, standard_paths};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::watch;

/// Returns whether the agent has written its Node as Ready.
pub fn start(
    ctx: &Context,
    mut options: keelson_kubelet::Options,
    network_gate: Option<Arc<dyn keelson_kubelet::NetworkGate>>,
) -> watch::Receiver<bool> {
    let Context {
        supervisor,
        layout,
        state,
        keys,
        ..
    } = ctx;
    let pair = super::credentials::serving_pair(ctx);
    let agent = ctx.reporting("kubelet", ctx.node_client("kubelet"));
    standard_paths::configure(layout, &mut options);
    options.secondary_node_ip = state.node_ips.get(1).copied();
    options.pod_cidr = comma_separated(&state.node_cidrs);
    // `join` creates the Node. Once that is deleted, its pod ranges may be another node's.
    options.registration.create = state.joined.is_none();
    options.cluster_dns = vec![state.dns_service_ip()];
    options.cluster_domain = CLUSTER_DOMAIN.into();
    options.cgroup_parent = layout.cgroup_parent();
    options.listen = SocketAddr::from((state.any_ip(), state.kubelet_port));
    options.bind = crate::listeners::tcp;
    options.tls_cert = pair.cert;
    options.tls_key = pair.key;
    options.serving.certificate_pending = !state.is_master();
    options.client_ca = keys.ca();
    options.static_pod_path = Some(layout.manifests());
    options.network_gate = network_gate;
    options.pause_image = containerd::PAUSE_IMAGE.into();
    options.resolv_conf = keelson_kubelet::resolv_conf_for_pods();
    let (post, posted) = watch::channel(false);
    let post = Arc::new(post);
    supervisor.keep("kubelet", move |stop| {
        let (options, c, post) = (options.clone(), agent.clone(), post.clone());
        async move {
            let handle = keelson_kubelet::Kubelet::start(options, c, stop.clone())
                .await
                .context(|| "start the kubelet")?;
            if handle.wait_ready().await {
                post.send_replace(true);
            }
            handle.wait_stopped().await;
            Ok(())
        }
    });
    posted
}
