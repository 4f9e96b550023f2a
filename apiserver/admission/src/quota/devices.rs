//! Looks up what a new ResourceClaim is charged of extended resources.
use crate::core_object;
use keelson_kinds::objects::Objects;
use keelson_kinds::require;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_quota::{Amounts, ClaimOwner, Footprint, PODS};
use serde_json::Value;
use std::sync::Arc;

const GROUP: &str = "resource.k8s.io";

/// Adds the extended resources to the footprint of a new claim.
pub async fn charge(objects: &Arc<dyn Objects>, claim: &Value, footprint: &mut Footprint) -> Result<(), ApiError> {
    let classes = objects.list(require(GROUP, "v1", "deviceclasses")?, "").await?;
    let prepaid = prepaid(objects, claim).await?.unwrap_or_default();
    let resource_of_class = |name: &str| {
        let class = classes.iter().find(|class| meta::name(class) == name)?;
        class["spec"]["extendedResourceName"].as_str().map(str::to_owned)
    };
    footprint.add_extended_resources(resource_of_class, &prepaid);
    Ok(())
}

/// Returns the usage of the claim's pod, if that waits for a node and has no such claim yet.
async fn prepaid(objects: &Arc<dyn Objects>, claim: &Value) -> Result<Option<Amounts>, ApiError> {
    let Some(owner) = ClaimOwner::from_claim(claim) else {
        return Ok(None);
    };
    let namespace = meta::namespace(claim);
    let pod = core_object(objects, PODS, namespace, owner.name).await?;
    let Some(pod) = pod.filter(|pod| meta::uid(pod) == owner.uid && pod["spec"]["nodeName"].is_null()) else {
        return Ok(None);
    };
    for other in objects
        .list_lazily(require(GROUP, "v1", "resourceclaims")?, namespace)
        .await?
    {
        if ClaimOwner::from_claim(&other?).as_ref() == Some(&owner) {
            return Ok(None);
        }
    }
    Ok(Some(Footprint::of(PODS, &pod, jiff::Timestamp::now()).usage))
}
