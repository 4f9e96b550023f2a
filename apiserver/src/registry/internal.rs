//! The registry as the server's own parts use it.

use super::{Registry, WriteRequest};
use crate::cacher::{EventType, ListOptions, WatchEvent, WatchOptions};
use keelson_api_common::UserInfo;
use keelson_api_common::limits::LIGHT_BYTES_MAX;
use keelson_kinds::Kind;
use keelson_kinds::objects::{Caches, Change, Follower, Labels, LazyList, Objects, Served};
use keelson_machinery::labels::{FieldSelector, Selector};
use keelson_machinery::status::ApiError;
use serde_json::Value;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

/// Changes that a reader inside the server may be behind before its feed waits.
const FEED_LEN: usize = 256;
/// How long a feed's watch lasts before it is renewed.
const FEED_TIMEOUT: Duration = Duration::from_secs(3600);
const RETRY: Duration = Duration::from_millis(200);

pub(crate) fn system_user() -> UserInfo {
    UserInfo {
        name: "system:apiserver".into(),
        groups: vec!["system:masters".into()],
        ..UserInfo::default()
    }
}

impl Registry {
    /// Reads and writes as the server itself, without admission.
    pub(crate) fn objects(self: &Arc<Self>) -> Arc<dyn Objects> {
        Arc::new(Internal(Arc::downgrade(self)))
    }

    pub(crate) fn internal(resource: &Arc<Kind>, namespace: &str, name: &str) -> WriteRequest {
        WriteRequest {
            resource: resource.clone(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            subresource: String::new(),
            user: system_user(),
            dry_run: false,
            internal: true,
            manager: super::SERVER.to_owned(),
            warnings: Default::default(),
            options: Default::default(),
        }
    }

    /// Returns the options of a list from which admission decides. An empty namespace selects all.
    fn list_options_for_admission(&self, kind: &Arc<Kind>, namespace: &str) -> Result<ListOptions, ApiError> {
        Ok(ListOptions {
            namespace: namespace.to_owned(),
            resource_version: self.cacher(kind)?.resource_version_for_admission().to_owned(),
            ..ListOptions::default()
        })
    }

    async fn all(&self, resource: &Arc<Kind>, namespace: &str) -> Result<Vec<Value>, ApiError> {
        let o = ListOptions {
            namespace: namespace.to_owned(),
            ..ListOptions::default()
        };
        self.list_trees(resource, o).await
    }

    pub(crate) async fn list_trees(&self, resource: &Arc<Kind>, o: ListOptions) -> Result<Vec<Value>, ApiError> {
        let page = self.cacher(resource)?.list(&o).await?;
        if !o.namespace.is_empty() && (resource.is("", "limitranges") || resource.is("", "resourcequotas")) {
            super::size::before_listing(resource, &page.items).await?;
        }
        page.items.iter().map(|i| i.tree(resource)).collect()
    }
}

/// The server's own access to objects. It is weak because the registry owns the admission plugins, which hold it.
struct Internal(Weak<Registry>);

impl Internal {
    fn registry(&self) -> Result<Arc<Registry>, ApiError> {
        self.0
            .upgrade()
            .ok_or_else(|| ApiError::internal("the API server has stopped"))
    }
}

#[async_trait::async_trait]
impl Objects for Internal {
    async fn get(&self, resource: &Arc<Kind>, namespace: &str, name: &str) -> Result<Option<Value>, ApiError> {
        Ok(self
            .registry()?
            .current(&Registry::internal(resource, namespace, name))
            .await?
            .map(|c| c.value))
    }

    async fn get_fields(
        &self,
        resource: &Arc<Kind>,
        namespace: &str,
        name: &str,
        fields: &'static str,
    ) -> Result<Option<Value>, ApiError> {
        let request = Registry::internal(resource, namespace, name);
        self.registry()?.get_fields(&request, fields).await
    }

    fn known_uid(&self, resource: &Arc<Kind>, name: &str) -> Option<Arc<str>> {
        let object = self.0.upgrade()?.known(resource, "", name)?;
        (!object.is_damaged).then(|| object.meta.uid.clone())
    }

    async fn get_known(
        &self,
        resource: &Arc<Kind>,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Arc<Value>>, ApiError> {
        let registry = self.registry()?;
        let has_own_writes = registry.cacher(resource)?.has_own_writes();
        let known = registry.known(resource, namespace, name).filter(|_| has_own_writes);
        match known.filter(|object| !object.meta.deletion_timestamp && object.value.len() <= LIGHT_BYTES_MAX) {
            Some(object) => registry.decoded.tree(resource, &object).map(Some),
            None => Ok(self.get(resource, namespace, name).await?.map(Arc::new)),
        }
    }

    fn is_pod_known_on_node(&self, namespace: &str, name: &str, uid: &str, node: &str) -> bool {
        let known = || {
            let pods = keelson_kinds::find("", "v1", "pods")?;
            self.0.upgrade()?.known(pods, namespace, name)
        };
        known().is_some_and(|pod| *pod.meta.uid == *uid && pod.indexed.as_deref() == Some(node))
    }

    async fn list_known(&self, resource: &Arc<Kind>) -> Result<Vec<Arc<Value>>, ApiError> {
        let registry = self.registry()?;
        let options = registry.list_options_for_admission(resource, "")?;
        let page = registry.cacher(resource)?.list(&options).await?;
        let trees = page.items.iter().map(|object| registry.decoded.tree(resource, object));
        trees.collect()
    }

    async fn list(&self, resource: &Arc<Kind>, namespace: &str) -> Result<Vec<Value>, ApiError> {
        self.registry()?.all(resource, namespace).await
    }

    async fn list_known_in(&self, resource: &Arc<Kind>, namespace: &str) -> Result<Vec<Value>, ApiError> {
        let registry = self.registry()?;
        let options = registry.list_options_for_admission(resource, namespace)?;
        registry.list_trees(resource, options).await
    }

    async fn create(&self, resource: &Arc<Kind>, namespace: &str, object: Value) -> Result<Value, ApiError> {
        let made = self
            .registry()?
            .create(&Registry::internal(resource, namespace, ""), object)
            .await?;
        made.into_tree(resource)
    }

    async fn list_lazily(&self, resource: &Arc<Kind>, namespace: &str) -> Result<LazyList, ApiError> {
        let options = ListOptions {
            namespace: namespace.to_owned(),
            ..ListOptions::default()
        };
        let page = self.registry()?.cacher(resource)?.list(&options).await?;
        let resource = resource.clone();
        Ok(Box::new(
            page.items.into_iter().map(move |object| object.tree(&resource)),
        ))
    }

    async fn known_labels(
        &self,
        resource: &Arc<Kind>,
        name: &str,
        keys: &[&'static str],
    ) -> Result<Option<Labels>, ApiError> {
        let registry = self.registry()?;
        let cache = registry.cacher(resource)?;
        let resource_version = cache.resource_version_for_admission();
        let object = match cache.get("", name, resource_version).await? {
            None if !resource_version.is_empty() => cache.get("", name, "").await?,
            known => known,
        };
        Ok(object.map(|object| {
            keys.iter()
                .filter_map(|key| Some((*key, object.label(key)?.to_owned())))
                .collect()
        }))
    }

    async fn update(
        &self,
        resource: &Arc<Kind>,
        namespace: &str,
        name: &str,
        object: Value,
    ) -> Result<Value, ApiError> {
        let updated = self
            .registry()?
            .update(&Registry::internal(resource, namespace, name), object)
            .await?;
        updated.object.into_tree(resource)
    }

    async fn update_status(
        &self,
        resource: &Arc<Kind>,
        namespace: &str,
        name: &str,
        object: Value,
    ) -> Result<Value, ApiError> {
        let mut ask = Registry::internal(resource, namespace, name);
        ask.subresource = "status".into();
        self.registry()?.update(&ask, object).await?.object.into_tree(resource)
    }

    async fn watch(&self, resource: &Arc<Kind>) -> Result<mpsc::Receiver<Change>, ApiError> {
        let (tx, rx) = mpsc::channel(FEED_LEN);
        let this = self.registry()?;
        let resource = resource.clone();
        // The first read is the caller's to see fail.
        let mut first = Some(this.cacher(&resource)?.list(&ListOptions::default()).await?);
        tokio::spawn(async move {
            loop {
                let page = match first.take() {
                    Some(p) => Ok(p),
                    None => match this.cacher(&resource) {
                        Ok(c) => c.list(&ListOptions::default()).await,
                        Err(e) => Err(e),
                    },
                };
                if let Ok(page) = page {
                    let all: Vec<Value> = page.items.iter().filter_map(|i| i.tree(&resource).ok()).collect();
                    if tx.send(Change::Reset(all)).await.is_err() {
                        return;
                    }
                    if this.forward(&resource, page.revision, &tx).await.is_none() {
                        return;
                    }
                }
                tokio::select! {
                    () = tokio::time::sleep(RETRY) => {}
                    () = this.stop.cancelled() => return,
                    () = tx.closed() => return,
                }
            }
        });
        Ok(rx)
    }
}

#[async_trait::async_trait]
impl Caches for Registry {
    fn served(&self) -> Arc<dyn Served> {
        self.catalogue()
    }

    fn follow(&self, kind: &Arc<Kind>, follower: Arc<dyn Follower>) -> Result<(), ApiError> {
        self.cacher(kind).map(|cache| cache.add_follower(follower))
    }

    async fn caught_up(&self, kind: &Arc<Kind>) -> Result<(), ApiError> {
        self.cacher(kind)?.caught_up().await
    }

    async fn select(
        &self,
        kind: &Arc<Kind>,
        namespace: &str,
        name: &str,
        labels: Selector,
    ) -> Result<Vec<Value>, ApiError> {
        let mut options = ListOptions {
            labels,
            ..self.list_options_for_admission(kind, namespace)?
        };
        options
            .fields
            .terms
            .extend((!name.is_empty()).then(|| ("metadata.name".into(), true, name.into())));
        self.list_trees(kind, options).await
    }

    async fn read(&self, kind: &Arc<Kind>, name: &str) -> Result<Value, ApiError> {
        self.get(&Registry::internal(kind, "", name)).await
    }
}

impl Registry {
    /// Hands changes on until the watch is cut (`Some`) or nobody listens (`None`).
    async fn forward(&self, resource: &Arc<Kind>, from: u64, tx: &mpsc::Sender<Change>) -> Option<()> {
        let mut revision = from;
        loop {
            let o = WatchOptions {
                namespace: String::new(),
                labels: Selector::default(),
                fields: FieldSelector::default(),
                resource_version: revision.to_string(),
                resource_version_match: String::new(),
                send_initial_events: None,
                allow_bookmarks: true,
                include_damaged: false,
                is_of_component: false,
                is_projected: false,
                only_metadata: false,
                catch_up: false,
                timeout: FEED_TIMEOUT,
                tenant: String::new(),
            };
            let Ok(cacher) = self.cacher(resource) else {
                return Some(());
            };
            let Ok(mut events) = cacher.watch(o).await else {
                return Some(());
            };
            loop {
                let event = tokio::select! {
                    e = events.recv() => e,
                    () = self.stop.cancelled() => return None,
                    () = tx.closed() => return None,
                };
                match event {
                    // The watch has run its time: another goes on from where it was.
                    None => break,
                    Some(WatchEvent::Bookmark { revision: at, .. }) => revision = at,
                    Some(WatchEvent::Error(_)) => return Some(()),
                    Some(WatchEvent::Object { kind, object, .. }) => {
                        revision = object.revision;
                        let Ok(value) = object.tree(resource) else {
                            continue;
                        };
                        let change = if kind == EventType::Deleted {
                            Change::Deleted(value)
                        } else {
                            Change::Put(value)
                        };
                        tx.send(change).await.ok()?;
                    }
                }
            }
        }
    }
}
