//! The ConfigMaps and Secrets that pods here refer to: one watch an object, shared, and ended with the last pod
//! that needs it (upstream: pkg/kubelet/util/manager, watch-based).
mod root_ca;

use crate::{Error, Result};
use bytes::Bytes;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use keelson_client::informer::InformerHandle;
use keelson_client::{Api, Client, Informer, ListParams};
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A first list that takes longer is told as a failed mount, and retried.
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// The kinds of objects that pods read values from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Source {
    ConfigMap,
    Secret,
}

/// What is watched.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ObjectKey {
    source: Source,
    namespace: String,
    name: String,
}

/// A ConfigMap or a Secret.
#[derive(Clone)]
pub enum Object {
    ConfigMap(Arc<ConfigMap>),
    Secret(Arc<Secret>),
}

impl Object {
    pub fn keys(&self) -> Vec<&String> {
        let (text, binary) = match self {
            Object::ConfigMap(map) => (map.data.as_ref(), &map.binary_data),
            Object::Secret(secret) => (None, &secret.data),
        };
        let text = text.into_iter().flat_map(|data| data.keys());
        text.chain(binary.iter().flat_map(|data| data.keys())).collect()
    }

    pub fn get(&self, key: &str) -> Option<&[u8]> {
        let (text, binary) = match self {
            Object::ConfigMap(map) => (map.data.as_ref(), &map.binary_data),
            Object::Secret(secret) => (None, &secret.data),
        };
        let binary = binary.as_ref().and_then(|data| data.get(key));
        binary
            .map(|value| &*value.0)
            .or_else(|| Some(text?.get(key)?.as_bytes()))
    }

    /// The entries that can be variables, which a ConfigMap's binary ones cannot.
    pub fn texts(&self) -> Box<dyn Iterator<Item = (&String, Cow<'_, str>)> + '_> {
        match self {
            Object::ConfigMap(map) => Box::new(map.data.iter().flatten().map(|(k, v)| (k, v.into()))),
            Object::Secret(s) => Box::new(s.data.iter().flatten().map(|(k, v)| (k, String::from_utf8_lossy(&v.0)))),
        }
    }

    /// One of [`Object::texts`].
    pub fn text(&self, key: &str) -> Option<Cow<'_, str>> {
        match self {
            Object::ConfigMap(map) => map.data.as_ref()?.get(key).map(Cow::from),
            Object::Secret(_) => self.get(key).map(String::from_utf8_lossy),
        }
    }

    /// The value of `key`, without a copy.
    pub fn share(&self, key: &str) -> Bytes {
        struct Value(Object, String);
        impl AsRef<[u8]> for Value {
            fn as_ref(&self) -> &[u8] {
                self.0.get(&self.1).unwrap_or_default()
            }
        }
        Bytes::from_owner(Value(self.clone(), key.to_owned()))
    }
}

impl ObjectKey {
    pub fn new(source: Source, namespace: &str, name: &str) -> Self {
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        ObjectKey {
            source,
            namespace,
            name,
        }
    }

    /// Whether such an object can exist. The API server does not validate the names by which volumes and pull secrets
    /// refer to objects, and they become part of a selector and of a path.
    fn is_valid(&self) -> bool {
        keelson_machinery::names::dns_subdomain(&self.name).is_empty()
    }
}

enum Watched {
    ConfigMap(InformerHandle<ConfigMap>),
    Secret(InformerHandle<Secret>),
    RootCa(watch::Receiver<Option<InformerHandle<ConfigMap>>>),
}

struct Entry {
    watched: Arc<Watched>,
    stop: CancellationToken,
    /// Pods that refer to it, by uid.
    users: Arc<Mutex<BTreeSet<String>>>,
}

pub type Wake = Arc<dyn Fn(&str) + Send + Sync>;

#[derive(Clone)]
pub struct Objects {
    client: Client,
    stop: CancellationToken,
    wake: Wake,
    entries: Arc<Mutex<HashMap<ObjectKey, Entry>>>,
    root_ca: Arc<root_ca::Reference>,
}

impl Objects {
    /// `wake` is called with the uid of each pod that refers to an object that changed.
    pub fn new(client: Client, wake: Wake, stop: CancellationToken) -> Self {
        Objects {
            client,
            stop,
            wake,
            entries: Arc::default(),
            root_ca: Arc::default(),
        }
    }

    /// Says that the pod refers to exactly these objects; an empty set forgets the pod.
    pub fn set(&self, uid: &str, keys: &BTreeSet<ObjectKey>) {
        let mut entries = self.entries.lock();
        for key in keys.iter().filter(|key| key.is_valid()) {
            match entries.get(key) {
                Some(e) => {
                    e.users.lock().insert(uid.to_owned());
                }
                None => {
                    let entry = self.start(key, uid);
                    entries.insert(key.clone(), entry);
                }
            }
        }
        entries.retain(|key, e| {
            if keys.contains(key) {
                return true;
            }
            let mut users = e.users.lock();
            users.remove(uid);
            if users.is_empty() {
                e.stop.cancel();
            }
            !users.is_empty()
        });
    }

    fn start(&self, key: &ObjectKey, uid: &str) -> Entry {
        let stop = self.stop.child_token();
        let users = Arc::new(Mutex::new(BTreeSet::from([uid.to_owned()])));
        let watched = match key.source {
            Source::ConfigMap if key.name == root_ca::NAME => {
                self.follow_root_ca(key.clone(), users.clone(), stop.clone())
            }
            Source::ConfigMap => Watched::ConfigMap(self.inform(key, &users, stop.clone())),
            Source::Secret => Watched::Secret(self.inform(key, &users, stop.clone())),
        };
        Entry {
            watched: Arc::new(watched),
            stop,
            users,
        }
    }

    fn follow_root_ca(&self, key: ObjectKey, users: Arc<Mutex<BTreeSet<String>>>, stop: CancellationToken) -> Watched {
        let (this, reference, (latest, receiver)) = (self.clone(), self.root_ca.clone(), watch::channel(None));
        let replica = root_ca::Replica {
            wake: Box::new(self.waker(&users)),
            inform: Box::new(move |stop| this.inform(&key, &users, stop)),
            latest,
        };
        tokio::spawn(stop.run_until_cancelled_owned(async move { replica.follow(&reference).await }));
        Watched::RootCa(receiver)
    }

    fn waker(&self, users: &Arc<Mutex<BTreeSet<String>>>) -> impl Fn() + Send + Sync + use<> {
        let (wake, users) = (self.wake.clone(), users.clone());
        move || {
            let uids = users.lock().clone();
            uids.iter().for_each(|uid| wake(uid));
        }
    }

    fn inform<K: keelson_client::api::Object>(
        &self,
        key: &ObjectKey,
        users: &Arc<Mutex<BTreeSet<String>>>,
        stop: CancellationToken,
    ) -> InformerHandle<K> {
        let params = ListParams::fields(format!("metadata.name={}", key.name));
        let informer = Informer::new(Api::<K>::namespaced(self.client.clone(), &key.namespace), params);
        let wake = self.waker(users);
        informer.on_event(move |_| wake());
        informer.run(stop)
    }

    /// `None` when there is no such object. An object that was not announced by [`Objects::set`] is asked for.
    pub async fn get(&self, key: &ObjectKey) -> Result<Option<Object>> {
        let watched = self.entries.lock().get(key).map(|e| e.watched.clone());
        Ok(match (watched.as_deref(), key.source) {
            (Some(Watched::ConfigMap(h)), _) => stored(h, key).await?.map(Object::ConfigMap),
            (Some(Watched::Secret(h)), _) => stored(h, key).await?.map(Object::Secret),
            (Some(Watched::RootCa(latest)), _) => {
                let first = async { latest.clone().wait_for(Option::is_some).await.ok()?.clone() };
                let informer = tokio::time::timeout(SYNC_TIMEOUT, first).await.ok().flatten();
                stored(&informer.ok_or_else(|| not_synced(key))?, key)
                    .await?
                    .map(Object::ConfigMap)
            }
            _ if !key.is_valid() => None,
            (None, Source::ConfigMap) => self.fetch(key).await?.map(Object::ConfigMap),
            (None, Source::Secret) => self.fetch(key).await?.map(Object::Secret),
        })
    }

    /// As [`Objects::get`], but a missing object is an error unless the reference is `optional`.
    pub async fn require(&self, key: &ObjectKey, optional: Option<bool>) -> Result<Option<Object>> {
        let found = self.get(key).await?;
        if found.is_none() && optional != Some(true) {
            let kind = format!("{:?}", key.source).to_ascii_lowercase();
            return Err(Error::Config(format!("{kind} {:?} not found", key.name)));
        }
        Ok(found)
    }

    async fn fetch<K: keelson_client::api::Object>(&self, key: &ObjectKey) -> Result<Option<Arc<K>>> {
        let api = Api::<K>::namespaced(self.client.clone(), &key.namespace);
        Ok(api.get_opt(&key.name).await?.map(Arc::new))
    }
}

fn not_synced(
    ObjectKey {
        source,
        namespace,
        name,
    }: &ObjectKey,
) -> Error {
    let kind = format!("{source:?}").to_ascii_lowercase();
    Error::Config(format!(
        "failed to sync {kind} cache: timed out waiting for {namespace}/{name}"
    ))
}

async fn stored<K: keelson_client::api::Object>(h: &InformerHandle<K>, key: &ObjectKey) -> Result<Option<Arc<K>>> {
    let ObjectKey { namespace, name, .. } = key;
    if tokio::time::timeout(SYNC_TIMEOUT, h.wait_synced()).await.is_err() {
        return Err(not_synced(key));
    }
    let key = format!("{namespace}/{name}");
    match (h.store().get(&key), h.store().get_unreadable(&key)) {
        // It is not absent, so an optional reference must not go on without it.
        (None, Some(object)) => Err(Error::Config(format!("read {} {key}: {}", K::KIND, object.error))),
        (object, _) => Ok(object),
    }
}
