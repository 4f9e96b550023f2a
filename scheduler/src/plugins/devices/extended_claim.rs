//! The ResourceClaim that the scheduler creates for the extended resources of a pod.
use super::kinds::ResourceClaim;
use crate::framework::{ExtendedRequest, PodInfo};
use crate::plugins::stored::{self, Writer};
use http::Method;
use keelson_pods::device_resources::CLAIM_ANNOTATION;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The longest part of a pod's name in the name of its claim. The API server cuts a longer prefix anyway.
const NAME_PREFIX_BYTES_MAX: usize = 200;

/// A claim that is not created yet.
pub struct PlannedClaim {
    /// The claim for the allocator. It has the pod's uid until it is created.
    pub claim: Arc<ResourceClaim>,
    spec: Value,
    /// Which container gets the devices of which request.
    mappings: Vec<Value>,
}

fn request_name(request: &ExtendedRequest) -> String {
    format!(
        "container-{}-request-{}",
        request.container_index, request.resource_index
    )
}

/// The requests for one resource.
#[derive(Default)]
struct Division<'a> {
    /// The number of devices, by the name of the request.
    counts: BTreeMap<String, i64>,
    /// Each container with the name of a request whose devices it gets.
    uses: Vec<(&'a str, String)>,
}

/// Gives each long-running container its own devices. An init container borrows those of the containers that start
/// after it, and one further request covers the largest shortfall.
fn divide<'a>(requests: impl Iterator<Item = &'a ExtendedRequest>) -> Division<'a> {
    let (short_lived, long_lived): (Vec<_>, Vec<_>) = requests.partition(|request| request.is_short_lived);
    let mut division = Division::default();
    for request in &long_lived {
        division.counts.insert(request_name(request), request.count);
        division.uses.push((&request.container_name, request_name(request)));
    }
    let mut shortfalls = Vec::new();
    for request in short_lived {
        let mut missing = request.count;
        let first_later = long_lived.partition_point(|lender| lender.container_index < request.container_index);
        // A claim has no more devices than this, so further lenders would only cost time.
        for lender in long_lived[first_later..]
            .iter()
            .take(super::allocator::DEVICES_PER_CLAIM_MAX)
        {
            if missing > 0 {
                missing -= lender.count;
                division.uses.push((&request.container_name, request_name(lender)));
            }
        }
        if missing > 0 {
            shortfalls.push((request, missing));
        }
    }
    if let Some((largest, missing)) = shortfalls.iter().min_by_key(|(_, missing)| -missing) {
        division.counts.insert(request_name(largest), *missing);
        division.uses.extend(
            shortfalls
                .iter()
                .map(|(request, _)| (request.container_name.as_str(), request_name(largest))),
        );
    }
    division
}

impl PlannedClaim {
    /// Plans a claim for these resources, each with the name of its class. It returns `None` if there is none.
    pub fn new<'a>(pod: &PodInfo, classes: impl Iterator<Item = (&'a str, &'a str)>) -> Option<Self> {
        let mut requests = BTreeMap::new();
        let mut mappings = Vec::new();
        for (resource, class) in classes {
            let division = divide(
                pod.class
                    .extended_requests
                    .iter()
                    .filter(|request| request.resource == resource),
            );
            for (name, count) in division.counts {
                let exactly = json!({"deviceClassName": class, "allocationMode": "ExactCount", "count": count});
                requests.insert(name.clone(), json!({"name": name, "exactly": exactly}));
            }
            for (container, request) in division.uses {
                mappings.push(json!({"containerName": container, "resourceName": resource, "requestName": request}));
            }
        }
        if requests.is_empty() {
            return None;
        }
        let spec = json!({"devices": {"requests": requests.into_values().collect::<Value>()}});
        let metadata = json!({"namespace": pod.namespace(), "name": "<extended-resources>", "uid": pod.uid()});
        let claim = ResourceClaim::deserialize(json!({"metadata": metadata, "spec": spec})).ok()?;
        Some(PlannedClaim {
            claim: Arc::new(claim),
            spec,
            mappings,
        })
    }

    /// Creates the claim, without an allocation.
    pub async fn create(&self, writer: &Writer, pod: &PodInfo) -> Result<Arc<ResourceClaim>, String> {
        let prefix = pod
            .name()
            .get(..NAME_PREFIX_BYTES_MAX)
            .unwrap_or(pod.name())
            .trim_end_matches('.');
        let owner =
            json!({"apiVersion": "v1", "kind": "Pod", "name": pod.name(), "uid": pod.uid(), "controller": true});
        let claim = json!({
            "apiVersion": "resource.k8s.io/v1",
            "kind": "ResourceClaim",
            "metadata": {
                "generateName": format!("{prefix}-extended-resources-"),
                "annotations": {CLAIM_ANNOTATION: "true"},
                "ownerReferences": [owner],
            },
            "spec": self.spec,
        });
        let path = format!("/apis/resource.k8s.io/v1/namespaces/{}/resourceclaims", pod.namespace());
        let response = writer.write(Method::POST, &path, claim).await;
        stored::decode(&response.map_err(|error| format!("create claim for extended resources: {error}"))?)
    }

    /// Returns the pod's `status.extendedResourceClaimStatus`.
    pub fn pod_status(&self, created: &ResourceClaim) -> Value {
        json!({"resourceClaimName": created.metadata.name, "requestMappings": self.mappings})
    }
}

/// Sets the pod's `status.extendedResourceClaimStatus`, or removes it with `null`.
pub async fn write_pod_status(writer: &Writer, pod: &PodInfo, status: Value) -> Result<(), String> {
    let patch = json!({"metadata": {"uid": pod.uid()}, "status": {"extendedResourceClaimStatus": status}});
    writer
        .write(Method::PATCH, &(pod.path() + "/status"), patch)
        .await
        .map(drop)
}

/// Undoes the creation of a claim. The pod's status goes first, since the pod may next get a node that needs no claim.
pub async fn discard(writer: &Writer, claim: Arc<ResourceClaim>, pod: &PodInfo) -> Result<(), String> {
    // A binding whose response was lost has taken place all the same, and the pod then needs its claim.
    let current = writer.read(&pod.path()).await?;
    if current["spec"]["nodeName"].is_string() {
        return Ok(());
    }
    write_pod_status(writer, pod, Value::Null).await?;
    super::status::delete(writer, claim).await
}
