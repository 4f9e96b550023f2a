//! A worker that the masters cannot dial keeps a connection to each of them, through which they reach its kubelet.

use super::{Context, api_balancer};
use crate::operations::node_credentials;
use http::header::{CONNECTION, UPGRADE};
use keelson_apiserver::streaming::machines::{TUNNEL_PATH, TUNNEL_PROTOCOL};
use keelson_net::client::Tunnel;
use keelson_stdx::Backoff;
use keelson_stdx::failure::{Context as _, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

const CHECK: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);

pub fn start(ctx: &Context) {
    if ctx.state.node.tunnel {
        let own = ctx.clone();
        ctx.supervisor.run_until_stop("tunnel", move || follow(own.clone()));
    }
}

async fn follow(ctx: Context) -> Result<()> {
    let (seed, mut tasks) = (ctx.state.joined.clone().unwrap_or_default(), BTreeMap::new());
    // Each open tunnel to a listed master holds a clone.
    let (open, mut was_closed) = (Arc::new(()), false);
    loop {
        let listed = api_balancer::listed(&ctx.layout.api_servers());
        // The address of the join leads to one of them, which keeps one tunnel for a node. So it is the last resort.
        let is_closed = Arc::strong_count(&open) == 1;
        let needs_seed = listed.is_empty() || (std::mem::replace(&mut was_closed, is_closed) && is_closed);
        let mut wanted = BTreeMap::from_iter(needs_seed.then(|| (seed.clone(), false)));
        wanted.extend(listed.into_iter().map(|server| (server, true)));
        tasks.retain(|server, _| wanted.contains_key(server));
        for (server, is_listed) in wanted {
            let open = if is_listed {
                Arc::downgrade(&open)
            } else {
                Default::default()
            };
            let task = keep(ctx.clone(), server.clone(), open);
            tasks
                .entry(server)
                .or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(task)));
        }
        tokio::time::sleep(CHECK).await;
    }
}

async fn keep(ctx: Context, server: String, open: std::sync::Weak<()>) {
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(3));
    loop {
        match connect(&ctx, &server).await {
            Ok(response) => {
                let _open = open.upgrade();
                let ended = Tunnel::serve(response, (ctx.state.node_ip(), ctx.state.kubelet_port).into()).await;
                tracing::info!(server, ?ended, "the tunnel has ended");
                backoff.reset();
            }
            Err(error) if !backoff.is_at_longest() => tracing::warn!(server, %error, "open the tunnel"),
            Err(_) => {}
        }
        tokio::time::sleep(backoff.next_pause()).await;
    }
}

async fn connect(ctx: &Context, server: &str) -> Result<http::Response<keelson_client::Body>> {
    let request = http::Request::get(TUNNEL_PATH)
        .header(CONNECTION, "Upgrade")
        .header(UPGRADE, TUNNEL_PROTOCOL);
    let request = request
        .body(keelson_client::transport::empty())
        .context(|| "build a request")?;
    let client = node_credentials::direct_client(&ctx.layout, server)?;
    tokio::time::timeout(TIMEOUT, client.request(request))
        .await
        .context(|| "connect")?
        .context(|| TUNNEL_PATH)
}
