//! Counts the devices of ResourceClaims as the extended resources that their classes provide.
use super::RESOURCE_INDEX;
use super::events::Events;
use super::watches::{self, CONTENT};
use crate::common::untyped::{Resource, field};
use crate::common::{Context, key};
use k8s_openapi::jiff::Timestamp;
use keelson_client::{DynamicObject, Informer, ListParams, ObjectExt, Store};
use keelson_pods::slim::SlimPod;
use keelson_quota::{ClaimOwner, Footprint, RESOURCE_CLAIMS};
use keelson_upstream::Gate;
use std::collections::HashSet;
use std::sync::Arc;

const DEVICE_CLASSES: Resource = Resource("resource.k8s.io", "v1", "deviceclasses");

/// Follows the DeviceClasses, if they provide extended resources.
pub async fn follow_classes(context: &Context, events: Arc<Events>) -> Option<Store<DynamicObject>> {
    if !context.options.features.has(Gate::DRAExtendedResource) {
        return None;
    }
    let classes = Informer::dynamic(DEVICE_CLASSES.api(&context.client, ""), ListParams::default())
        .run(context.factory.stop.clone());
    classes.on_event(move |_| {
        for quota in events.quotas.by_index(RESOURCE_INDEX, RESOURCE_CLAIMS) {
            events.queue.add(key(&quota.metadata));
        }
    });
    classes.wait_synced().await;
    Some(classes.store())
}

/// Returns the footprints of the claims of one namespace.
pub fn footprints(
    claims: impl Iterator<Item = Arc<DynamicObject>>,
    classes: &Store<DynamicObject>,
    pods: &Store<SlimPod>,
    now: Timestamp,
) -> Vec<Footprint> {
    let resource_of_class = |name: &str| {
        field(&*classes.get(name)?, "spec")["extendedResourceName"]
            .as_str()
            .map(str::to_owned)
    };
    let mut counted_pods = HashSet::new();
    let mut prepaid = |claim: &DynamicObject| {
        let owner = ClaimOwner::from_claim(field(claim, CONTENT))?;
        let pod = pods.get(&format!("{}/{}", claim.namespace(), owner.name))?;
        (pod.uid() == owner.uid && counted_pods.insert(owner.uid.to_owned()))
            .then(|| Footprint::of_pod(&pod, now).usage)
    };
    let mut footprints = Vec::new();
    for claim in claims {
        let mut footprint = watches::footprint(RESOURCE_CLAIMS, &claim, now);
        footprint.add_extended_resources(resource_of_class, &prepaid(&claim).unwrap_or_default());
        footprints.push(footprint);
    }
    footprints
}
