//! The API group `test.keelson.io`, with which a test saves and resets its cluster and makes requests fail.
//!
//! Only [`Server::start_for_tests`](crate::Server::start_for_tests) creates a [`TestGroup`]. No option leads there, and
//! neither a CustomResourceDefinition nor an APIService can claim the group.
//!
//! Invariant: a Save or a Fault has taken effect when its write returns.

pub(crate) mod faults;
mod kinds;
mod reset;
mod saves;

use crate::crd::Definitions;
use crate::registry::{Base, Registry, WriteRequest};
use bytes::Bytes;
use faults::Faults;
use keelson_api_common::RequestInfo;
use keelson_kinds::Kind;
use keelson_kinds::stored::keys;
use keelson_machinery::meta;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::text;
use keelson_storage::{Error, Guarded};
use kinds::{FAULTS, RESETS, SAVES};
use parking_lot::Mutex;
use saves::SavedState;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{RwLock, RwLockReadGuard, watch};
use tokio_util::sync::CancellationToken;

pub const GROUP: &str = "test.keelson.io";
pub const VERSION: &str = "v1";

/// The number of Saves that a cluster can have, and that of Faults.
const OBJECTS_MAX: usize = 256;

/// What the owner of a test cluster shares with its API server.
#[derive(Clone, Default)]
pub struct TestControls {
    /// The server accepts connections once this is cancelled, so that no client sees a cluster that is not ready.
    pub ready: CancellationToken,
    /// The components run until this token is cancelled, and start again with the next one. A reset replaces it,
    /// because what a controller remembers, such as the UIDs of deleted owners, no longer holds afterwards.
    pub components: watch::Sender<CancellationToken>,
}

/// The state behind the group.
pub(crate) struct TestGroup {
    controls: TestControls,
    definitions: Arc<Definitions>,
    /// Every write shares this lock, and a reset holds it alone.
    writes: RwLock<()>,
    /// Callers of [`exclude_resets`] share this lock, and a reset takes it alone, before `writes`.
    rounds: RwLock<()>,
    saves: Mutex<BTreeMap<String, Arc<SavedState>>>,
    pub faults: Faults,
    /// Whether the admission plugin NamespaceLifecycle runs.
    checks_namespaces: bool,
}

impl TestGroup {
    /// Makes a server serve the group.
    pub async fn start(
        api: &crate::endpoints::Api,
        options: &crate::Options,
        controls: TestControls,
    ) -> Result<(), ApiError> {
        let registry = &api.registry;
        // The content of a Save has ended with the server that wrote it.
        let prefix = format!("{}{GROUP}/", keys::ROOT).into_bytes();
        for record in registry
            .storage
            .list(&prefix, &keys::prefix_end(&prefix), 0, 0)
            .await?
            .items
        {
            registry.storage.delete(&record.key, record.mod_revision).await?;
        }
        let kinds = kinds::all()?;
        let fault_kind = kinds.iter().find(|kind| kind.plural == FAULTS).cloned();
        let group = TestGroup {
            controls,
            definitions: api.definitions.clone(),
            writes: RwLock::default(),
            rounds: RwLock::default(),
            saves: Mutex::default(),
            faults: Faults::new(fault_kind.ok_or_else(|| ApiError::internal("there is no kind Fault"))?),
            checks_namespaces: !options
                .access
                .disabled_plugins
                .iter()
                .any(|name| name == "NamespaceLifecycle"),
        };
        registry.test_group.get_or_init(|| Arc::new(group));
        registry.serve(|sources| sources.test_kinds = kinds);
        Ok(())
    }

    /// Stores a write of any kind, as [`Registry::store`] does, but never during a reset.
    pub async fn commit(
        &self,
        registry: &Registry,
        request: &WriteRequest,
        base: Base,
        new: Option<Bytes>,
    ) -> Result<Guarded, Error> {
        let is_resetting = self.writes.try_read().is_err();
        let _shared = self.writes.read().await;
        let is_creation = base.revision == 0;
        if (is_resetting && request.internal) || (is_creation && self.has_lost_its_place(registry, request).await) {
            return Err(Error::Unavailable(
                "a reset or a deletion has overtaken this request".into(),
            ));
        }
        let is_save = request.resource.is(GROUP, SAVES);
        let mut state = None;
        if is_save && is_creation {
            state = Some(
                self.read_state(registry)
                    .await
                    .map_err(|error| Error::Other(error.message))?,
            );
        }
        let is_deletion = new.is_none();
        let outcome = self.store(registry, request, base, new).await?;
        if is_save && matches!(outcome, Guarded::Done(_)) {
            if let Some(state) = state {
                self.saves.lock().insert(request.name.clone(), Arc::new(state));
            } else if is_deletion {
                self.saves.lock().remove(&request.name);
            }
        }
        Ok(outcome)
    }

    /// Returns whether the namespace or the definition of a new object has gone since its admission. Nothing would
    /// ever delete such an object, because a test cluster empties a namespace without a grace period.
    async fn has_lost_its_place(&self, registry: &Registry, request: &WriteRequest) -> bool {
        let kind = &request.resource;
        if kind.custom().is_some()
            && registry
                .catalogue()
                .find(&kind.group, &kind.version, &kind.plural)
                .is_none()
        {
            return true;
        }
        let is_checked = self.checks_namespaces && kind.namespaced && !request.internal;
        let Some(namespaces) = keelson_kinds::find("", "v1", "namespaces").filter(|_| is_checked) else {
            return false;
        };
        if let Some(namespace) = registry.known(namespaces, "", &request.namespace) {
            return namespace.meta.deletion_timestamp;
        }
        let stored = registry
            .current(&Registry::internal(namespaces, "", &request.namespace))
            .await;
        stored.is_ok_and(|stored| stored.is_none_or(|stored| meta::deletion_timestamp(&stored.value).is_some()))
    }

    async fn store(
        &self,
        registry: &Registry,
        request: &WriteRequest,
        base: Base,
        new: Option<Bytes>,
    ) -> Result<Guarded, Error> {
        if request.resource.is(GROUP, FAULTS) {
            return self.faults.store(registry, request, base, new).await;
        }
        registry.store(request, base, new).await
    }

    fn saved_state(&self, name: &str) -> Result<Arc<SavedState>, ApiError> {
        let state = self.saves.lock().get(name).cloned();
        state.ok_or_else(|| ApiError::not_found(GROUP, SAVES, name))
    }
}

/// Keeps resets out of one round of a controller inside the API server, from its first read to its last write.
///
/// Otherwise the round could see the state before a reset, or half of one, and act on that afterwards.
pub(crate) async fn exclude_resets(registry: &Registry) -> Option<RwLockReadGuard<'_, ()>> {
    Some(registry.test_group.get()?.rounds.read().await)
}

/// Returns whether creating an object of this kind resets the cluster.
pub(crate) fn is_reset(kind: &Kind) -> bool {
    kind.is(GROUP, RESETS)
}

/// Returns whether a request downloads the content of a Save.
pub(crate) fn is_download(info: &RequestInfo) -> bool {
    info.group == GROUP && info.resource == SAVES && info.subresource == "content" && info.verb == "get"
}

/// Checks what no schema can, in an object that is created or updated. Every server calls it.
pub(crate) fn validate(
    registry: &Registry,
    request: &WriteRequest,
    object: &Value,
    old: Option<&Value>,
) -> Result<(), ApiError> {
    let kind = &request.resource;
    let invalid = |error| ApiError::invalid(&kind.group, &kind.kind, &request.name, &[error]);
    let claims_a_group = matches!(&*kind.group, "apiextensions.k8s.io" | "apiregistration.k8s.io");
    if claims_a_group && old.is_none() && object["spec"]["group"] == GROUP && !request.internal {
        return Err(invalid(FieldError::forbidden(
            "spec.group",
            "is reserved for test clusters",
        )));
    }
    let Some(group) = registry.test_group.get().filter(|_| kind.group == GROUP) else {
        return Ok(());
    };
    if is_reset(kind) {
        return group.saved_state(text(&object["spec"]["save"])).map(drop);
    }
    let is_fault = kind.is(GROUP, FAULTS);
    if is_fault && old.is_none_or(|old| old["spec"] != object["spec"]) {
        faults::validate(&object["spec"], &registry.catalogue()).map_err(invalid)?;
    }
    let count = if is_fault {
        group.faults.count()
    } else {
        group.saves.lock().len()
    };
    if old.is_none() && count >= OBJECTS_MAX {
        let reason = format!("a test cluster has at most {OBJECTS_MAX}; delete some");
        return Err(ApiError::forbidden(GROUP, &kind.plural, &request.name, &reason));
    }
    Ok(())
}
