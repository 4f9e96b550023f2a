//! Writes to a Service. A write fails if the Service has changed since it was read.

use super::FINALIZER;
use k8s_openapi::api::core::v1::{LoadBalancerIngress, Service};
use keelson_client::informer::{key_of, split_key};
use keelson_client::{Api, Client, ListParams, ObjectExt, Patch, PatchParams, Result};
use serde_json::json;

/// Marks the finalizer as ours: other implementations use the same one.
const MANAGED: &str = "keelson.io/load-balancer";

pub async fn finalizer(client: &Client, service: &Service, is_wanted: bool) -> Result<Service> {
    let others = service
        .metadata
        .finalizers
        .iter()
        .flatten()
        .map(String::as_str)
        .filter(|name| *name != FINALIZER);
    let finalizers: Vec<&str> = others.chain(is_wanted.then_some(FINALIZER)).collect();
    let version = &service.metadata.resource_version;
    let patch = Patch::Merge(json!({"metadata": {
        "resourceVersion": version,
        "finalizers": finalizers,
        "annotations": {MANAGED: is_wanted.then_some("true")},
    }}));
    let key = key_of(service);
    let (namespace, name) = split_key(&key);
    Api::namespaced(client.clone(), namespace)
        .patch(name, &PatchParams::default(), &patch)
        .await
}

pub async fn status(client: &Client, service: &Service, ingress: &[LoadBalancerIngress]) -> Result<Service> {
    let patch = Patch::Merge(json!({
        "metadata": {"resourceVersion": service.metadata.resource_version},
        "status": {"loadBalancer": {"ingress": (!ingress.is_empty()).then_some(ingress)}},
    }));
    let key = key_of(service);
    let (namespace, name) = split_key(&key);
    Api::namespaced(client.clone(), namespace)
        .patch_status(name, &PatchParams::default(), &patch)
        .await
}

/// Takes our addresses and finalizers off all Services, for a cluster whose controller is now disabled.
pub async fn release_all(client: &Client) -> Result<()> {
    for service in Api::<Service>::all(client.clone())
        .list_readable(&ListParams::default())
        .await?
    {
        if service.annotation(MANAGED).is_some() {
            finalizer(client, &status(client, &service, &[]).await?, false).await?;
        }
    }
    Ok(())
}
