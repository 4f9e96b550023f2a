//! ReplicaSets: as many pods as asked for. ReplicationControllers run the same code, through [`Replicated`].
mod status;

use crate::common::owned::{Look, Owned, Owner, Reconcile};
use crate::common::owner::controller_of;
use crate::common::pod_control::pod_from_template;
use crate::common::pods::{is_active, is_terminating, next_available};
use crate::common::ranking::pods_to_delete;
use crate::common::{Context, Outcome};
use k8s_openapi::api::apps::v1::{ReplicaSet, ReplicaSetStatus};
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_client::informer::OWNER_INDEX;
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use serde::Serialize;
use std::borrow::Cow;
use std::sync::Arc;

/// Pods created or deleted in one reconcile (upstream `BurstReplicas`).
const BURST_PODS_MAX: usize = 500;

/// A kind that behaves as a ReplicaSet.
pub trait Replicated: Owner<Child = SlimPod> {
    /// The kind's own status.
    type Status: Serialize + Send;
    /// Its metadata, spec and conditions as those of a ReplicaSet.
    fn as_replica_set(&self) -> Cow<'_, ReplicaSet>;
    /// Converts a ReplicaSet's status to its own.
    fn status_from(status: ReplicaSetStatus) -> Self::Status;
    /// Where it keeps its status.
    fn status_mut(&mut self) -> &mut Option<Self::Status>;
}

impl Owner for ReplicaSet {
    type Child = SlimPod;

    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }

    fn selector(&self) -> Option<Selector> {
        Selector::from_structured(&self.spec.as_ref()?.selector).ok()
    }
}

impl Replicated for ReplicaSet {
    type Status = ReplicaSetStatus;

    fn as_replica_set(&self) -> Cow<'_, ReplicaSet> {
        Cow::Borrowed(self)
    }
    fn status_from(status: ReplicaSetStatus) -> ReplicaSetStatus {
        status
    }
    fn status_mut(&mut self) -> &mut Option<ReplicaSetStatus> {
        &mut self.status
    }
}

struct Controller<R: Replicated> {
    frame: Arc<Owned<R>>,
}

pub async fn run(ctx: Context) {
    replicate::<ReplicaSet>(ctx, "replicaset").await;
}

/// Runs the controller of kind `R`, with a workqueue named `queue`.
pub async fn replicate<R: Replicated>(ctx: Context, queue: &'static str) {
    let frame = Owned::<R>::start(ctx, queue).await;
    frame.clone().run(Arc::new(Controller { frame })).await;
}

impl<R: Replicated> Reconcile<R> for Controller<R> {
    async fn reconcile(&self, look: &Look<R>) -> Outcome {
        let rs = look.owner.as_replica_set();
        let (active, inactive): (Vec<_>, Vec<_>) = self.frame.candidates(look).into_iter().partition(|p| is_active(p));
        let active = self.frame.claim_among(look, active).await?;
        let mut failure = None;
        if look.expectations_met && !rs.is_deleting() {
            failure = self.manage(&look.owner, &rs, &active).await;
        }
        let now = Timestamp::now();
        let own =
            |p: &SlimPod| controller_of(&p.metadata).is_some() && look.selector.matches_map(p.metadata.labels.as_ref());
        let terminating = inactive.iter().filter(|p| is_terminating(p) && own(p)).count();
        let failed = failure.as_ref().map(ToString::to_string);
        let status = R::status_from(status::calculate(&rs, &active, terminating, failed, now));
        self.frame.write_status(&look.owner, R::status_mut, status).await?;
        if let Some(e) = failure {
            return Err(e.into());
        }
        let min_ready = rs.spec.as_ref().and_then(|s| s.min_ready_seconds).filter(|s| *s > 0);
        Ok(min_ready.and_then(|seconds| next_available(active.iter().map(|p| &**p), seconds, now)))
    }
}

impl<R: Replicated> Controller<R> {
    /// Creates the pods that are missing or deletes the surplus, and returns what failed.
    async fn manage(&self, owner: &R, rs: &ReplicaSet, active: &[Arc<SlimPod>]) -> Option<keelson_client::Error> {
        let spec = rs.spec.as_ref()?;
        let wanted = usize::try_from(spec.replicas.unwrap_or(1)).unwrap_or(0);
        let count = wanted.abs_diff(active.len()).min(BURST_PODS_MAX);
        if count == 0 {
            None
        } else if active.len() < wanted {
            let template = spec.template.as_ref()?;
            self.frame
                .pods(owner)
                .create(count, |_| pod_from_template(owner, template))
                .await
                .1
        } else {
            let victims = pods_to_delete(active.to_vec(), &self.related(owner), count, Timestamp::now());
            self.frame.pods(owner).delete(&victims).await.1
        }
    }

    /// Active pods of all sets with the same owner, for the ranking of what to delete.
    fn related(&self, set: &R) -> Vec<Arc<SlimPod>> {
        let mut pods = match controller_of(set.metadata()) {
            Some(owner) => {
                let siblings = self.frame.owners.by_index(OWNER_INDEX, &owner.uid);
                siblings.iter().flat_map(|s| self.frame.controlled_by(s)).collect()
            }
            // As upstream, the pods of a set without an owner are not spread over nodes.
            None => Vec::new(),
        };
        pods.retain(|p| is_active(p));
        pods
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::rig::Rig;
    use serde_json::{Value, json};

    fn owned_by(kind: &str, name: &str) -> Value {
        json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": name, "controller": true}])
    }

    #[tokio::test]
    async fn only_a_set_with_an_owner_thins_out_crowded_nodes() {
        for (owners, deleted) in [(owned_by("Deployment", "web"), "/middle"), (Value::Null, "/young")] {
            let rig = Rig::new(Default::default());
            let labels = json!({"app": "web"});
            for (name, node, age) in [("old", "a", 100_000), ("middle", "a", 1000), ("young", "b", 10)] {
                let created = Timestamp::from_second(Timestamp::now().as_second() - age).unwrap();
                let metadata = json!({"name": name, "namespace": "d", "uid": name, "labels": labels,
                    "creationTimestamp": created, "ownerReferences": owned_by("ReplicaSet", "set")});
                rig.put("pods", json!({"metadata": metadata, "spec": {"nodeName": node}}));
            }
            let set = json!({"metadata": {"name": "set", "namespace": "d", "uid": "set", "ownerReferences": owners},
                "spec": {"replicas": 2, "selector": {"matchLabels": labels}}});
            rig.put("replicasets", set);
            tokio::spawn(run(rig.ctx.clone()));
            rig.written("DELETE", deleted).await;
            assert!(!rig.other_writes().iter().any(|line| line.starts_with("DELETE")));
        }
    }
}
