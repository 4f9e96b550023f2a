//! Attaches CSI volumes to the nodes whose pods need them, and detaches them once they are unmounted.
//!
//! The unit of work is a volume, by its unique name, on all nodes: no two workers can give it to different nodes.
//! Pods are the desired state. VolumeAttachments, which the driver acts on, are the actual state.
mod objects;
mod plan;
mod reconcile;

use super::{BY_CLAIM, CLAIMANTS_BY_NODE, claim_keys};
use crate::common::keyed::{enqueue, enqueue_later, serve};
use crate::common::untyped::Resource;
use crate::common::{Context, key};
use k8s_openapi::api::core::v1::Node;
use keelson_client::informer::InformerHandle;
use keelson_client::{Event, ObjectExt, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use keelson_volumes::Volume;
use objects::{NodeView, source, split_unique_name, unique_name};

const ATTACHMENTS: Resource = Resource("storage.k8s.io", "v1", "volumeattachments");
const DRIVERS: Resource = Resource("storage.k8s.io", "v1", "csidrivers");
/// Finds volumes and nodes by a volume's unique name.
const BY_UNIQUE_NAME: &str = "unique-volume-name";
/// Finds attachments by the name of their PersistentVolume.
const BY_SOURCE: &str = "source";

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let nodes = ctx.factory.informer::<Node>();
    let (volumes, claims, pods) = tokio::join!(super::volumes(&ctx), super::claims(&ctx), super::pods(&ctx));
    let (attachments, drivers) = tokio::join!(ATTACHMENTS.informer(&ctx), DRIVERS.informer(&ctx));
    nodes.wait_synced().await;
    nodes.store().add_index(BY_UNIQUE_NAME, |n| NodeView::of(n).volumes());
    volumes
        .store()
        .add_index(BY_UNIQUE_NAME, |v| Vec::from_iter(unique_name(v)));
    attachments
        .store()
        .add_index(BY_SOURCE, |a| Vec::from_iter(source(a).map(str::to_owned)));

    let queue = WorkQueue::new("attach_detach");
    enqueue(&volumes, &queue, unique_name);
    let store = volumes.store();
    enqueue(&claims, &queue, move |c| claimed(&store, &[key(&c.metadata)]));
    let store = volumes.store();
    enqueue_later(&pods, &queue, move |p| claimed(&store, &claim_keys(p)));
    let store = volumes.store();
    enqueue(&attachments, &queue, move |a| unique_name(&*store.get(source(a)?)?));
    let store = volumes.store();
    enqueue(&drivers, &queue, move |driver| {
        let mut names = store.index_values(BY_UNIQUE_NAME);
        names.retain(|name| split_unique_name(name).is_some_and(|(d, _)| d == driver.name()));
        names
    });
    follow_nodes(&nodes, queue.clone(), pods.store(), volumes.store());

    let controller = reconcile::Attacher {
        ctx: ctx.clone(),
        volumes: volumes.store(),
        claims: claims.store(),
        pods: pods.store(),
        nodes: nodes.store(),
        attachments: attachments.store(),
        drivers: drivers.store(),
        notes: Default::default(),
    };
    serve(&ctx, &queue, controller).await;
}

/// The unique names of the volumes behind `claims`.
fn claimed(volumes: &Store<Volume>, claims: &[String]) -> Vec<String> {
    let found = claims.iter().flat_map(|key| volumes.by_index(BY_CLAIM, key));
    found.filter_map(|v| unique_name(&v)).collect()
}

/// Queues a node's volumes when it changes in a way that matters. Heartbeats do not.
fn follow_nodes(nodes: &InformerHandle<Node>, queue: WorkQueue<String>, pods: Store<SlimPod>, volumes: Store<Volume>) {
    nodes.on_event(move |event| {
        let view = NodeView::of(event.object());
        let mut names = match event {
            Event::Updated(old, _) if NodeView::of(old) == view => return,
            Event::Updated(old, _) => NodeView::of(old).volumes(),
            _ => Vec::new(),
        };
        names.extend(view.volumes());
        for pod in pods.by_index(CLAIMANTS_BY_NODE, event.object().name()) {
            names.extend(claimed(&volumes, &claim_keys(&pod)));
        }
        names.into_iter().for_each(|name| queue.add(name));
    });
}
