//! From a pod's `resourceClaims` to the ResourceClaims that it may use.
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Pod, PodResourceClaim};
use keelson_client::Client;
use keelson_machinery::tree::items;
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

/// Reads the pod's claims from the API server, by [`super::key`]. A cache could show a reservation that has ended.
pub async fn fetch(client: &Client, pod: &Pod) -> Result<BTreeMap<String, Reserved>, String> {
    let mut claims = BTreeMap::new();
    for entry in pod.spec().resource_claims.iter().flatten() {
        let Some(name) = claim_name(pod, entry)? else { continue };
        let path = format!(
            "/apis/resource.k8s.io/v1/namespaces/{}/resourceclaims/{name}",
            pod.namespace()
        );
        let claim = client.json(http::Method::GET, &path, None).await;
        let claim = claim.map_err(|e| format!("fetch ResourceClaim {name}: {e}"))?;
        claims.insert(
            super::key(pod, name),
            check(pod, &claim, entry.resource_claim_name.is_none())?,
        );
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
