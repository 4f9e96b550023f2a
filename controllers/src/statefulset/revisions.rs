//! The revisions of a set: the one that it rolls from, the one that it rolls to, and those that it no longer needs.
use super::identity::revision_of;
use super::{Controller, spec};
use crate::common::Error;
use crate::common::history::{Revision, Snapshot, next_number};
use crate::common::owned::Look;
use k8s_openapi::api::apps::v1::StatefulSet;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use std::collections::HashSet;
use std::sync::Arc;

/// The label in which a revision of a StatefulSet carries its hash.
pub const HASH_LABEL: &str = "controller.kubernetes.io/hash";
const HISTORY_LIMIT_DEFAULT: i32 = 10;

/// The history of one set.
pub struct Revisions {
    /// What all pods had before the rolling update began.
    pub current: Revision,
    /// The set's template.
    pub update: Revision,
    /// For `status.collisionCount`.
    pub collisions: i32,
    /// Oldest first.
    all: Vec<Revision>,
}

impl Revisions {
    /// The oldest revisions beyond the history limit. Those in use neither expire nor count.
    pub fn expired(&self, set: &StatefulSet, pods: &[Arc<SlimPod>]) -> Vec<&Revision> {
        // A negative limit keeps all.
        let limit =
            usize::try_from(spec(set).revision_history_limit.unwrap_or(HISTORY_LIMIT_DEFAULT)).unwrap_or(usize::MAX);
        let mut used = HashSet::from([self.current.name(), self.update.name()]);
        used.extend(pods.iter().map(|pod| revision_of(pod)));
        let mut unused: Vec<_> = self.all.iter().filter(|r| !used.contains(r.name())).collect();
        unused.truncate(unused.len().saturating_sub(limit));
        unused
    }
}

impl Controller {
    /// Makes the set's template its newest revision. A template that the set had before gets its old name back.
    pub(super) async fn revisions(&self, look: &Look<StatefulSet>) -> Result<Revisions, Error> {
        let (set, status) = (&*look.owner, look.owner.status.as_ref());
        let mut all = self.history.claim(look).await?;
        let current = status.and_then(|s| s.current_revision.as_deref());
        let last_update = status.and_then(|s| s.update_revision.as_deref());
        // The cache may lack the revisions of the last reconcile. Without the current one, pods below the partition
        // would be created from the new template.
        for name in current.into_iter().chain(last_update) {
            if all.iter().all(|r| r.name() != name) {
                let fresh = self.frame.api(set).get_opt(name).await?;
                all.extend(fresh.map(Arc::new));
                all.sort_by_key(|r| r.revision);
            }
        }
        let snapshot = Snapshot::of(&spec(set).template)?;
        let mut collisions = status.and_then(|s| s.collision_count).unwrap_or(0);
        let update = match (all.iter().rfind(|r| snapshot.matches(r)), all.last()) {
            (Some(equal), Some(newest)) if Arc::ptr_eq(equal, newest) => newest.clone(),
            (Some(equal), _) => self.history.renumber(equal, next_number(&all)).await?,
            (None, Some(newest)) if snapshot.matches_defaulted(newest) => newest.clone(),
            (None, _) => {
                self.history
                    .create(set, &snapshot, next_number(&all), &mut collisions)
                    .await?
            }
        };
        Ok(Revisions {
            current: all
                .iter()
                .find(|r| Some(r.name()) == current)
                .unwrap_or(&update)
                .clone(),
            update,
            collisions,
            all,
        })
    }
}
