//! Reads and writes the scale subresource of an object of any kind.
use super::mapper::{self, group_of};
use super::untyped;
use keelson_client::{Client, DynamicApi, GroupVersionResource};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::HashMap;

/// How often a write is repeated while the object's own controller keeps changing its status.
const CONFLICT_RETRIES_MAX: usize = 5;

/// Why a scale could not be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Client(#[from] keelson_client::Error),
    #[error("no matches for kind {kind:?} in group {group:?}")]
    UnknownKind { group: String, kind: String },
    #[error("{0} does not implement the scale subresource")]
    NotScalable(String),
}

/// The scale of one object, as it was read.
pub struct Scale {
    path: String,
    object: Value,
}

impl Scale {
    pub fn uid(&self) -> &str {
        keelson_machinery::meta::uid(&self.object)
    }

    /// `spec.replicas`.
    pub fn replicas(&self) -> i32 {
        self.count("spec")
    }

    /// `status.replicas`.
    pub fn observed_replicas(&self) -> i32 {
        self.count("status")
    }

    /// The label selector of the object's pods; empty if it has none.
    pub fn selector(&self) -> &str {
        self.object["status"]["selector"].as_str().unwrap_or_default()
    }

    fn count(&self, part: &str) -> i32 {
        let count = self.object[part]["replicas"].as_i64().unwrap_or(0);
        i32::try_from(count.max(0)).unwrap_or(i32::MAX)
    }
}

/// The number of kinds that are remembered. Nothing says when a custom one is deleted.
const KNOWN_KINDS_MAX: usize = 256;

/// A client for scale subresources.
pub struct Scales {
    client: Client,
    /// By group and kind. An entry is dropped when a read fails, because its version may no longer be served.
    resources: Mutex<HashMap<(String, String), GroupVersionResource>>,
}

impl Scales {
    pub fn new(client: Client) -> Self {
        Scales {
            client,
            resources: Mutex::default(),
        }
    }

    /// Reads a scale. Only the group of `api_version` matters: references outlive versions.
    pub async fn get(&self, api_version: &str, kind: &str, namespace: &str, name: &str) -> Result<Scale, Error> {
        let key = (group_of(api_version).to_owned(), kind.to_owned());
        let path =
            |gvr| DynamicApi::new(self.client.clone(), gvr, Some(namespace.into())).path(Some(name), Some("scale"));
        let known = self.resources.lock().get(&key).cloned();
        if let Some(gvr) = known {
            match self.read(path(gvr)).await {
                Err(e) if e.code() == 404 => self.resources.lock().remove(&key),
                other => return Ok(other?),
            };
        }
        let gvr = self.resolve(&key.0, kind).await?;
        if self.resources.lock().len() >= KNOWN_KINDS_MAX {
            self.resources.lock().clear();
        }
        self.resources.lock().insert(key, gvr.clone());
        Ok(self.read(path(gvr)).await?)
    }

    /// Sets `spec.replicas`. It fails with a conflict if somebody else has changed that number since it was read.
    pub async fn set(&self, mut scale: Scale, replicas: i32) -> keelson_client::Result<()> {
        let mut retries = 0;
        loop {
            let body = serde_json::json!({
                "apiVersion": scale.object["apiVersion"], "kind": "Scale", "metadata": scale.object["metadata"],
                "spec": {"replicas": replicas},
            });
            let conflict = match untyped::put(&self.client, &scale.path, &body).await {
                Err(e) if e.is_conflict() && retries < CONFLICT_RETRIES_MAX => e,
                other => return other.map(drop),
            };
            let latest = self.read(scale.path.clone()).await?;
            if (latest.uid(), latest.replicas()) != (scale.uid(), scale.replicas()) {
                return Err(conflict);
            }
            scale = latest;
            retries += 1;
        }
    }

    async fn read(&self, path: String) -> keelson_client::Result<Scale> {
        Ok(Scale {
            object: untyped::get(&self.client, &path).await?,
            path,
        })
    }

    async fn resolve(&self, group: &str, kind: &str) -> Result<GroupVersionResource, Error> {
        if let Some(found) = mapper::find(&self.client, group, &|m| m.kind == kind && m.has_scale).await? {
            return Ok(found.gvr);
        }
        Err(match mapper::find(&self.client, group, &|m| m.kind == kind).await? {
            Some(found) => Error::NotScalable(found.qualified()),
            None => Error::UnknownKind {
                group: group.into(),
                kind: kind.into(),
            },
        })
    }
}
