//! The controllers of persistent volumes. They write API objects only: external provisioners and CSI drivers do the
//! work on the storage itself. [`local`] is such a provisioner.
pub mod attach;
pub mod binder;
pub mod ephemeral;
pub mod expander;
pub mod local;
pub mod protection;

use crate::common::{Context, pods};
use keelson_client::ObjectExt;
use keelson_client::informer::InformerHandle;
use keelson_pods::slim;
use keelson_pods::slim::SlimPod;
use keelson_volumes::{Claim, StorageClass, Volume};

/// Finds pods and volumes by the key of a claim that they name.
const BY_CLAIM: &str = "volume-claim";
/// Finds the pods that have claims by their node.
const CLAIMANTS_BY_NODE: &str = "claimant-node";

fn pod_volumes(pod: &SlimPod) -> impl Iterator<Item = &slim::Volume> {
    pod.spec.iter().flat_map(|s| &s.volumes)
}

fn claim_keys(pod: &SlimPod) -> Vec<String> {
    let names = pod_volumes(pod).map(|v| pod.claim_name(v));
    names.map(|name| pod.sibling(&name)).collect()
}

/// The volumes by which `pod` uses `claim`. An ephemeral volume never uses a claim that was not created for its pod.
fn uses<'a>(pod: &'a SlimPod, claim: &'a Claim) -> impl Iterator<Item = &'a slim::Volume> {
    pod_volumes(pod)
        .filter(|v| pod.claim_name(v) == claim.name())
        .filter(|v| v.ephemeral.is_none() || claim.is_controlled_by(&pod.metadata))
}

/// The shared pod informer, synced, with [`BY_CLAIM`] and [`CLAIMANTS_BY_NODE`].
async fn pods(ctx: &Context) -> InformerHandle<SlimPod> {
    let pods = ctx.factory.informer::<SlimPod>();
    pods.store().add_index(BY_CLAIM, claim_keys);
    pods.store().add_index(CLAIMANTS_BY_NODE, |p| {
        Vec::from_iter(claim_keys(p).first().map(|_| pods::node_name(p).to_owned()))
    });
    pods.wait_synced().await;
    pods
}

/// The shared volume informer, synced and indexed [`BY_CLAIM`].
async fn volumes(ctx: &Context) -> InformerHandle<Volume> {
    let volumes = ctx.factory.informer::<Volume>();
    volumes.store().add_index(BY_CLAIM, |v| Vec::from_iter(v.claim_key()));
    volumes.wait_synced().await;
    volumes
}

/// The shared claim informer, synced.
async fn claims(ctx: &Context) -> InformerHandle<Claim> {
    let claims = ctx.factory.informer::<Claim>();
    claims.wait_synced().await;
    claims
}

/// The shared class informer, synced.
async fn classes(ctx: &Context) -> InformerHandle<StorageClass> {
    let classes = ctx.factory.informer::<StorageClass>();
    classes.wait_synced().await;
    classes
}
