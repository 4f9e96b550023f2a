//! Finds out whether the owner that a reference names still exists.
use super::graph::{FOREGROUND, group_of, has};
use super::monitors::Monitors;
use crate::common::Error;
use crate::common::discovery::Kind;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use keelson_client::{Client, DynamicApi, DynamicObject, json};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// Owners known to be absent (upstream: 500).
const ABSENT_OWNERS_MAX: usize = 500;
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
/// How a 404 begins that is about the path, and says nothing about the object.
const NO_ROUTE: [&str; 2] = ["the server could not find the requested resource", "404 page not found"];

pub enum Owner {
    Solid,
    Dangling,
    /// In foreground deletion: it waits for this dependent.
    Waiting,
    /// A namespaced owner of a cluster-scoped object, which is left alone.
    Invalid,
}

pub struct Owners {
    client: Client,
    monitors: Arc<Monitors>,
    /// Uid and path of those that the server did not have, the latest first.
    absent: Mutex<VecDeque<(String, String)>>,
}

impl Owners {
    pub fn new(client: Client, monitors: Arc<Monitors>) -> Self {
        Owners {
            client,
            monitors,
            absent: Mutex::default(),
        }
    }

    /// The state of the owner that `r` names from `namespace`.
    pub async fn classify(&self, r: &OwnerReference, namespace: &str) -> Result<Owner, Error> {
        if self.monitors.graph.lock().saw_deleted(r, namespace) {
            return Ok(Owner::Dangling);
        }
        let Some(kind) = self.monitors.kind(group_of(r), &r.kind) else {
            return Err(Error::Other(format!("no resource serves {} {}", r.api_version, r.kind)));
        };
        if kind.namespaced && namespace.is_empty() {
            return Ok(Owner::Invalid);
        }
        let api = api(&self.client, &kind, namespace);
        let key = (r.uid.clone(), api.path(Some(&r.name), None));
        if self.absent.lock().contains(&key) {
            return Ok(Owner::Dangling);
        }
        Ok(match latest(&api, &r.uid, &r.name).await? {
            Some(owner) if owner.deletion_timestamp.is_some() && has(&owner, FOREGROUND) => Owner::Waiting,
            Some(_) => Owner::Solid,
            None => {
                let mut absent = self.absent.lock();
                absent.push_front(key);
                absent.truncate(ABSENT_OWNERS_MAX);
                Owner::Dangling
            }
        })
    }
}

pub fn api(client: &Client, kind: &Kind, namespace: &str) -> DynamicApi {
    let namespace = kind.namespaced.then(|| namespace.to_owned());
    DynamicApi::new(client.clone(), kind.gvr.clone(), namespace).metadata_only()
}

/// The object's metadata now, if it is still the same object. A version that has just ceased to be served is an error:
/// taking its objects for deleted would delete their dependents.
pub async fn latest(api: &DynamicApi, uid: &str, name: &str) -> Result<Option<ObjectMeta>, Error> {
    let path = api.path(Some(name), None);
    match api.client.exchange(http::Method::GET, &path, "", METADATA, None).await {
        Ok(bytes) => {
            let meta = json::decode::<DynamicObject>(&path, &bytes)?.metadata;
            Ok((meta.uid.as_deref() == Some(uid)).then_some(meta))
        }
        Err(e) if e.is_not_found() && !NO_ROUTE.iter().any(|text| e.to_string().starts_with(text)) => Ok(None),
        Err(e) => Err(e.into()),
    }
}
