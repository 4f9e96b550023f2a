//! Creates the API objects that follow from this node's settings and from the nodes' runtimes: tokens, the role label,
//! and RuntimeClasses.
//!
//! A webhook that is down may refuse any of them. A failure is therefore logged and retried, and does not delay the
//! start.

use super::{Context, Master};
use crate::host::api;
use crate::host::containerd::RUNTIMES;
use crate::operations::join::{access, preset};
use crate::operations::membership;
use crate::operations::options::kubelet::RUNTIMES_LABEL;
use crate::state::Part;
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, Client, Informer, ListParams, ObjectExt, untyped};
use keelson_stdx::Backoff;
use keelson_stdx::failure::{Context as _, Result};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

pub fn start(ctx: &Context, master: &Master) {
    let shared = (ctx.clone(), ctx.reporting("published", master.admin.clone()));
    ctx.supervisor.run_until_stop("published", move || {
        let (ctx, admin) = shared.clone();
        async move {
            drop(ctx.granted.subscribe().wait_for(|granted| *granted).await);
            let classes = async {
                if ctx.state.cluster.is_enabled(Part::Runtimes) {
                    retry("the RuntimeClasses", || runtime_classes(&admin)).await;
                }
            };
            tokio::join!(
                retry("this master's tokens and label", || publish(&ctx, &admin)),
                classes
            );
            std::future::pending().await
        }
    });
}

/// Repeats `work` until it succeeds.
pub(super) async fn retry<F: Future<Output = Result<()>>>(what: &str, work: impl Fn() -> F) {
    let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(30));
    while let Err(error) = work().await {
        tracing::warn!(%error, "publish {what}; retrying");
        tokio::time::sleep(backoff.next_pause()).await;
    }
}

async fn publish(ctx: &Context, admin: &Client) -> Result<()> {
    let state = &ctx.state;
    let path = format!("{}/{}", api::NODES, ctx.state.node_name);
    let labels = untyped::wait_for_field(admin, &path, "/metadata/labels")
        .await?
        .ok_or("it does not exist")
        .context(|| "read the Node")?;
    let label = &labels[membership::LABEL];
    let chosen_value = state.cluster.options.role_label_value.as_ref();
    if label.is_null() || chosen_value.is_some_and(|value| label != value) {
        membership::label_node(admin, &state.node_name, &state.cluster).await?;
    }
    preset::publish(admin, &ctx.layout, state).await?;
    access::update(admin).await
}

/// Creates a RuntimeClass once a node has its runtime. It is not created earlier, because charts that install a runtime
/// also install its class.
async fn runtime_classes(admin: &Client) -> Result<()> {
    let stop = CancellationToken::new();
    let (found, mut handlers) = tokio::sync::watch::channel(BTreeSet::new());
    let _informer = stop.clone().drop_guard();
    let nodes = Informer::new(Api::<Node>::all(admin.clone()), ListParams::labels(RUNTIMES_LABEL))
        .batched("metadata(labels)")
        .run(stop);
    nodes.on_event(move |event| {
        for handler in event.object().label(RUNTIMES_LABEL).unwrap_or_default().split('.') {
            found.send_if_modified(|all| {
                RUNTIMES
                    .iter()
                    .any(|runtime| runtime.handler == handler && all.insert((runtime.class, runtime.handler)))
            });
        }
    });
    while handlers.changed().await.is_ok() {
        let all = handlers.borrow_and_update().clone();
        for class in all
            .iter()
            .map(|(name, handler)| json!({"metadata": {"name": name}, "handler": handler}))
            .collect::<Vec<_>>()
        {
            match untyped::send(
                admin,
                http::Method::POST,
                "/apis/node.k8s.io/v1/runtimeclasses",
                Some(&class),
            )
            .await
            {
                Err(error) if error.is_already_exists() => {}
                created => created.map(drop).context(|| "create a RuntimeClass")?,
            }
        }
    }
    Ok(())
}
