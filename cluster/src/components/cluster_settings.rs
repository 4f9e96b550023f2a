//! Keeps the cluster's [`ClusterSettings`] the same on every machine, through a ConfigMap that the first token creates.
//!
//! A master whose facts are of a later generation publishes them. Any other machine that differs restarts with the
//! published ones.

use super::{Context, Exit};
use crate::operations::cluster_settings::{NAME, parse, publish};
use crate::state::{ClusterSettings, State};
use k8s_openapi::api::core::v1::ConfigMap;
use keelson_client::{Api, Informer, ListParams};
use keelson_stdx::failure::Result;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub fn start(ctx: &Context) {
    let own = ctx.clone();
    ctx.supervisor.run_until_stop("settings", move || follow(own.clone()));
}

/// Masters that join at once each bring the names of their own files.
fn with_own_sans(mut facts: ClusterSettings, state: &State) -> ClusterSettings {
    let before = facts.tls_sans.len();
    facts.add_sans(&state.own_sans());
    facts.generation = facts
        .generation
        .saturating_add(u64::from(facts.tls_sans.len() > before));
    facts
}

async fn follow(ctx: Context) -> Result<()> {
    let stop = CancellationToken::new();
    let _informer = stop.clone().drop_guard();
    let client = ctx
        .master
        .as_ref()
        .map_or_else(|| ctx.node_client("keelson"), |master| master.admin.clone());
    let api = Api::<ConfigMap>::namespaced(ctx.reporting("settings", client.clone()), "kube-system");
    let maps = Informer::new(api, ListParams::fields(format!("metadata.name={NAME}"))).run(stop);
    let (sender, mut published) = watch::channel(String::new());
    maps.on_event(move |event| {
        let text = event.object().data.as_ref().and_then(|data| data.get("facts"));
        sender.send_replace(text.cloned().unwrap_or_default());
    });
    let own = &ctx.state.cluster;
    while published.changed().await.is_ok() {
        let parsed = parse(&published.borrow_and_update()).ok();
        // Ranges are only ever added, so others are a mistaken edit.
        let current = parsed.filter(|facts| facts.generation >= own.generation && facts.keeps_ranges_of(own));
        match current.map(|facts| with_own_sans(facts, &ctx.state)) {
            Some(facts) if facts == *own => {}
            Some(cluster) => {
                State {
                    cluster,
                    ..(*ctx.state).clone()
                }
                .save(&ctx.layout)?;
                ctx.exit
                    .send_replace(Some(Exit::Restart("the cluster's settings have changed".into())));
            }
            None if ctx.state.is_master() => publish(&client, own).await?,
            None => tracing::warn!("ignoring ConfigMap kube-system/{NAME}, which is outdated or invalid"),
        }
    }
    Ok(())
}
