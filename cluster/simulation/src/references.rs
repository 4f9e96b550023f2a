//! The ConfigMaps and Secrets without which a kubelet would not start a pod.

use crate::pod_status::Obstacle;
use keelson_client::{Client, Error, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, items, text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A controller publishes this ConfigMap a moment after its namespace is created, if that controller runs.
const ROOT_CA: &str = "kube-root-ca.crt";

/// Returns the first object or key that a pod needs and that does not exist.
pub async fn first_missing(client: &Client, pod: &Value) -> Result<Option<Obstacle>, Error> {
    let spec = &pod["spec"];
    let volumes = items(&spec["volumes"]);
    let projections = volumes.iter().flat_map(|volume| items(&volume["projected"]["sources"]));
    let of_volumes = required_keys(volumes.iter().chain(projections).collect());
    if let Some(reason) = check(client, meta::namespace(pod), of_volumes).await? {
        return Ok(Some(Obstacle::Volume(reason)));
    }
    let mut sources = Vec::new();
    for container in items(&spec["initContainers"]).iter().chain(items(&spec["containers"])) {
        sources.extend(items(&container["envFrom"]));
        sources.extend(items(&container["env"]).iter().map(|variable| &variable["valueFrom"]));
    }
    Ok(check(client, meta::namespace(pod), required_keys(sources))
        .await?
        .map(Obstacle::Configuration))
}

/// The keys that must exist, by the singular resource and the name of their object.
type RequiredKeys<'a> = BTreeMap<(&'static str, &'a str), BTreeSet<&'a str>>;

fn required_keys(sources: Vec<&Value>) -> RequiredKeys<'_> {
    let mut required = RequiredKeys::new();
    for (field, reference) in sources.into_iter().flat_map(entries) {
        let resource = ["configmap", "secret"]
            .into_iter()
            .find(|resource| field.to_lowercase().starts_with(resource));
        let name = text(reference.get("secretName").unwrap_or(&reference["name"]));
        if let Some(resource) = resource.filter(|_| reference["optional"] != true && name != ROOT_CA) {
            let keys = items(&reference["items"])
                .iter()
                .chain([reference])
                .filter_map(|item| item["key"].as_str());
            required.entry((resource, name)).or_default().extend(keys);
        }
    }
    required
}

async fn check(client: &Client, namespace: &str, required: RequiredKeys<'_>) -> Result<Option<String>, Error> {
    for ((resource, name), keys) in required {
        let path = format!("/api/v1/namespaces/{namespace}/{resource}s/{}", untyped::escape(name));
        let object = match untyped::send(client, http::Method::GET, &path, None).await {
            Err(error) if error.is_not_found() => return Ok(Some(format!("{resource} {name:?} not found"))),
            outcome => outcome?,
        };
        if let Some(key) = keys
            .into_iter()
            .find(|key| object["data"].get(key).or(object["binaryData"].get(key)).is_none())
        {
            return Ok(Some(format!(
                "couldn't find key {key} in {resource} {namespace}/{name}"
            )));
        }
    }
    Ok(None)
}
