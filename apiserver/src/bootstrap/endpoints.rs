//! The Endpoints and the EndpointSlice of Service `default/kubernetes`.
use super::resource;
use crate::registry::Registry;
use keelson_kinds::Kind;
use keelson_kinds::objects::Objects;
use keelson_kinds::service::Family;
use keelson_machinery::status::ApiError;
use keelson_machinery::{meta, tree};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;

const NAMESPACE: &str = "default";
const NAME: &str = "kubernetes";

fn kinds() -> Result<[&'static Arc<Kind>; 2], ApiError> {
    Ok([
        resource("", "v1", "endpoints")?,
        resource("discovery.k8s.io", "v1", "endpointslices")?,
    ])
}

/// Both objects as they are stored.
pub struct Published<'a> {
    registry: &'a Arc<Registry>,
    endpoints: Option<Value>,
    slice: Option<Value>,
}

impl<'a> Published<'a> {
    pub async fn read(registry: &'a Arc<Registry>) -> Result<Self, ApiError> {
        let [endpoints, slices] = kinds()?;
        Ok(Published {
            registry,
            endpoints: registry.objects().get(endpoints, NAMESPACE, NAME).await?,
            slice: registry.objects().get(slices, NAMESPACE, NAME).await?,
        })
    }

    pub fn port(&self) -> Option<u16> {
        self.endpoints.as_ref()?["subsets"][0]["ports"][0]["port"]
            .as_u64()?
            .try_into()
            .ok()
    }

    /// Writes what differs, unless the objects have changed since they were read. An empty list is never written.
    pub async fn replace(mut self, addresses: &[IpAddr], port: u16) -> Result<(), ApiError> {
        let Some(family) = addresses.first().map(|ip| Family::of(*ip).name()) else {
            return Ok(());
        };
        let ([endpoints, slices], registry) = (kinds()?, self.registry);
        let ports = json!([{"name": "https", "port": port, "protocol": "TCP"}]);
        let listed: Value = addresses.iter().map(|ip| json!({"ip": ip})).collect();
        let fields = json!({"subsets": [{"addresses": listed, "ports": ports}]});
        let label = ("endpointslice.kubernetes.io/skip-mirror", "true");
        write(&*registry.objects(), endpoints, self.endpoints, label, fields).await?;

        // The address type of a slice cannot change.
        if self.slice.take_if(|slice| slice["addressType"] != family).is_some() {
            registry
                .delete(&Registry::internal(slices, NAMESPACE, NAME), &Default::default())
                .await?;
        }
        let ready = |ip| json!({"addresses": [ip], "conditions": {"ready": true}});
        let listed: Value = addresses.iter().map(ready).collect();
        let fields = json!({"addressType": family, "endpoints": listed, "ports": ports});
        write(
            &*registry.objects(),
            slices,
            self.slice,
            ("kubernetes.io/service-name", NAME),
            fields,
        )
        .await
    }
}

async fn write(
    objects: &dyn Objects,
    kind: &Arc<Kind>,
    old: Option<Value>,
    label: (&str, &str),
    fields: Value,
) -> Result<(), ApiError> {
    let empty = || json!({"apiVersion": kind.api_version(), "kind": kind.kind, "metadata": {"name": NAME}});
    let mut new = old.clone().unwrap_or_else(empty);
    meta::set_label(&mut new, label.0, label.1);
    for (key, value) in tree::entries(&fields) {
        new[key] = value.clone();
    }
    match old {
        None => objects.create(kind, NAMESPACE, new).await.map(drop),
        Some(old) if tree::same(&old, &new) => Ok(()),
        Some(_) => objects.update(kind, NAMESPACE, NAME, new).await.map(drop),
    }
}
