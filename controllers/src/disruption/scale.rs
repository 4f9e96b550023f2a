//! How many pods the owners of given pods want.
use crate::common::mapper::group_of;
use crate::common::owner::controller_of;
use crate::common::scale::{self, Scales};
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::ReplicationController;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use keelson_client::Store;
use keelson_client::api::Object;
use keelson_pods::slim::SlimPod;
use std::collections::HashMap;
use std::sync::Arc;

/// Why the sum is not known.
#[derive(Debug, thiserror::Error)]
pub enum Unknown {
    #[error(transparent)]
    Client(#[from] keelson_client::Error),
    /// Asking again does not help until something changes.
    #[error("{0}")]
    Owner(String),
}

/// The kinds that own most pods, as local copies; any other is asked for its scale subresource.
pub struct Owners {
    pub deployments: Store<Deployment>,
    pub replica_sets: Store<ReplicaSet>,
    pub stateful_sets: Store<StatefulSet>,
    pub replication_controllers: Store<ReplicationController>,
    pub scales: Scales,
}

/// An owner's uid, and how many pods it wants.
type Wanted = (String, i32);

/// The local copy of the object that `reference` means.
fn find<K: Object>(store: &Store<K>, namespace: &str, reference: &OwnerReference) -> Option<Arc<K>> {
    let object = store.get(&format!("{namespace}/{}", reference.name))?;
    (object.metadata().uid.as_ref() == Some(&reference.uid)).then_some(object)
}

fn wanted(meta: &ObjectMeta, replicas: Option<i32>) -> Option<Wanted> {
    Some((meta.uid.clone()?, replicas.unwrap_or(1)))
}

impl Owners {
    /// The sum over all owners of `pods`, each once, and the names of pods without one, which add nothing.
    pub async fn scale(&self, namespace: &str, pods: &[Arc<SlimPod>]) -> Result<(i32, Vec<String>), Unknown> {
        let mut by_reference: HashMap<&str, Wanted> = HashMap::new();
        let mut unmanaged = Vec::new();
        for pod in pods {
            let name = pod.metadata.name.clone().unwrap_or_default();
            let Some(reference) = controller_of(&pod.metadata) else {
                unmanaged.push(name);
                continue;
            };
            if by_reference.contains_key(reference.uid.as_str()) {
                continue;
            }
            let found = match self.known(namespace, reference) {
                Some(found) => Some(found),
                None => self.ask(namespace, reference).await?,
            };
            let Some(found) = found else {
                return Err(Unknown::Owner(format!("found no controllers for pod {name:?}")));
            };
            by_reference.insert(&reference.uid, found);
        }
        // Several ReplicaSets may have one Deployment.
        let owners: HashMap<String, i32> = by_reference.into_values().collect();
        let sum = owners.into_values().fold(0, i32::saturating_add);
        Ok((sum, unmanaged))
    }

    fn known(&self, namespace: &str, reference: &OwnerReference) -> Option<Wanted> {
        match (group_of(&reference.api_version), reference.kind.as_str()) {
            ("apps" | "extensions", "ReplicaSet") => {
                let set = find(&self.replica_sets, namespace, reference)?;
                match controller_of(&set.metadata).filter(|r| r.kind == "Deployment") {
                    Some(r) => {
                        let d = find(&self.deployments, namespace, r)?;
                        wanted(&d.metadata, d.spec.as_ref().and_then(|s| s.replicas))
                    }
                    None => wanted(&set.metadata, set.spec.as_ref().and_then(|s| s.replicas)),
                }
            }
            ("apps", "StatefulSet") => {
                let set = find(&self.stateful_sets, namespace, reference)?;
                wanted(&set.metadata, set.spec.as_ref().and_then(|s| s.replicas))
            }
            ("", "ReplicationController") => {
                let c = find(&self.replication_controllers, namespace, reference)?;
                wanted(&c.metadata, c.spec.as_ref().and_then(|s| s.replicas))
            }
            _ => None,
        }
    }

    /// Reads the owner's scale subresource; `None` when the owner is gone.
    async fn ask(&self, namespace: &str, reference: &OwnerReference) -> Result<Option<Wanted>, Unknown> {
        let OwnerReference {
            api_version,
            kind,
            name,
            uid,
            ..
        } = reference;
        match self.scales.get(api_version, kind, namespace, name).await {
            Ok(scale) => Ok((scale.uid() == uid).then(|| (uid.clone(), scale.replicas()))),
            Err(scale::Error::Client(e)) if e.is_not_found() => Ok(None),
            Err(scale::Error::Client(e)) => Err(e.into()),
            Err(scale::Error::UnknownKind { .. }) => Err(Unknown::Owner(format!(
                "no matches for kind {kind:?} in version {api_version:?}"
            ))),
            Err(e @ scale::Error::NotScalable(_)) => Err(Unknown::Owner(e.to_string())),
        }
    }
}
