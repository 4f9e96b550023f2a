//! From a pod's `resourceClaims` to the ResourceClaims that it may use.
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Container, Pod, PodExtendedResourceClaimStatus, PodResourceClaim};
use keelson_client::Client;
use keelson_machinery::tree::items;
use keelson_pods::device_resources::claim_status_name;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A claim that is allocated, and reserved for the pod.
pub struct Reserved {
    pub name: String,
    pub uid: String,
    pub drivers: BTreeSet<String>,
}

/// The name of the entry's ResourceClaim; `None` where the controller found that none is needed.
pub fn claim_name<'a>(pod: &'a Pod, entry: &'a PodResourceClaim) -> Result<Option<&'a str>, String> {
    if let Some(name) = &entry.resource_claim_name {
        return Ok(Some(name));
    }
    let mut generated = pod
        .status
        .iter()
        .flat_map(|s| s.resource_claim_statuses.iter().flatten());
    match generated.find(|status| status.name == entry.name) {
        Some(status) => Ok(status.resource_claim_name.as_deref()),
        None => Err(format!(
            r#"pod "{}/{}": ResourceClaim not created yet"#,
            pod.namespace(),
            pod.name()
        )),
    }
}

fn extended_claim(pod: &Pod) -> Option<&PodExtendedResourceClaimStatus> {
    pod.status.as_ref()?.extended_resource_claim_status.as_ref()
}

/// Returns whether a pod gets an extended resource from a claim that the scheduler has created, and not from a plugin.
pub fn comes_from_claim(pod: &Pod, resource: &str) -> bool {
    extended_claim(pod).is_some_and(|claim| {
        claim
            .request_mappings
            .iter()
            .any(|mapping| mapping.resource_name == resource)
    })
}

/// A container's reference to a claim, or to one of its requests.
pub struct ClaimReference<'a> {
    pub claim_name: &'a str,
    /// The empty name means all requests.
    pub request: &'a str,
    /// The name under which the container's status lists the devices.
    pub status_name: String,
}

/// Returns the claims that a container names, and those for its extended resources.
pub fn references<'a>(pod: &'a Pod, container: &'a Container) -> Result<Vec<ClaimReference<'a>>, String> {
    let mut references = Vec::new();
    for entry in pod.spec().resource_claims.iter().flatten() {
        let Some(claim_name) = claim_name(pod, entry)? else {
            continue;
        };
        let uses = container
            .resources
            .iter()
            .flat_map(|resources| resources.claims.iter().flatten());
        for used in uses.filter(|used| used.name == entry.name) {
            let request = used.request.as_deref().unwrap_or_default();
            references.push(ClaimReference {
                claim_name,
                request,
                status_name: claim_status_name(&entry.name, request),
            });
        }
    }
    if let Some(claim) = extended_claim(pod) {
        let claim_name = &claim.resource_claim_name;
        for mapping in claim
            .request_mappings
            .iter()
            .filter(|mapping| mapping.container_name == container.name)
        {
            let request = &mapping.request_name;
            references.push(ClaimReference {
                claim_name,
                request,
                status_name: claim_status_name(claim_name, request),
            });
        }
    }
    Ok(references)
}

/// Reads the pod's claims from the API server, by [`super::key`]. A cache could show a reservation that has ended.
pub async fn fetch(client: &Client, pod: &Pod) -> Result<BTreeMap<String, Reserved>, String> {
    let mut names = Vec::new();
    for entry in pod.spec().resource_claims.iter().flatten() {
        if let Some(name) = claim_name(pod, entry)? {
            names.push((name, entry.resource_claim_name.is_none()));
        }
    }
    if let Some(claim) = extended_claim(pod) {
        names.push((&claim.resource_claim_name, true));
    }
    let mut claims = BTreeMap::new();
    for (name, is_generated) in names {
        let path = format!(
            "/apis/resource.k8s.io/v1/namespaces/{}/resourceclaims/{name}",
            pod.namespace()
        );
        let claim = client.json(http::Method::GET, &path, None).await;
        let claim = claim.map_err(|e| format!("fetch ResourceClaim {name}: {e}"))?;
        claims.insert(super::key(pod, name), check(pod, &claim, is_generated)?);
    }
    Ok(claims)
}

fn check(pod: &Pod, claim: &Value, generated: bool) -> Result<Reserved, String> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (metadata, status) = (&claim["metadata"], &claim["status"]);
    let (name, uid) = (text(&metadata["name"]), text(&metadata["uid"]));
    let (namespace, pod_name, pod_uid) = (pod.namespace(), pod.name(), pod.uid());
    if generated
        && !items(&metadata["ownerReferences"])
            .iter()
            .any(|o| o["uid"] == pod_uid && o["controller"] == true)
    {
        return Err(format!(
            "ResourceClaim {namespace}/{name} was not created for pod {namespace}/{pod_name} (pod is not owner)"
        ));
    }
    if !items(&status["reservedFor"])
        .iter()
        .any(|consumer| consumer["uid"] == pod_uid)
    {
        return Err(format!(
            "pod {pod_name} ({pod_uid}) is not allowed to use ResourceClaim {name} ({uid})"
        ));
    }
    if status["allocation"].is_null() {
        return Err(format!("ResourceClaim {name}: not allocated"));
    }
    let results = items(&status["allocation"]["devices"]["results"]).iter();
    let drivers = results.map(|result| text(&result["driver"])).collect();
    Ok(Reserved { name, uid, drivers })
}
