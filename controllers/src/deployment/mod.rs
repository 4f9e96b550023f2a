//! Deployments: one ReplicaSet a pod template, scaled against each other.
//!
//! [`plan`] is pure: it takes the Deployment, its ReplicaSets and the time, and gives back steps and a status.
mod conditions;
mod execute;
mod plan;
mod revision;
mod rollback;
mod scale;
mod template;
#[cfg(test)]
mod tests;

use crate::common::owned::{Look, Owned, Owner, Reconcile};
use crate::common::owner::owner_key;
use crate::common::pods::is_terminal;
use crate::common::{Context, Outcome};
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use k8s_openapi::jiff::Timestamp;
use keelson_client::informer::OWNER_INDEX;
use keelson_client::{Event, ObjectExt, Store};
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use std::sync::Arc;

impl Owner for Deployment {
    type Child = ReplicaSet;

    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref()?.observed_generation
    }

    fn selector(&self) -> Option<Selector> {
        Selector::from_structured(&self.spec.as_ref()?.selector).ok()
    }
}

struct Controller {
    frame: Arc<Owned<Deployment>>,
    pods: Store<SlimPod>,
}

pub async fn run(ctx: Context) {
    let pods = ctx.factory.informer::<SlimPod>();
    let frame = Owned::start(ctx, "deployment").await;
    let controller = Arc::new(Controller {
        frame: frame.clone(),
        pods: pods.store(),
    });
    let handler = controller.clone();
    pods.on_later_event(move |event| handler.on_pod(event));
    pods.wait_synced().await;
    frame.run(controller).await;
}

impl Reconcile<Deployment> for Controller {
    async fn reconcile(&self, look: &Look<Deployment>) -> Outcome {
        let d = &*look.owner;
        if look.selector.is_empty() {
            let message = "This deployment is selecting all pods. A non-empty selector is required.";
            self.frame.ctx.event(d, "Warning", "SelectingAll", message.into());
            return Ok(None);
        }
        let sets = self.frame.claim(look).await?;
        if let Some(rollback) = rollback::requested(d, &sets) {
            let api = self.frame.api::<Deployment>(d);
            api.replace(d.name(), &rollback.deployment).await?;
            let (kind, reason, message) = rollback.event;
            self.frame.ctx.event(d, kind, reason, message);
            // The event of the write starts the rollout.
            return Ok(None);
        }
        let plan = plan::plan(d, &sets, Timestamp::now(), |rs| self.has_running_pods(rs));
        execute::execute(&self.frame, d, plan).await
    }
}

impl Controller {
    /// Recreate waits for the last old pod to go; nothing else here needs to know of pods.
    fn on_pod(&self, event: &Event<SlimPod>) {
        let gone = match event {
            Event::Deleted(_) => true,
            Event::Updated(old, new) => !is_terminal(old) && is_terminal(new),
            Event::Added(_) => false,
        };
        let pod = event.object();
        if !gone {
            return;
        }
        let Some(rs) = owner_key::<ReplicaSet>(&pod.metadata).and_then(|k| self.frame.children.get(&k)) else {
            return;
        };
        let Some(k) = owner_key::<Deployment>(&rs.metadata) else {
            return;
        };
        if self.frame.owners.get(&k).is_some_and(|d| plan::is_recreate(&d)) {
            self.frame.enqueue(k);
        }
    }

    fn has_running_pods(&self, rs: &ReplicaSet) -> bool {
        self.pods
            .by_index(OWNER_INDEX, rs.uid())
            .iter()
            .any(|p| !is_terminal(p))
    }
}
