//! Keeps the cluster's [`ClusterSettings`] the same on every machine, through a ConfigMap that the first token creates.
//!
//! A master whose facts are of a later generation publishes them. Any other machine that differs restarts with the
//! published ones, if they are signed. Control-plane nodes take turns, under the Lease of upgrades, and every node keeps its sockets.

use super::{Context, Exit};
use crate::host::api::NODES;
use crate::operations::cluster_settings::{NAME, may_replace, publish, verify};
use crate::operations::options::check_restart;
use crate::operations::upgrade::order;
use crate::state::{ClusterSettings, State};
use k8s_openapi::api::core::v1::{ConfigMap, ObjectReference};
use keelson_client::{Api, Client, Event, EventRecorder, Informer, ListParams, untyped};
use keelson_machinery::tree::{items, text};
use keelson_stdx::failure::Result;
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const VERSION_POLL_INTERVAL: Duration = Duration::from_secs(2);
const TURN_RETRY: Duration = Duration::from_millis(250);
/// The pause after a repair of the ConfigMap. Whoever has changed it may do so again at once.
const REPAIR_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a repair that has failed.
const REPAIR_RETRY: Duration = Duration::from_secs(10);

pub fn start(ctx: &Context, ready: &Arc<AtomicBool>) {
    let own = ctx.clone();
    let ready = ready.clone();
    ctx.supervisor
        .run_until_stop("settings", move || follow(own.clone(), ready.clone()));
}

/// Waits until no other control-plane node is restarting. The next process releases the Lease when it is ready.
async fn wait_for_turn(ctx: &Context) {
    let Some(master) = &ctx.master else { return };
    let mut has_reported = false;
    while let Err(error) = order::acquire(&master.admin, &ctx.state.node_name).await {
        if !std::mem::replace(&mut has_reported, true) {
            tracing::info!(%error, "waiting to restart with the cluster's new settings");
        }
        tokio::time::sleep(TURN_RETRY).await;
    }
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

async fn has_other_nodes(client: &Client) -> Result<bool> {
    let nodes = untyped::get(client, &format!("{NODES}?limit=2")).await?;
    Ok(items(&nodes["items"]).len() > 1)
}

/// Tells whoever has edited or deleted the ConfigMap why it is back.
fn report_repair(events: &EventRecorder) {
    let config_map = ObjectReference {
        api_version: Some("v1".into()),
        kind: Some("ConfigMap".into()),
        namespace: Some("kube-system".into()),
        name: Some(NAME.into()),
        ..Default::default()
    };
    let message = "The settings were missing or not signed, and were written again. To change them, run `keelson up` with \
                   the setting on a control-plane node";
    events.event(&config_map, "Warning", "SettingsRestored", message.into());
}

async fn follow(ctx: Context, ready: Arc<AtomicBool>) -> Result<()> {
    let stop = CancellationToken::new();
    let _informer = stop.clone().drop_guard();
    let client = ctx
        .master
        .as_ref()
        .map_or_else(|| ctx.node_client("keelson"), |master| master.admin.clone());
    let api = Api::<ConfigMap>::namespaced(ctx.reporting("settings", client.clone()), "kube-system");
    let maps = Informer::new(api, ListParams::fields(format!("metadata.name={NAME}"))).run(stop);
    let (sender, mut published) = watch::channel(Value::Null);
    maps.on_event(move |event| {
        sender.send_replace(match event {
            Event::Deleted(_) => Value::Null,
            _ => json!(event.object().data),
        });
    });
    maps.wait_synced().await;
    // The ConfigMap may have been deleted while this process restarted with new settings.
    if ctx.state.is_master() && maps.store().is_empty() && has_other_nodes(&client).await? {
        published.mark_changed();
    }
    let events = EventRecorder::new(client.clone(), "keelson", &ctx.state.node_name);
    let own = &ctx.state.cluster;
    let mut has_reported_wait = false;
    while published.changed().await.is_ok() {
        let data = published.borrow_and_update().clone();
        let signed = ctx.keys.read_ca().and_then(|ca| verify(&ca, &data));
        let is_edited = signed.is_err() && serde_json::from_str(text(&data["facts"])).ok().as_ref() != Some(own);
        let why = signed
            .as_ref()
            .err()
            .map_or("its settings are outdated".into(), ToString::to_string);
        let current = signed.ok().filter(|facts| facts.generation >= own.generation);
        let current = current.map(|facts| with_own_sans(facts, &ctx.state));
        match current.filter(|facts| may_replace(facts, own)) {
            Some(facts) if facts == *own => {}
            Some(cluster) if waits_for_api_server(&ctx, &client, cluster.kubernetes()).await => {
                if !std::mem::replace(&mut has_reported_wait, true) {
                    tracing::info!(
                        "waiting for the API server to speak Kubernetes {}",
                        cluster.kubernetes()
                    );
                }
                published.mark_changed();
                tokio::time::sleep(VERSION_POLL_INTERVAL).await;
            }
            Some(cluster) => {
                // A node that is still starting serves nobody, and may need the new settings to become ready.
                let is_serving = ready.load(Ordering::Relaxed);
                let state = State {
                    cluster,
                    ..(*ctx.state).clone()
                };
                if is_serving {
                    let next_state = state.clone();
                    ctx.unblock(move |layout, _| check_restart(layout, &next_state)).await?;
                    wait_for_turn(&ctx).await;
                }
                state.save(&ctx.layout)?;
                if is_serving {
                    tracing::warn!("the cluster's settings have changed; starting again");
                    return super::node_commands::replace_process(&ctx, None, "/dev/null".as_ref()).await;
                }
                ctx.exit
                    .send_replace(Some(Exit::Restart("the cluster's settings have changed".into())));
            }
            None if ctx.state.is_master() => {
                tracing::info!(why, "publishing this node's settings in ConfigMap kube-system/{NAME}");
                if let Err(error) = publish(&client, &ctx.keys, own).await {
                    tracing::warn!(%error, "publish the cluster's settings");
                    published.mark_changed();
                    tokio::time::sleep(REPAIR_RETRY).await;
                } else if is_edited {
                    report_repair(&events);
                }
                tokio::time::sleep(REPAIR_PAUSE).await;
            }
            None => tracing::warn!(why, "ignoring ConfigMap kube-system/{NAME}"),
        }
    }
    Ok(())
}

/// Returns whether this is a worker that would get ahead of its API server by changing to `target` now.
async fn waits_for_api_server(ctx: &Context, client: &Client, target: KubernetesVersion) -> bool {
    if ctx.state.is_master() || target <= ctx.state.cluster.kubernetes() {
        return false;
    }
    match untyped::send(client, http::Method::GET, "/version", None).await {
        Ok(version) => text(&version["minor"])
            .parse::<u8>()
            .is_ok_and(|minor| minor < target.minor()),
        // An administrator may have closed that path, and then no wait would end.
        Err(error) if error.is_forbidden() => false,
        Err(error) => {
            tracing::warn!(%error, "read the API server's version");
            true
        }
    }
}
