//! The generic registry: create, get, list, watch, update, patch, delete and deletecollection of every kind.
//!
//! Invariants: a write is one guarded transaction on one key; what was read, admitted and validated is what is
//! written, or the write is tried again from a new read; an object that is stored was valid in its kind.

mod admit;
mod caches;
mod commit;
mod create;
mod damaged;
mod decoded;
pub mod delete;
mod eviction;
mod internal;
mod managed_fields;
mod partial_read;
mod patch;
mod pods;
mod recent;
pub(crate) mod renewal;
mod scale;
mod series;
pub(crate) mod size;
mod status;
mod update;

use caches::CustomCaches;
pub(crate) use commit::Base;
use keelson_api_common::Warnings;
use keelson_kinds::stored;
pub use keelson_kinds::stored::Written;
use keelson_upstream::Features;
pub use managed_fields::SERVER;
pub use patch::{Patch, PatchType};
pub use update::Updated;

use crate::allocation::{Allocators, Reservation};
use crate::cacher::Cacher;
use crate::catalogue::{Catalogue, Sources};
use arc_swap::ArcSwap;
use keelson_api_common::UserInfo;
use keelson_api_common::opaque::Opaque;
use keelson_kinds::stored::keys;
use keelson_kinds::{Kind, Name};
use keelson_machinery::status::ApiError;
use keelson_storage::{Guarded, Revision, Storage};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// How often a write that lost a race is tried again before the client is told.
const RACE_RETRIES_MAX: usize = 16;

/// What a write is about and who asks for it.
#[derive(Clone, Debug)]
pub struct WriteRequest {
    pub resource: Arc<Kind>,
    pub namespace: String,
    pub name: String,
    pub subresource: String,
    pub user: UserInfo,
    pub dry_run: bool,
    /// Runs without admission: the server's own writes.
    pub internal: bool,
    /// Who the fields belong to that this write sets.
    pub manager: String,
    /// What the client is warned of, whatever becomes of the write.
    pub warnings: Warnings,
    /// What only webhooks and policies are told.
    pub options: keelson_admission::Options,
}

impl WriteRequest {
    pub(crate) fn not_found(&self) -> ApiError {
        ApiError::not_found(&self.resource.group, &self.resource.plural, &self.name)
    }
    fn conflict(&self, why: &str) -> ApiError {
        ApiError::conflict(&self.resource.group, &self.resource.plural, &self.name, why)
    }
    fn context(&self, features: Features) -> keelson_kinds::Context<'_> {
        keelson_kinds::Context {
            resource: &self.resource,
            features,
            subresource: &self.subresource,
            dry_run: self.dry_run,
            warnings: self.warnings.clone(),
        }
    }
    fn key(&self) -> Vec<u8> {
        keys::object(&self.resource, &self.namespace, &self.name).into_bytes()
    }
}

/// Upstream's words for a lost race.
pub const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

/// An object as it is stored now.
#[derive(Clone, Debug)]
pub struct Current {
    pub value: Value,
    pub revision: Revision,
    /// As stored.
    pub bytes: bytes::Bytes,
    /// Whether an update has to write even the same bytes, to encrypt them with the current key.
    pub is_stale: bool,
    /// It is from the watch cache, and may be outdated.
    pub is_cached: bool,
    /// `value` lacks parts of the spec, so a write takes the spec from `bytes`.
    pub has_partial_spec: bool,
}

pub struct Registry {
    pub features: Features,
    pub storage: Arc<dyn Storage>,
    catalogue: ArcSwap<Catalogue>,
    sources: Mutex<Sources>,
    /// Tells the task that looks after APIServices that something else is served.
    pub(crate) served: Notify,
    /// By storage prefix: versions of a kind share one.
    cachers: Opaque<HashMap<Name, Arc<Cacher>>>,
    custom: Opaque<CustomCaches>,
    own_writes: recent::OwnWrites,
    decoded: decoded::DecodedObjects,
    projections: partial_read::ParsedProjections,
    pub(crate) allocators: Allocators,
    /// For tasks that outlive a request.
    pub(crate) this: Weak<Registry>,
    /// Cancelled when the server begins to stop. Requests in flight still run to their end.
    pub(crate) draining: CancellationToken,
    /// Ends the watches of clients; a child of `draining`.
    watching: Mutex<CancellationToken>,
    /// The server's metrics.
    pub(crate) metrics: keelson_metrics::Registry,
    admission: OnceLock<keelson_admission::Chain>,
    pub(crate) journal: OnceLock<Arc<keelson_insight::history::Journal>>,
    /// Only the server of a test cluster has it.
    pub(crate) test_group: OnceLock<Arc<crate::test_group::TestGroup>>,
    event_ttl: Duration,
    stop: CancellationToken,
}

impl Registry {
    pub(crate) fn new(
        features: Features,
        storage: Arc<dyn Storage>,
        allocators: Allocators,
        event_ttl: Duration,
        metrics: keelson_metrics::Registry,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let retention = Arc::default();
        let mut cachers = HashMap::new();
        for kind in keelson_kinds::built_in()
            .iter()
            .filter(|k| k.is_stored() && k.is_stored_version())
        {
            cachers.insert(
                kind.storage_prefix.clone(),
                Cacher::new(storage.clone(), kind.clone(), &retention, stop.clone()),
            );
        }
        let draining = stop.child_token();
        let sources = Sources {
            features,
            ..Sources::default()
        };
        Arc::new_cyclic(|this| Registry {
            features,
            this: this.clone(),
            watching: Mutex::new(draining.child_token()),
            draining,
            storage,
            catalogue: ArcSwap::from_pointee(sources.catalogue()),
            sources: Mutex::new(sources),
            served: Notify::new(),
            cachers: Opaque::new(cachers),
            custom: Opaque::new(CustomCaches::new(retention)),
            own_writes: Default::default(),
            decoded: Default::default(),
            projections: Default::default(),
            allocators,
            metrics,
            admission: OnceLock::new(),
            journal: OnceLock::new(),
            test_group: OnceLock::new(),
            event_ttl,
            stop,
        })
    }

    /// A token that is cancelled when a client's watch that begins now has to end.
    pub(crate) fn watch_token(&self) -> CancellationToken {
        self.watching.lock().child_token()
    }

    /// Ends the open watches of all clients, which then reconnect.
    pub(crate) fn end_watches(&self) {
        std::mem::replace(&mut *self.watching.lock(), self.draining.child_token()).cancel();
    }

    /// Admission looks at objects through the registry, so it comes after it.
    pub fn set_admission(&self, chain: keelson_admission::Chain) {
        let _ = self.admission.set(chain);
    }

    /// What is served now. A request asks once.
    pub fn catalogue(&self) -> Arc<Catalogue> {
        self.catalogue.load_full()
    }

    /// Serves from now on what the changed sources give. Watches of kinds that are no longer in it end: their clients
    /// start again.
    pub(crate) fn serve(&self, change: impl FnOnce(&mut Sources)) {
        // Held to the end, so that an older catalogue cannot replace a newer one.
        let mut sources = self.sources.lock();
        change(&mut sources);
        let catalogue = sources.catalogue();
        self.custom.keep(&catalogue);
        self.catalogue.store(Arc::new(catalogue));
        self.forget_stale_series();
        self.served.notify_one();
    }

    /// The group versions that definitions make, whoever serves them.
    pub(crate) fn custom_versions(&self) -> BTreeSet<(Name, Name)> {
        let sources = self.sources.lock();
        let all = sources.custom.iter().map(|k| (k.group.clone(), k.version.clone()));
        all.collect()
    }

    pub fn cacher(&self, kind: &Arc<Kind>) -> Result<Arc<Cacher>, ApiError> {
        if kind.custom().is_some() {
            return Ok(self.custom.get(kind, &self.storage, &self.stop));
        }
        let found = self.cachers.get(&kind.storage_prefix);
        found
            .cloned()
            .ok_or_else(|| ApiError::method_not_allowed(&kind.group, &kind.plural, "list"))
    }

    /// The object as it is stored now; a linearizable read.
    pub(crate) async fn current(&self, ask: &WriteRequest) -> Result<Option<Current>, ApiError> {
        self.current_or(ask, None).await
    }

    /// GET of one object.
    pub async fn get(&self, ask: &WriteRequest) -> Result<Value, ApiError> {
        if ask.subresource == "scale" {
            return self.get_scale(ask).await;
        }
        self.current(ask).await?.map(|c| c.value).ok_or_else(|| ask.not_found())
    }

    /// Seconds after which the store forgets an object of this kind; 0: never.
    fn ttl_seconds(&self, kind: &Kind) -> u64 {
        if kind.strategy().expires() {
            self.event_ttl.as_secs()
        } else {
            0
        }
    }
}

/// What a failed store is to who reads or writes one object.
pub fn storage_error(e: keelson_storage::Error) -> ApiError {
    match e {
        keelson_storage::Error::Future => ApiError::timeout("Too large resource version", 1),
        other => other.into(),
    }
}

/// Writes bytes under the guard; `None` when the race was lost.
async fn put_bytes(
    registry: &Registry,
    ask: &WriteRequest,
    bytes: Vec<u8>,
    base: Base,
    reservation: &mut Reservation,
) -> Result<Option<Written>, ApiError> {
    let bytes = bytes::Bytes::from(bytes);
    reservation.sending();
    let written = registry.commit(ask, base, Some(bytes.clone())).await;
    match &written {
        Ok(Guarded::Done(revision)) => reservation.stored(*revision),
        Ok(Guarded::Conflict { .. })
        | Err(keelson_storage::Error::TooLarge | keelson_storage::Error::Unavailable(_)) => reservation.refused(),
        Err(_) => {}
    }
    match written.map_err(storage_error)? {
        Guarded::Done(revision) => Written::read(&ask.resource, bytes, revision).await.map(Some),
        Guarded::Conflict { .. } => Ok(None),
    }
}

/// Writes a tree under the guard, and gives it as readers get it: see [`put_bytes`].
async fn put(registry: &Registry, ask: &WriteRequest, value: &Value, base: Base) -> Result<Option<Value>, ApiError> {
    let bytes = stored::encode(&ask.resource, value.clone()).await?;
    let written = put_bytes(registry, ask, bytes, base, &mut Reservation::default()).await?;
    written.map(|w| w.into_tree(&ask.resource)).transpose()
}
