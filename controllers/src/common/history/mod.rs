//! The history of an owner's pod templates, kept in ControllerRevisions. StatefulSets and DaemonSets have one.
mod snapshot;

pub use snapshot::{Snapshot, template_of};

use super::Error;
use super::owned::{Look, Owned, Owner};
use super::owner::{Claimant, candidates, claim_all, controller_of, index_orphans};
use crate::common::keyed::unless_gone;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::api::Object;
use keelson_client::events::controller_ref;
use keelson_client::{Api, Client, DeleteParams, Event, ObjectExt, Patch, PatchParams, Store};
use keelson_machinery::go_text;
use serde_json::json;
use std::sync::Arc;

/// The label by which a pod names its revision.
pub const REVISION_LABEL: &str = "controller-revision-hash";
/// How much of the owner's name goes into the name of a revision.
const NAME_PREFIX_BYTES_MAX: usize = 223;

/// A revision as the cache shares it.
pub type Revision = Arc<ControllerRevision>;

/// Reads and writes the revisions of one kind of owner.
pub struct History {
    client: Client,
    revisions: Store<ControllerRevision>,
    hash_label: &'static str,
}

impl History {
    /// Follows revisions for the owners of `frame`, and returns when the cache is filled. New revisions carry their
    /// hash in the label `hash_label`.
    pub async fn start<O: Owner>(frame: &Arc<Owned<O>>, hash_label: &'static str) -> Self {
        let informer = frame.ctx.factory.informer::<ControllerRevision>();
        index_orphans(&informer.store());
        let handler = frame.clone();
        informer.on_event(move |event| match event {
            // As upstream: a client may add a copy of a revision and delete the original before the two are merged.
            Event::Added(new) if controller_of(&new.metadata).is_some() => {}
            Event::Added(revision) | Event::Deleted(revision) => handler.enqueue_owners_of(&revision.metadata),
            Event::Updated(old, new) => {
                handler.enqueue_owners_of(&old.metadata);
                handler.enqueue_owners_of(&new.metadata);
            }
        });
        informer.wait_synced().await;
        History {
            client: frame.ctx.client.clone(),
            revisions: informer.store(),
            hash_label,
        }
    }

    fn api(&self, beside: &ObjectMeta) -> Api<ControllerRevision> {
        Api::namespaced(self.client.clone(), beside.namespace.as_deref().unwrap_or_default())
    }

    /// Adopts and releases revisions, and returns those that the owner then has, oldest first.
    pub async fn claim<O: Owner>(&self, look: &Look<O>) -> Result<Vec<Revision>, Error> {
        let found = candidates(&self.revisions, look.owner.metadata(), &look.selector);
        let mut revisions = claim_all(&Claimant::new(&self.client, &*look.owner, &look.selector), found).await?;
        revisions.sort_by(|a, b| age(a).cmp(&age(b)));
        Ok(revisions)
    }

    /// Records `snapshot` as revision `number`, or returns the equal revision that has its name already. Each other
    /// revision that is in the way raises `collisions`, which the caller keeps in `status.collisionCount`.
    pub async fn create<O: Object>(
        &self,
        owner: &O,
        snapshot: &Snapshot,
        number: i64,
        collisions: &mut i32,
    ) -> Result<Revision, Error> {
        let meta = owner.metadata();
        let api = self.api(meta);
        let prefix = meta.name.as_deref().unwrap_or_default();
        let prefix = prefix.get(..NAME_PREFIX_BYTES_MAX).unwrap_or(prefix);
        loop {
            let hash = snapshot.hash(*collisions);
            let name = format!("{prefix}-{hash}");
            let mut labels = snapshot.labels.clone();
            labels.insert(self.hash_label.to_owned(), hash);
            // The server stores `data` as it is sent, so the body needs Go's escapes.
            let body = go_text::json(&json!({
                "apiVersion": "apps/v1",
                "kind": "ControllerRevision",
                "metadata": {
                    "name": name,
                    "labels": labels,
                    "annotations": meta.annotations,
                    "ownerReferences": [controller_ref(owner)],
                },
                "data": snapshot.data,
                "revision": number,
            }));
            let existing = match self
                .client
                .json(http::Method::POST, &api.path(None, None), Some(body.into()))
                .await
            {
                Err(e) if e.is_already_exists() => api.get_opt(&name).await?.ok_or(Error::Behind)?,
                created => return Ok(Arc::new(created?)),
            };
            if snapshot.matches(&existing) {
                return Ok(Arc::new(existing));
            }
            let exhausted = || {
                Error::Other(format!(
                    "the name {name} is taken, and collisionCount is at its maximum"
                ))
            };
            *collisions = collisions.checked_add(1).ok_or_else(exhausted)?;
        }
    }

    /// Gives `revision` another number, as a rollback does. A patch leaves the bytes of `data` alone.
    pub async fn renumber(&self, revision: &ControllerRevision, number: i64) -> Result<Revision, Error> {
        let meta = &revision.metadata;
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": meta.resource_version}, "revision": number}));
        match self
            .api(meta)
            .patch(revision.name(), &PatchParams::default(), &patch)
            .await
        {
            Err(e) if e.is_not_found() => Err(Error::Behind),
            patched => Ok(Arc::new(patched?)),
        }
    }

    /// Deletes `revision`, unless it is gone already.
    pub async fn delete(&self, revision: &ControllerRevision) -> Result<(), Error> {
        let params = DeleteParams {
            precondition_uid: revision.metadata.uid.clone(),
            ..DeleteParams::default()
        };
        unless_gone(self.api(&revision.metadata).delete(revision.name(), &params).await)
    }
}

/// The number that follows all of `revisions`.
pub fn next_number(revisions: &[Revision]) -> i64 {
    revisions
        .iter()
        .map(|r| r.revision)
        .max()
        .unwrap_or(0)
        .saturating_add(1)
}

fn age(revision: &ControllerRevision) -> impl Ord {
    (
        revision.revision,
        &revision.metadata.creation_timestamp,
        revision.name(),
    )
}
