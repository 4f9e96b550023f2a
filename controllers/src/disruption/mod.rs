//! PodDisruptionBudgets: how many of their pods may be evicted now. The API server spends what stands in their status.
//!
//! It also takes back the condition DisruptionTarget of pods that were to go and live on.
mod budget;
mod scale;

use crate::common::by_label;
use crate::common::owner::controller_of;
use crate::common::pods::{condition, is_ready, is_terminal};
use crate::common::scale::Scales;
use crate::common::selector::printed;
use crate::common::status::write_status;
use crate::common::time::{now, remaining};
use crate::common::{Context, Outcome, key};
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::ReplicationController;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use keelson_client::api::Object;
use keelson_client::{Api, Event, ObjectExt, Patch, PatchParams, Store, WorkQueue};
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use scale::{Owners, Unknown};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

const TARGET: &str = "DisruptionTarget";
/// How long a pod may be the target of a disruption without being deleted, in seconds.
const TARGET_MAX_S: i64 = 2 * 60;

struct Controller {
    ctx: Context,
    budgets: Store<PodDisruptionBudget>,
    pods: Store<SlimPod>,
    owners: Owners,
    queue: WorkQueue<Work>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Work {
    Budget(String),
    /// A pod with the condition DisruptionTarget.
    Target(String),
}

pub async fn run(ctx: Context) {
    let budgets = ctx.factory.informer::<PodDisruptionBudget>();
    let pods = ctx.factory.informer::<SlimPod>();
    let deployments = ctx.factory.informer::<Deployment>();
    let replica_sets = ctx.factory.informer::<ReplicaSet>();
    let stateful_sets = ctx.factory.informer::<StatefulSet>();
    let replication_controllers = ctx.factory.informer::<ReplicationController>();
    let c = Arc::new(Controller {
        budgets: budgets.store(),
        pods: pods.store(),
        owners: Owners {
            deployments: deployments.store(),
            replica_sets: replica_sets.store(),
            stateful_sets: stateful_sets.store(),
            replication_controllers: replication_controllers.store(),
            scales: Scales::new(ctx.client.clone()),
        },
        queue: WorkQueue::new("disruption"),
        ctx: ctx.clone(),
    });
    by_label::index_labels(&c.pods);
    by_label::index_selectors(&c.budgets, |b| {
        b.spec.as_ref()?.selector.as_ref()?.match_labels.as_ref()
    });
    let q = c.queue.clone();
    budgets.on_event(move |e| q.add(Work::Budget(key(&e.object().metadata))));
    budgets.wait_synced().await;
    let h = c.clone();
    pods.on_event(move |e| h.on_pod(e));
    deployments.on_later_event(on_owner(c.clone()));
    replica_sets.on_later_event(on_owner(c.clone()));
    stateful_sets.on_later_event(on_owner(c.clone()));
    replication_controllers.on_later_event(on_owner(c.clone()));
    pods.wait_synced().await;
    deployments.wait_synced().await;
    replica_sets.wait_synced().await;
    stateful_sets.wait_synced().await;
    replication_controllers.wait_synced().await;
    let queue = c.queue.clone();
    ctx.work(&queue, move |w| {
        let c = c.clone();
        async move {
            match w {
                Work::Budget(k) => c.reconcile(&k).await,
                Work::Target(k) => c.forget_target(&k).await,
            }
        }
    })
    .await;
}

/// Owners and pods arrive by different watches. A budget that was computed before its pods' owner, or that owner's
/// new scale, reached the cache would otherwise stay wrong until the next event of a pod.
fn on_owner<K: Object>(controller: Arc<Controller>) -> impl Fn(&Event<K>) {
    move |event| {
        let owner = event.object().metadata();
        if matches!(event, Event::Updated(old, _) if old.metadata().generation == owner.generation) {
            return;
        }
        for b in controller
            .budgets
            .list_namespace(owner.namespace.as_deref().unwrap_or_default())
        {
            if b.spec.as_ref().is_some_and(budget::needs_scale) {
                controller.queue.add(Work::Budget(key(&b.metadata)));
            }
        }
    }
}

fn selector_of(b: &PodDisruptionBudget) -> Option<Selector> {
    Selector::from_structured(b.spec.as_ref()?.selector.as_ref()?).ok()
}

/// Whether a change of a pod can change a budget's status.
fn matters(old: &SlimPod, new: &SlimPod) -> bool {
    let view = |p: &SlimPod| {
        (
            is_ready(p),
            p.is_deleting(),
            controller_of(&p.metadata).map(|r| r.uid.clone()),
        )
    };
    old.metadata.uid != new.metadata.uid || old.metadata.labels != new.metadata.labels || view(old) != view(new)
}

/// How long until the pod no longer counts as the target of a disruption; `None` where it is none, or where the
/// kubelet said so, which may take its time.
fn target_until(pod: &SlimPod, now: Timestamp) -> Option<Duration> {
    let c = condition(pod, TARGET).filter(|c| c.status == "True")?;
    if pod.is_deleting() || is_terminal(pod) || c.reason.as_deref() == Some("TerminationByKubelet") {
        return None;
    }
    let since = c.last_transition_time.as_ref();
    Some(since.and_then(|t| remaining(t, TARGET_MAX_S, now)).unwrap_or_default())
}

impl Controller {
    fn on_pod(&self, event: &Event<SlimPod>) {
        let pod = event.object();
        if !matches!(event, Event::Deleted(_))
            && let Some(after) = target_until(pod, Timestamp::now())
        {
            self.queue.add_after(Work::Target(key(&pod.metadata)), after);
        }
        match event {
            Event::Updated(old, new) if !matters(old, new) => {}
            Event::Updated(old, new) => {
                self.enqueue(&old.metadata);
                self.enqueue(&new.metadata);
            }
            _ => self.enqueue(&pod.metadata),
        }
    }

    fn enqueue(&self, pod: &ObjectMeta) {
        for b in by_label::selecting(&self.budgets, pod) {
            if selector_of(&b).is_some_and(|s| s.matches_map(pod.labels.as_ref())) {
                self.queue.add(Work::Budget(key(&b.metadata)));
            }
        }
    }

    async fn reconcile(&self, k: &str) -> Outcome {
        let Some(budget) = self.budgets.get(k) else {
            return Ok(None);
        };
        let namespace = budget.namespace();
        let api = Api::<PodDisruptionBudget>::namespaced(self.ctx.client.clone(), namespace);
        let pods = self.selected(&budget, namespace);
        if pods.is_empty() {
            let none = "No matching pods found".to_owned();
            self.ctx.event(&*budget, "Normal", "NoPods", none);
        }
        let time = Timestamp::now();
        let demand = match self.demand(&budget, namespace, &pods).await {
            Ok(demand) => demand,
            Err(e) => {
                let message = format!("Failed to calculate the number of expected pods: {e}");
                let reason = "CalculateExpectedPodCountFailed";
                self.ctx.event(&*budget, "Warning", reason, message);
                let failed = budget::failed(&budget, &e.to_string(), time);
                write_status(&api, &*budget, |b| &mut b.status, failed).await?;
                return match e {
                    Unknown::Client(e) => Err(e.into()),
                    Unknown::Owner(_) => Ok(None),
                };
            }
        };
        let disrupted = budget::disrupted(&budget, &pods, time);
        for pod in &disrupted.stayed {
            let message = format!("Pod was expected by PDB {k} to be deleted but it wasn't");
            self.ctx.event(&**pod, "Warning", "NotDeleted", message);
        }
        let (healthy, check_after) = (budget::healthy(&pods, &disrupted), disrupted.check_after);
        let new = budget::status(&budget, demand, healthy, disrupted, time);
        write_status(&api, &*budget, |b| &mut b.status, new).await?;
        Ok(check_after)
    }

    fn selected(&self, budget: &PodDisruptionBudget, namespace: &str) -> Vec<Arc<SlimPod>> {
        let Some(selector) = selector_of(budget) else {
            return Vec::new();
        };
        by_label::selected(&self.pods, namespace, &selector)
    }

    async fn demand(
        &self,
        budget: &PodDisruptionBudget,
        namespace: &str,
        pods: &[Arc<SlimPod>],
    ) -> Result<budget::Demand, Unknown> {
        let spec = budget.spec.clone().unwrap_or_default();
        let mut scale = 0;
        if budget::needs_scale(&spec) {
            let unmanaged;
            (scale, unmanaged) = self.owners.scale(namespace, pods).await?;
            if !unmanaged.is_empty() {
                let selector = spec.selector.as_ref().map(printed).unwrap_or_default();
                let message = format!(
                    "Pods selected by this PodDisruptionBudget (selector: {selector}) were found to be unmanaged. \
                     As a result, the status of the PDB cannot be calculated correctly, which may result in undefined \
                     behavior. To account for these pods please set \".spec.minAvailable\" field of the PDB to an \
                     integer value."
                );
                self.ctx.event(budget, "Warning", "UnmanagedPods", message);
            }
        }
        let selected = i32::try_from(pods.len()).unwrap_or(i32::MAX);
        budget::demand(&spec, selected, scale).map_err(Unknown::Owner)
    }

    /// Sets the condition DisruptionTarget of a pod that was not deleted in time to False.
    async fn forget_target(&self, k: &str) -> Outcome {
        let Some(pod) = self.pods.get(k) else {
            return Ok(None);
        };
        match target_until(&pod, Timestamp::now()) {
            None => return Ok(None),
            Some(left) if !left.is_zero() => return Ok(Some(left)),
            Some(_) => {}
        }
        // Only as it was read: it may have become a target anew.
        let patch = json!({
            "metadata": {"uid": pod.metadata.uid, "resourceVersion": pod.metadata.resource_version},
            "status": {"conditions": [{"type": TARGET, "status": "False", "reason": null, "message": null,
                "lastTransitionTime": now(), "observedGeneration": pod.metadata.generation}]},
        });
        let api = self.ctx.api_beside::<SlimPod>(&*pod);
        match api
            .patch_status(pod.name(), &PatchParams::default(), &Patch::Strategic(patch))
            .await
        {
            Err(e) if !e.is_not_found() => Err(e.into()),
            _ => Ok(None),
        }
    }
}
