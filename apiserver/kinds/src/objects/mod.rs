//! What the server's own parts (admission, tokens, RBAC, bootstrap) read and write of stored objects.
//!
//! Implemented by the registry over the watch cache and storage. Calls here run as the server itself: they
//! go through strategy and storage, never through authorization or admission.
use crate::Kind;
use crate::stored::object::Object;
use keelson_machinery::labels::Selector;
use keelson_machinery::status::ApiError;
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::mpsc;

pub mod memory;

/// One step of a watched list.
#[derive(Clone, Debug)]
pub enum Change {
    /// The whole list, at start and after every relist. It replaces what was known.
    Reset(Vec<Value>),
    Put(Value),
    /// The last state of the object.
    Deleted(Value),
}

/// Objects that are decoded as they are taken.
pub type LazyList = Box<dyn ExactSizeIterator<Item = Result<Value, ApiError>> + Send>;
/// Some labels of an object.
pub type Labels = std::collections::BTreeMap<&'static str, String>;

#[async_trait::async_trait]
pub trait Objects: Send + Sync + 'static {
    /// The object as last committed (a linearizable read, or a cache known to be as fresh).
    async fn get(&self, resource: &Arc<Kind>, namespace: &str, name: &str) -> Result<Option<Value>, ApiError>;
    /// Returns at least these fields of the object as last committed. `fields` is the text of a projection, such as
    /// `metadata(uid),spec(nodeName)`.
    async fn get_fields(
        &self,
        resource: &Arc<Kind>,
        namespace: &str,
        name: &str,
        _fields: &'static str,
    ) -> Result<Option<Value>, ApiError> {
        self.get(resource, namespace, name).await
    }
    /// Returns the uid that a cache has for a cluster-scoped object. `None` proves nothing.
    fn known_uid(&self, _resource: &Arc<Kind>, _name: &str) -> Option<Arc<str>> {
        None
    }
    /// The object as it was a moment ago. That it is absent or being deleted is never outdated.
    async fn get_known(
        &self,
        resource: &Arc<Kind>,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Arc<Value>>, ApiError> {
        Ok(self.get(resource, namespace, name).await?.map(Arc::new))
    }
    /// Returns whether a cache has the pod of this uid as bound to this node, which it then stays. `false` proves nothing.
    fn is_pod_known_on_node(&self, _namespace: &str, _name: &str, _uid: &str, _node: &str) -> bool {
        false
    }
    /// All objects of a namespace; of all namespaces when it is empty.
    async fn list(&self, resource: &Arc<Kind>, namespace: &str) -> Result<Vec<Value>, ApiError>;
    /// Returns all objects without asking the datastore. They include every write that this server has acknowledged, and
    /// those of other servers a moment later.
    async fn list_known(&self, resource: &Arc<Kind>) -> Result<Vec<Arc<Value>>, ApiError> {
        Ok(self.list(resource, "").await?.into_iter().map(Arc::new).collect())
    }
    /// The same for one namespace.
    async fn list_known_in(&self, resource: &Arc<Kind>, namespace: &str) -> Result<Vec<Value>, ApiError> {
        self.list(resource, namespace).await
    }
    async fn create(&self, resource: &Arc<Kind>, namespace: &str, object: Value) -> Result<Value, ApiError>;
    /// As `list`, for a caller that looks at one object at a time.
    async fn list_lazily(&self, resource: &Arc<Kind>, namespace: &str) -> Result<LazyList, ApiError> {
        Ok(Box::new(self.list(resource, namespace).await?.into_iter().map(Ok)))
    }
    /// The given labels of a cluster-scoped object as they were a moment ago. `None` only if it does not exist.
    async fn known_labels(
        &self,
        resource: &Arc<Kind>,
        name: &str,
        keys: &[&'static str],
    ) -> Result<Option<Labels>, ApiError> {
        let label = |object: &Value, key| Some((key, object["metadata"]["labels"][key].as_str()?.to_owned()));
        let object = self.get(resource, "", name).await?;
        Ok(object.map(|object| keys.iter().filter_map(|key| label(&object, *key)).collect()))
    }
    /// Guarded by `metadata.resourceVersion` when the object carries one.
    async fn update(&self, resource: &Arc<Kind>, namespace: &str, name: &str, object: Value)
    -> Result<Value, ApiError>;
    /// As `update`, through the subresource `status` where the implementation has subresources.
    async fn update_status(
        &self,
        resource: &Arc<Kind>,
        namespace: &str,
        name: &str,
        object: Value,
    ) -> Result<Value, ApiError> {
        self.update(resource, namespace, name, object).await
    }
    /// First `Reset`, then changes in order. A cut watch is resumed or relisted by the implementation;
    /// the channel closes only when the server stops. Bounded: a slow reader holds only its own feed.
    async fn watch(&self, resource: &Arc<Kind>) -> Result<mpsc::Receiver<Change>, ApiError>;
}

/// Learns what a cache learns, before its readers and watchers do. All but `reset` run under the cache's lock.
pub trait Follower: Send + Sync {
    /// `objects` is all there is.
    fn reset(&self, objects: &mut dyn Iterator<Item = &Arc<Object>>);
    fn put(&self, object: &Object);
    fn remove(&self, namespace: &str, name: &str);
}

/// The kinds that a server serves at one moment.
pub trait Served: Send + Sync {
    /// The kinds of a group, in all its versions, the preferred version first.
    fn in_group(&self, group: &str) -> Vec<&Arc<Kind>>;
}

/// The watch caches, for those who must know an object before any client hears of it.
#[async_trait::async_trait]
pub trait Caches: Send + Sync {
    /// What is served now.
    fn served(&self) -> Arc<dyn Served>;
    /// Gives a kind's cache its one follower, and begins to load it.
    fn follow(&self, kind: &Arc<Kind>, follower: Arc<dyn Follower>) -> Result<(), ApiError>;
    /// Returns when the cache and its follower know everything that was written before the call.
    async fn caught_up(&self, kind: &Arc<Kind>) -> Result<(), ApiError>;
    /// The objects with these labels as they were a moment ago. An empty namespace or name matches all.
    async fn select(
        &self,
        kind: &Arc<Kind>,
        namespace: &str,
        name: &str,
        labels: Selector,
    ) -> Result<Vec<Value>, ApiError>;
    /// A cluster-scoped object as last committed.
    async fn read(&self, kind: &Arc<Kind>, name: &str) -> Result<Value, ApiError>;
}
