//! Ends a worker whose Node was deleted: its pod range may be given to another machine at any moment.

use super::{Context, Exit};
use crate::state::comma_separated;
use k8s_openapi::api::core::v1::Node;
use keelson_client::Api;
use keelson_stdx::failure::{Context as _, Result};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub fn start(ctx: &Context) {
    let own = ctx.clone();
    ctx.supervisor
        .run_until_stop("registration", move || follow(own.clone()));
}

async fn follow(ctx: Context) -> Result<()> {
    let stop = CancellationToken::new();
    let _informer = stop.clone().drop_guard();
    let client = ctx.reporting("registration", ctx.node_client("keelson"));
    let (name, api) = (&ctx.state.node_name, Api::<Node>::all(client));
    let nodes = keelson_client::node::own_node(api.client(), name, &stop);
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    nodes.on_event(move |_| notify.notify_one());
    nodes.wait_synced().await;
    // A Node with other pod ranges is another machine that has taken the name.
    let ranges = Some(comma_separated(&ctx.state.node_cidrs));
    let is_own =
        |node: Option<&Node>| node.and_then(|node| Some(node.spec.as_ref()?.pod_cidrs.as_ref()?.join(","))) == ranges;
    loop {
        // The cache may be behind, so the API server is asked too.
        if !is_own(nodes.store().get(name).as_deref())
            && !is_own(api.get_opt(name).await.context(|| "read the Node")?.as_ref())
            && !crate::operations::leave::marker(&ctx.layout).exists()
        {
            ctx.exit.send_replace(Some(Exit::Removed));
        }
        changed.notified().await;
    }
}
