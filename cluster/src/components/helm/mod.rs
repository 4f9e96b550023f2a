//! Installs, upgrades and uninstalls the charts of HelmChart objects, by running the machine's `helm`.
//!
//! `helm` runs in a [sandbox](crate::host::sandbox), and its requests reach the API through a [`relay`] that acts as
//! the objects' [writers](crate::operations::helm::writers). Until a HelmChart exists, only one watch runs.

mod command;
mod inputs;
mod reconcile;
mod relay;
mod release;
mod spec;
mod status;
mod user;

use super::control_plane::election::Standby;
use super::loopback::LoopbackTransport;
use super::{Context, Master};
use crate::operations::helm::writers::CONTROLLER;
use crate::operations::helm::{CHARTS, CONFIGS, GROUP, definitions};
use keelson_auth::rbac::MASTERS;
use keelson_client::informer::{Change, follow_metadata};
use keelson_client::leader::Leadership;
use keelson_client::{
    Client, DynamicApi, EventRecorder, GroupVersionResource, ListParams, Transport, WorkQueue, untyped,
};
use keelson_stdx::failure::Result;
use reconcile::Controller;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How many charts are handled at once. One may wait in a hook for another, such as that of the network plugin.
const WORKERS: usize = 4;
/// How long the definitions wait for a node that does not become Ready.
const START_WAIT_MAX: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(20);

/// `ready` says whether the node's start is done.
pub fn start(ctx: &Context, master: &Master, ready: &Arc<AtomicBool>) {
    let ready = ready.clone();
    let server = LoopbackTransport::transport(&master.current, CONTROLLER, &[MASTERS]);
    let own = ctx.clone();
    ctx.supervisor.run_until_stop("helm", move || {
        let ctx = own.clone();
        let server = server.clone();
        let ready = ready.clone();
        async move {
            let admin = Client::new(server.clone(), "keelson-helm");
            drop(ctx.granted.subscribe().wait_for(|granted| *granted).await);
            if command::find_helm(&ctx.state).is_err() {
                wait_for_start(&ready).await;
            }
            if ctx.state.master.disable_helm_controller {
                super::bootstrap_objects::retry("the end of the Helm controller", || release_all(&admin)).await;
            } else {
                super::bootstrap_objects::retry("the definitions of HelmCharts", || definitions::install(&admin)).await;
                definitions::wait_until_own(&admin).await;
                let any_chart = |charts: &[&serde_json::Value]| (!charts.is_empty()).then_some(());
                keelson_client::await_condition(&admin, &all_charts(), ListParams::default(), any_chart).await;
                let own = ctx.clone();
                ctx.keep_on_one_master("helm-controller", "keelson-helm", Standby::Cold, move |leading| {
                    run(own.clone(), server.clone(), leading)
                });
            }
            std::future::pending().await
        }
    });
}

/// Lets the start go first, which new definitions would slow down. A machine without `helm` hardly needs them at once.
async fn wait_for_start(ready: &AtomicBool) {
    let deadline = Instant::now() + START_WAIT_MAX;
    while !ready.load(Ordering::Relaxed) && Instant::now() < deadline {
        tokio::time::sleep(START_POLL).await;
    }
}

fn all_charts() -> String {
    format!("/apis/{GROUP}/v1/{CHARTS}")
}

/// Removes this controller's finalizer from all HelmCharts, so that another controller can delete them.
async fn release_all(admin: &Client) -> Result<()> {
    let collection = all_charts();
    let mut pages = untyped::Pages::new(admin, &collection);
    while let Some(charts) = pages.next().await? {
        for chart in charts {
            reconcile::remove_finalizer(admin, &chart).await?;
        }
    }
    Ok(())
}

async fn run(ctx: Context, server: Arc<dyn Transport>, leading: Leadership) -> Result<()> {
    let admin = leading.guard(Client::new(server.clone(), "keelson-helm"));
    let queue = WorkQueue::new("helmchart");
    let follow = |plural: &str| {
        let resource = GroupVersionResource {
            group: GROUP.into(),
            version: "v1".into(),
            resource: plural.into(),
        };
        let queue = queue.clone();
        let known = parking_lot::Mutex::new(std::collections::BTreeSet::new());
        let api = DynamicApi::new(admin.clone(), resource, None);
        follow_metadata(api, ListParams::default(), move |change| {
            let mut known = known.lock();
            let is_deletion = matches!(change, Change::Deleted(_));
            let objects = match change {
                Change::Listed(objects) => {
                    // Objects may have been deleted during a gap in the watch.
                    std::mem::take(&mut *known).into_iter().for_each(|key| queue.add(key));
                    objects
                }
                Change::Put(object) | Change::Deleted(object) => vec![object],
            };
            for object in objects {
                let namespace = object.namespace.unwrap_or_default();
                let key = format!("{namespace}/{}", object.name.unwrap_or_default());
                if is_deletion {
                    known.remove(&key);
                } else {
                    known.insert(key.clone());
                }
                queue.add(key);
            }
        })
    };
    let controller = Arc::new(Controller {
        events: EventRecorder::new(admin.clone(), "helm-controller", &ctx.state.node_name),
        admin: admin.clone(),
        server,
        restricted_turn: Default::default(),
        ctx,
    });
    let reconcile = move |key: String| {
        let controller = controller.clone();
        async move { controller.reconcile(&key).await }
    };
    tokio::select! {
        () = leading.lost().cancelled() => {}
        () = follow(CHARTS) => {}
        () = follow(CONFIGS) => {}
        () = queue.run(WORKERS, reconcile) => {}
    }
    Ok(())
}
