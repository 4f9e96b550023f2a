//! The ControllerRevisions of a DaemonSet. Exactly one holds the current template, and it has the highest number.
use super::Controller;
use crate::common::Error;
use crate::common::history::{REVISION_LABEL, Revision, Snapshot, next_number};
use crate::common::owned::Look;
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::{ObjectExt, Patch, PatchParams};
use keelson_pods::slim::SlimPod;
use serde_json::json;
use std::collections::HashSet;
use std::sync::Arc;

/// A DaemonSet's history once it is in order.
pub struct Revisions {
    /// The hash of the current revision.
    pub hash: String,
    /// The other revisions, oldest first.
    pub old: Vec<Revision>,
    /// For `status.collisionCount`.
    pub collisions: i32,
}

impl Revisions {
    /// The oldest revisions beyond `limit`, except those that a pod still has.
    pub fn expired(&self, limit: Option<i32>, pods: &[Arc<SlimPod>]) -> Vec<&Revision> {
        let limit = limit
            .and_then(|limit| usize::try_from(limit).ok())
            .unwrap_or(usize::MAX);
        let in_use: HashSet<&str> = pods.iter().filter_map(|pod| hash_label(&pod.metadata)).collect();
        let unused = self.old.iter().filter(|revision| !in_use.contains(hash_of(revision)));
        unused.take(self.old.len().saturating_sub(limit)).collect()
    }
}

fn hash_label(meta: &ObjectMeta) -> Option<&str> {
    meta.labels.as_ref()?.get(REVISION_LABEL).map(String::as_str)
}

/// The hash is read and never computed again: upstream's controller hashes the same template differently.
fn hash_of(revision: &Revision) -> &str {
    hash_label(&revision.metadata).unwrap_or(revision.name())
}

impl Controller {
    /// Finds or creates the revision of the current template.
    pub(super) async fn revisions(
        &self,
        look: &Look<DaemonSet>,
        spec: &DaemonSetSpec,
        pods: &[Arc<SlimPod>],
    ) -> Result<Revisions, Error> {
        let set = &*look.owner;
        let snapshot = Snapshot::of(&spec.template)?;
        let all = self.history.claim(look).await?;
        let (mut equal, old): (Vec<_>, Vec<_>) = all.into_iter().partition(|revision| snapshot.matches(revision));
        let number = next_number(&old);
        let mut collisions = set.status.as_ref().and_then(|s| s.collision_count).unwrap_or(0);
        let current = match equal.pop() {
            None => self.history.create(set, &snapshot, number, &mut collisions).await?,
            Some(earlier) if earlier.revision < number => self.history.renumber(&earlier, number).await?,
            Some(current) => current,
        };
        let hash = hash_of(&current).to_owned();
        for copy in &equal {
            self.merge(set, copy, &hash, pods).await?;
        }
        Ok(Revisions { hash, old, collisions })
    }

    /// Moves the pods of a duplicate revision to `hash`, and deletes it once the cache shows none left. Until then
    /// the reconcile must not go on: it would take those pods for outdated and restart them.
    async fn merge(&self, set: &DaemonSet, copy: &Revision, hash: &str, pods: &[Arc<SlimPod>]) -> Result<(), Error> {
        let is_stale = |pod: &&Arc<SlimPod>| hash_label(&pod.metadata).is_some_and(|h| h != hash && h == hash_of(copy));
        let stale: Vec<&Arc<SlimPod>> = pods.iter().filter(is_stale).collect();
        if stale.is_empty() {
            return self.history.delete(copy).await;
        }
        for pod in stale {
            let patch = Patch::Merge(json!({"metadata": {"uid": pod.metadata.uid, "labels": {REVISION_LABEL: hash}}}));
            self.frame
                .api::<SlimPod>(set)
                .patch(pod.name(), &PatchParams::default(), &patch)
                .await?;
        }
        Err(Error::Behind)
    }
}
