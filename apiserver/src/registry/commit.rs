//! The one way in which an object gets into the store or out of it. So the history and traces see every write.

use super::{Current, Registry, WriteRequest};
use crate::flow_control::heavy;
use bytes::Bytes;
use keelson_insight::history::{Journal, Write};
use keelson_storage::{Error, Guarded, Revision};
use keelson_trace::{Context, Span};

/// What a write replaces. The default is no object.
#[derive(Default)]
pub(crate) struct Base {
    pub revision: Revision,
    pub bytes: Bytes,
}

impl Current {
    pub(super) fn base(&self) -> Base {
        Base {
            revision: self.revision,
            bytes: self.bytes.clone(),
        }
    }
}

impl Registry {
    /// Replaces `base` with `new`, or deletes it, unless another write has come between.
    pub(super) async fn commit(&self, ask: &WriteRequest, base: Base, new: Option<Bytes>) -> Result<Guarded, Error> {
        match self.test_group.get() {
            Some(group) => Box::pin(group.commit(self, ask, base, new)).await,
            None => self.store(ask, base, new).await,
        }
    }

    /// Does the work of [`Registry::commit`]. Only a test cluster has steps around it.
    pub(crate) async fn store(&self, ask: &WriteRequest, base: Base, new: Option<Bytes>) -> Result<Guarded, Error> {
        let key = ask.key();
        let expected = base.revision;
        let has_waited = heavy::wait_to_store(new.as_ref().map_or(0, Bytes::len)).await;
        // A write that fails its guard takes as much of the datastore's log as one that succeeds.
        if has_waited
            && expected != 0
            && let Ok((current, revision)) = self.storage.get(&key).await
            && current.as_ref().is_none_or(|current| current.mod_revision != expected)
        {
            return Ok(Guarded::Conflict { current, revision });
        }
        if let Some(context) = Context::current().filter(|_| new.is_some()) {
            Box::pin(crate::trace::causes::announce(&*self.storage, ask, context)).await;
        }
        let pending = self
            .journal
            .get()
            .filter(|_| Journal::covers(&ask.resource))
            .map(|journal| {
                journal.begin(Write {
                    kind: ask.resource.clone(),
                    namespace: ask.namespace.clone(),
                    name: ask.name.clone(),
                    subresource: ask.subresource.clone(),
                    user: ask.user.name.clone(),
                    tenant: heavy::charged_tenant(&ask.user).into(),
                    is_of_component: ask.user.is_component(),
                    manager: ask.manager.clone(),
                    before: base.bytes,
                    before_revision: expected,
                    after: new.clone().unwrap_or_default(),
                    is_encrypted: self.storage.encrypts(&key),
                })
            });
        let (name, write) = match new {
            Some(bytes) => (
                if expected == 0 {
                    "Create etcd3"
                } else {
                    "GuaranteedUpdate etcd3"
                },
                self.storage.put(&key, bytes, expected, self.ttl_seconds(&ask.resource)),
            ),
            None => ("Delete etcd3", self.storage.delete(&key, expected)),
        };
        let outcome = Span::child(name)
            .with("key", key.escape_ascii())
            .with("resource", &ask.resource.plural)
            .around(write)
            .await;
        let revision = match &outcome {
            Ok(Guarded::Done(revision)) => {
                self.own_writes.note(&key, *revision);
                self.note_for_admission(ask, *revision);
                Some(*revision)
            }
            Err(Error::Interrupted(_)) => return outcome,
            _ => None,
        };
        if let Some(pending) = pending {
            pending.finish(revision);
        }
        outcome
    }
}
