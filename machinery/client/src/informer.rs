//! Informers: a local copy of a list, kept current by a watch, with indexes.
//!
//! Invariants: a handler sees an object only after the store holds it (or no longer holds it, on delete);
//! handlers are called one event at a time, in the order of the watch; what disappears between two watches
//! is told as deleted; an object that cannot be read keeps its last readable version. The bound of the store is what the server holds.
mod compact;
mod entry;
pub(crate) mod erased;
mod indexer;
mod key_set;
mod meta;
mod metadata;
mod shared;
pub(crate) mod sink;
mod store;

use crate::api::Object;
use crate::reflector::Reflector;
use crate::{Api, Client, DynamicApi, DynamicObject, ListParams, json};
use erased::{AnyObject, Decode};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_machinery::codec::WITHOUT_MANAGED_FIELDS;
pub use meta::HasMeta;
pub(crate) use metadata::Slim;
pub use metadata::{Change, follow_metadata, stream_metadata};
use parking_lot::Mutex;
use shared::Shared;
use sink::Decoder;
use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::Arc;
pub(crate) use store::key_of_metadata;
pub use store::{Store, key_of, split_key};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The index that every store has: the namespace.
pub const NAMESPACE_INDEX: &str = "namespace";
/// The index that the factory's informers have: the uid of the controlling owner.
pub const OWNER_INDEX: &str = "owner";

/// What changed; the old object comes with updates and deletes.
#[derive(Clone, Debug)]
pub enum Event<K> {
    Added(Arc<K>),
    /// Old, new.
    Updated(Arc<K>, Arc<K>),
    Deleted(Arc<K>),
}

impl<K> Event<K> {
    /// The object as it is now, or was last.
    pub fn object(&self) -> &Arc<K> {
        match self {
            Event::Added(o) | Event::Updated(_, o) | Event::Deleted(o) => o,
        }
    }
}

/// One list-and-watch. Build it, add indexes and handlers, then [`Informer::run`].
pub struct Informer<K> {
    plan: Plan,
    kind: PhantomData<fn() -> K>,
}

/// An informer before its start, without its type.
struct Plan {
    reflector: Reflector,
    decode: Decode,
    decode_briefly: Decode,
    shared: Arc<Shared>,
    /// If it is compact, how many objects stay decoded.
    decoded: Option<usize>,
}

impl Plan {
    fn new(reflector: Reflector, decode: Decode, decode_briefly: Decode) -> Self {
        Plan {
            reflector: reflector.with_fields(WITHOUT_MANAGED_FIELDS),
            decode,
            decode_briefly,
            shared: Arc::new(Shared::new()),
            decoded: None,
        }
    }

    fn run(self, stop: CancellationToken) -> Arc<Shared> {
        let run = self.reflector.run(match self.decoded {
            Some(decoded) => Box::new(compact::CompactSink {
                shared: self.shared.clone(),
                recent: entry::Recent::new(self.decode, decoded),
                decode_briefly: self.decode_briefly,
                unlisted: Default::default(),
            }),
            None => Box::new(Decoder::new(self.decode, self.shared.clone())),
        });
        tokio::spawn(stop.run_until_cancelled_owned(run));
        self.shared
    }
}

impl<K: Object> Informer<K> {
    #[inline(never)]
    pub fn new(api: Api<K>, params: ListParams) -> Self {
        Informer {
            plan: Plan::new(
                api.endpoint().reflector(params),
                decode_to_keep::<K>,
                erased::decode::<K>,
            ),
            kind: PhantomData,
        }
    }
}

/// A decoded list has room for four items, and a container or a volume takes kilobytes. A clone has no spare room.
fn decode_to_keep<K: Object>(json: &[u8]) -> serde_json::Result<Box<dyn AnyObject>> {
    let mut object: K = json::from_slice(json)?;
    object.meta_mut().managed_fields = None;
    Ok(Box::new(object.clone()))
}

impl Informer<DynamicObject> {
    /// Of a kind known only at run time.
    pub fn dynamic(api: DynamicApi, params: ListParams) -> Self {
        let decode = erased::decode::<DynamicObject>;
        Informer {
            plan: Plan::new(api.endpoint().reflector(params), decode, decode),
            kind: PhantomData,
        }
    }
}

impl<K: HasMeta> Informer<K> {
    /// Names the fields that are read (see [`Reflector::with_fields`]). Such objects must not be written back.
    #[must_use]
    pub fn with_fields(mut self, fields: &'static str) -> Self {
        self.plan.reflector = self.plan.reflector.with_fields(fields);
        self
    }

    /// As [`Informer::with_fields`], for a watch that every node makes (see [`Reflector::batched`]).
    #[must_use]
    pub fn batched(mut self, fields: &'static str) -> Self {
        self.plan.reflector = self.plan.reflector.with_fields(fields).batched();
        self
    }

    /// See [`InformerFactory::compact`]. It takes no transform.
    pub(crate) fn compact(mut self, decoded: usize) -> Self {
        self.plan.decoded = Some(decoded);
        self
    }

    /// Adds an index: `f` gives the values under which an object is found.
    #[must_use]
    pub fn with_index(self, name: &'static str, f: impl Fn(&K) -> Vec<String> + Send + Sync + 'static) -> Self {
        self.store().add_index(name, f);
        self
    }
    /// Changes each object before it is stored: drop what is never read, and memory with it.
    #[must_use]
    pub fn with_transform(self, f: impl Fn(&mut K) + Send + Sync + 'static) -> Self {
        *self.plan.shared.transform.lock() = Some(Arc::new(move |object| {
            if let Some(object) = (object as &mut dyn Any).downcast_mut() {
                f(object);
            }
        }));
        self
    }
    /// Calls `f` for each change, in order, on the informer's task: it must not block (put a key on a queue),
    /// nor add handlers itself.
    pub fn on_event(&self, f: impl Fn(&Event<K>) + Send + Sync + 'static) {
        self.plan
            .shared
            .add_handler(erased::handler(f), shared::Since::Start, None);
    }
    /// Calls `f` with the key of an object that has become unreadable, or has ceased to be (see [`Store::unreadable`]).
    /// It replaces the `f` of an earlier call, and must not block.
    pub fn on_unreadable(&self, f: impl Fn(&str) + Send + Sync + 'static) {
        *self.plan.shared.on_unreadable.lock() = Some(Box::new(f));
    }
    pub fn store(&self) -> Store<K> {
        Store::new(self.plan.shared.store.clone())
    }
    /// Spawns the list-and-watch (WatchList first, list as fallback, backoff, relist on 410) until `stop`.
    pub fn run(self, stop: CancellationToken) -> InformerHandle<K> {
        InformerHandle {
            shared: self.plan.run(stop),
            scope: None,
            kind: PhantomData,
        }
    }
}

/// A running informer; cheap to clone.
pub struct InformerHandle<K> {
    shared: Arc<Shared>,
    kind: PhantomData<fn() -> K>,
    /// Ends the handlers that are added through this handle.
    scope: Option<CancellationToken>,
}
impl<K> Clone for InformerHandle<K> {
    fn clone(&self) -> Self {
        InformerHandle {
            shared: self.shared.clone(),
            scope: self.scope.clone(),
            kind: PhantomData,
        }
    }
}
impl<K: HasMeta> InformerHandle<K> {
    pub fn store(&self) -> Store<K> {
        Store::new(self.shared.store.clone())
    }
    /// A handle whose handlers are removed when `scope` is cancelled.
    pub(crate) fn scoped(&self, scope: &CancellationToken) -> Self {
        InformerHandle {
            shared: self.shared.clone(),
            scope: Some(scope.clone()),
            kind: PhantomData,
        }
    }

    pub fn has_synced(&self) -> bool {
        *self.shared.synced.borrow()
    }
    /// Returns when the first full list has been delivered to the store and the handlers. Where the
    /// informer may be stopped before, select on the token too.
    pub async fn wait_synced(&self) {
        wait(self.shared.synced.subscribe()).await;
    }
    /// A handler added late is first told of what the store holds, as Added.
    pub fn on_event(&self, f: impl Fn(&Event<K>) + Send + Sync + 'static) {
        self.shared
            .add_handler(erased::handler(f), shared::Since::Start, self.scope.as_ref());
    }
    /// Like [`Self::on_event`], without events for what the store holds already. In a large cluster those hold the informer
    /// up for seconds.
    pub fn on_later_event(&self, f: impl Fn(&Event<K>) + Send + Sync + 'static) {
        self.shared
            .add_handler(erased::handler(f), shared::Since::Now, self.scope.as_ref());
    }
    /// Like [`Self::on_later_event`], and also without events for the rest of the first list. It is for a controller that
    /// waits for that list and then reconciles everything anyway.
    pub fn on_event_once_synced(&self, f: impl Fn(&Event<K>) + Send + Sync + 'static) {
        let synced = self.shared.synced.subscribe();
        self.on_later_event(move |event| {
            if *synced.borrow() {
                f(event);
            }
        });
    }
}

async fn wait(mut synced: watch::Receiver<bool>) {
    // The sender lives in the informer; without it there is nothing to wait for.
    let _ = synced.wait_for(|s| *s).await;
}

/// Informers shared by kind: two controllers that watch Pods share one watch and one copy.
#[derive(Clone)]
pub struct InformerFactory {
    pub client: Client,
    pub stop: CancellationToken,
    /// In a scoped factory: what stops the shared informers, which outlive `stop`.
    root: Option<CancellationToken>,
    running: Arc<Mutex<Running>>,
}

#[derive(Default)]
struct Running {
    by_type: HashMap<TypeId, Arc<Shared>>,
    fields: HashMap<TypeId, &'static str>,
    compact: HashMap<TypeId, usize>,
    is_batched: bool,
}

impl InformerFactory {
    pub fn new(client: Client, stop: CancellationToken) -> Self {
        InformerFactory {
            client,
            stop,
            root: None,
            running: Arc::default(),
        }
    }
    /// A factory of the same informers for one of their users, with a `stop` of its own. Cancelling that removes the
    /// handlers that were added through this factory, and leaves the informers running.
    #[must_use]
    pub fn scoped(&self) -> Self {
        InformerFactory {
            stop: self.stop.child_token(),
            root: Some(self.root().clone()),
            ..self.clone()
        }
    }
    /// Names the fields that the type `K` has (see [`Reflector::with_fields`]). Call it before its informer starts.
    #[must_use]
    pub fn with_fields<K: Object>(self, fields: &'static str) -> Self {
        self.running.lock().fields.insert(TypeId::of::<K>(), fields);
        self
    }

    /// Keeps the objects of type `K` as compressed JSON, and only about so many recent ones `decoded` too. Reading another one
    /// takes tens of microseconds. The objects of a list reach the store and the handlers one by one, its deletions last.
    /// Call it before its informer starts.
    #[must_use]
    pub fn compact<K: Object>(self, decoded: usize) -> Self {
        self.running.lock().compact.insert(TypeId::of::<K>(), decoded);
        self
    }

    /// For a factory that runs on every node (see [`Reflector::batched`]). Call it before its informers start.
    #[must_use]
    pub fn batched(self) -> Self {
        self.running.lock().is_batched = true;
        self
    }

    fn root(&self) -> &CancellationToken {
        self.root.as_ref().unwrap_or(&self.stop)
    }
    /// The one informer of kind `K` in all namespaces; started at the first call. It indexes by
    /// `namespace` and by `owner` (uid of the controlling ownerReference). Further indexes come by
    /// [`Store::add_index`].
    #[inline(never)]
    pub fn informer<K: Object>(&self) -> InformerHandle<K> {
        let plan = |client| {
            Informer::new(Api::<K>::all(client), ListParams::default())
                .with_index(OWNER_INDEX, |o| controller_uid(o.meta()).into_iter().collect())
                .plan
        };
        InformerHandle {
            shared: self.start_once(TypeId::of::<K>(), plan),
            scope: self.root.as_ref().map(|_| self.stop.clone()),
            kind: PhantomData,
        }
    }

    fn start_once(&self, kind: TypeId, plan: fn(Client) -> Plan) -> Arc<Shared> {
        let mut running = self.running.lock();
        if let Some(shared) = running.by_type.get(&kind) {
            return shared.clone();
        }
        let mut plan = plan(self.client.clone());
        if running.is_batched {
            plan.reflector = plan.reflector.batched();
        }
        if let Some(fields) = running.fields.get(&kind) {
            plan.reflector = plan.reflector.with_fields(fields);
        }
        plan.decoded = running.compact.get(&kind).copied();
        let shared = plan.run(self.root().clone());
        running.by_type.insert(kind, shared.clone());
        shared
    }

    /// Returns when every informer handed out so far has synced, or the factory is stopped.
    pub async fn wait_synced(&self) {
        let all = Vec::from_iter(self.running.lock().by_type.values().cloned());
        for shared in all {
            self.stop.run_until_cancelled(wait(shared.synced.subscribe())).await;
        }
    }
}

fn controller_uid(metadata: &ObjectMeta) -> Option<String> {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    owners
        .iter()
        .find(|r| r.controller == Some(true))
        .map(|r| r.uid.clone())
}

#[cfg(test)]
mod tests;
