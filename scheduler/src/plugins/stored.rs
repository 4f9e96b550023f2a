//! What the plugins for volumes and devices share: metadata, indexes over stores, and conditional writes.
use crate::framework::{ClusterEvent, Kind, PodInfo, Store};
use http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::Client;
use parking_lot::RwLock;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Many pods may write one shared claim at the same time.
const WRITE_TRIES_MAX: usize = 16;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Declares structs that are read from API objects, in which any field may be absent.
macro_rules! api_structs {
    ($($item:item)*) => {
        $(#[derive(Debug, Default, PartialEq, serde::Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        $item)*
    };
}

/// Implements [`Kind`] for structs that are named as their kinds.
macro_rules! kinds {
    ($($kind:ident at $path:literal,)*) => {
        $(impl crate::framework::Kind for $kind {
            const KIND: &'static str = stringify!($kind);
            const PATH: &'static str = $path;
        })*
    };
}
pub(super) use {api_structs, kinds};

api_structs! {
    pub struct Meta {
        pub name: String,
        pub namespace: String,
        pub uid: String,
        pub resource_version: String,
        pub deletion_timestamp: Option<String>,
        pub labels: BTreeMap<String, String>,
        pub annotations: BTreeMap<String, String>,
        pub finalizers: Vec<String>,
        owner_references: Vec<Owner>,
    }

    struct Owner {
        uid: String,
        controller: bool,
    }
}

impl Meta {
    /// The key of a namespaced object.
    pub fn key(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    pub fn version(&self) -> u64 {
        self.resource_version.parse().unwrap_or(0)
    }

    /// Returns the uid of the object's controller.
    pub fn controller_uid(&self) -> Option<&str> {
        self.owner_references
            .iter()
            .find(|owner| owner.controller)
            .map(|owner| owner.uid.as_str())
    }

    /// Fails unless the pod controls this object, which is a `kind`.
    pub fn check_owner(&self, kind: &str, pod: &PodInfo) -> Result<(), String> {
        if self.controller_uid() == Some(pod.uid()) {
            return Ok(());
        }
        Err(not_owned(kind, &self.key(), pod))
    }
}

/// Upstream's error for an object of a pod that another one controls.
pub fn not_owned(kind: &str, key: &str, pod: &PodInfo) -> String {
    format!("{kind} {key} was not created for pod {} (pod is not owner)", pod.key())
}

/// Reads `null`, which Go writes for an empty list without `omitempty`, as empty.
pub fn or_empty<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// The object that the event added or changed, if it is a `K`.
pub fn written<K: Kind>(event: &ClusterEvent) -> Option<&K> {
    event.object()?.1
}

/// Whether a node was added or has other labels.
pub fn changes_topology(event: &ClusterEvent) -> bool {
    match event {
        ClusterEvent::NodeUpdated { old, new } => old.labels != new.labels,
        event => matches!(event, ClusterEvent::NodeAdded(_)),
    }
}

type Groups<K> = HashMap<String, BTreeMap<String, Arc<K>>>;

/// The objects of a store, grouped by a function.
pub struct Index<K>(Arc<RwLock<Groups<K>>>);

impl<K: Kind> Index<K> {
    pub fn new(store: &Store<K>, group_of: fn(&K) -> String) -> Self {
        let index = Index::<K>(Arc::default());
        let groups = index.0.clone();
        store.on_change(move |key, old, new| {
            let mut groups = groups.write();
            if let Some(name) = old.as_deref().map(group_of)
                && let Some(group) = groups.get_mut(&name)
            {
                group.remove(key);
                if group.is_empty() {
                    groups.remove(&name);
                }
            }
            if let Some(new) = new {
                groups.entry(group_of(&new)).or_default().insert(key.to_owned(), new);
            }
        });
        index
    }

    /// A group, ordered by key.
    pub fn get(&self, group: &str) -> Vec<Arc<K>> {
        self.0
            .read()
            .get(group)
            .into_iter()
            .flat_map(BTreeMap::values)
            .cloned()
            .collect()
    }
}

/// Which object it is, and which version of it.
pub struct Identity<'a> {
    pub name: &'a str,
    pub uid: &'a str,
    pub resource_version: &'a str,
}

impl Identity<'_> {
    pub fn version(&self) -> u64 {
        self.resource_version.parse().unwrap_or(0)
    }
}

impl<'a> From<&'a ObjectMeta> for Identity<'a> {
    fn from(meta: &'a ObjectMeta) -> Self {
        let [name, uid, resource_version] =
            [&meta.name, &meta.uid, &meta.resource_version].map(|field| field.as_deref().unwrap_or_default());
        Identity {
            name,
            uid,
            resource_version,
        }
    }
}

/// An object that the scheduler writes.
pub trait Writable: Kind {
    fn identity(&self) -> Identity<'_>;
    fn path(&self) -> String;
}

/// Reads and patches objects.
pub struct Writer(pub Option<Client>);

impl Writer {
    /// Sends a request. A patch is a strategic merge patch. `None` is a conflict.
    async fn send(&self, method: Method, path: &str, body: Option<Value>) -> Result<Option<Vec<u8>>, String> {
        let client = self.0.as_ref().ok_or("an offline evaluation cannot write")?;
        let content_type = if method == Method::PATCH {
            "application/strategic-merge-patch+json"
        } else {
            "application/json"
        };
        let body = body.map(|body| body.to_string().into_bytes());
        let answer = client.exchange(method, path, content_type, "application/json", body);
        match tokio::time::timeout(REQUEST_TIMEOUT, answer)
            .await
            .map_err(|e| format!("{path}: {e}"))?
        {
            Ok(json) => Ok(Some(json.into())),
            Err(e) if e.is_conflict() => Ok(None),
            Err(e) => Err(e.to_string()),
        }
    }

    /// Sends a write that is not repeated after a conflict, and returns the response.
    pub async fn write(&self, method: Method, path: &str, body: Value) -> Result<Vec<u8>, String> {
        self.send(method, path, Some(body))
            .await?
            .ok_or_else(|| format!("{path} has changed in the meantime"))
    }

    /// Reads any object.
    pub async fn read(&self, path: &str) -> Result<Value, String> {
        let json = self.send(Method::GET, path, None).await?.unwrap_or_default();
        serde_json::from_slice(&json).map_err(|error| format!("decode {path}: {error}"))
    }

    /// The object as the server has it now.
    pub async fn refresh<K: Writable>(&self, object: &K) -> Result<Arc<K>, String> {
        let fresh: Arc<K> = decode(&self.send(Method::GET, &object.path(), None).await?.unwrap_or_default())?;
        if fresh.identity().uid != object.identity().uid {
            return Err(format!(
                "{} {:?} got deleted in the meantime",
                K::KIND,
                object.identity().name
            ));
        }
        Ok(fresh)
    }

    /// Sends the patch that `change` makes of the object, unless it makes none. The patch applies only to the version that
    /// `change` saw; after a conflict `change` sees the current one.
    pub async fn update<K: Writable>(
        &self,
        mut object: Arc<K>,
        subresource: &str,
        change: &(dyn Fn(&K) -> Result<Option<Value>, String> + Sync),
    ) -> Result<Arc<K>, String> {
        let path = object.path() + subresource;
        for _ in 0..WRITE_TRIES_MAX {
            let Some(mut patch) = change(&object)? else {
                return Ok(object);
            };
            patch["metadata"]["resourceVersion"] = object.identity().resource_version.into();
            if let Some(json) = self.send(Method::PATCH, &path, Some(patch)).await? {
                return decode(&json);
            }
            object = self.refresh(&*object).await?;
        }
        Err(format!("{} {:?} keeps being modified", K::KIND, object.identity().name))
    }
}

/// Decodes the object in a response.
pub fn decode<K: Kind>(json: &[u8]) -> Result<Arc<K>, String> {
    keelson_client::json::from_slice(json)
        .map(Arc::new)
        .map_err(|e| format!("decode {}: {e}", K::KIND))
}
