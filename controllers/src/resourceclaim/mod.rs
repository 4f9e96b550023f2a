//! ResourceClaims of pods (KEP-4381): creates them from templates, and frees them when their pods are done.
//! Allocating devices is the scheduler's work.
mod claims;
mod pods;

use crate::common::keyed::{enqueue, enqueue_later, enqueue_own, keys, serve};
use crate::common::untyped::{Resource, field};
use crate::common::{self, Context, key};
use keelson_client::{DynamicObject, ObjectExt, WorkQueue};
use keelson_machinery::tree::{items, text};
use keelson_pods::slim::SlimPod;
use serde_json::Value;

const CLAIMS: Resource = Resource("resource.k8s.io", "v1", "resourceclaims");
const TEMPLATES: Resource = Resource("resource.k8s.io", "v1", "resourceclaimtemplates");
/// Finds claims by the uid of a pod that owns or reserves them.
const BY_POD: &str = "pod";
/// Finds pods by the key of a claim or template that they name.
const BY_REFERENCE: &str = "resource-claim";

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let pods = ctx.factory.informer::<SlimPod>();
    pods.store().add_index(BY_REFERENCE, pods::references);
    let (claims, templates) = tokio::join!(CLAIMS.informer(&ctx), TEMPLATES.informer(&ctx));
    claims.store().add_index(BY_POD, |claim| {
        let owner = common::owner::controller_of(&claim.metadata).map(|owner| owner.uid.clone());
        consumers(claim)
            .iter()
            .map(|c| text(&c["uid"]).to_owned())
            .chain(owner)
            .collect()
    });

    let pod_queue = WorkQueue::new("resource_claim_pods");
    enqueue(&pods, &pod_queue, |pod| {
        pods::requests(pod).first().map(|_| key(&pod.metadata))
    });
    for informer in [&claims, &templates] {
        let store = pods.store();
        enqueue(informer, &pod_queue, move |o| {
            keys(store.by_index(BY_REFERENCE, &key(&o.metadata)))
        });
    }
    let claim_queue = WorkQueue::new("resource_claim");
    enqueue_own(&claims, &claim_queue);
    let store = claims.store();
    enqueue_later(&pods, &claim_queue, move |pod| keys(store.by_index(BY_POD, pod.uid())));

    pods.wait_synced().await;
    let of_pods = pods::Pods {
        ctx: ctx.clone(),
        pods: pods.store(),
        claims: claims.store(),
        templates: templates.store(),
        created: Default::default(),
    };
    let of_claims = claims::Claims {
        client: ctx.client.clone(),
        pods: pods.store(),
        claims: claims.store(),
    };
    tokio::join!(serve(&ctx, &pod_queue, of_pods), serve(&ctx, &claim_queue, of_claims));
}

fn consumers(claim: &DynamicObject) -> &[Value] {
    items(&field(claim, "status")["reservedFor"])
}

fn is_allocated(claim: &DynamicObject) -> bool {
    field(claim, "status")["allocation"].is_object()
}

/// Whether the pod has ended, or will never start.
fn is_done(pod: &SlimPod) -> bool {
    common::pods::is_terminal(pod) || (pod.is_deleting() && common::pods::node_name(pod).is_empty())
}
