//! DaemonSets: one pod on each node that fits, replaced node by node when the template changes.
mod backoff;
mod placement;
mod plan;
mod revisions;
mod survey;
#[cfg(test)]
mod tests;

use crate::common::history::{History, REVISION_LABEL};
use crate::common::owned::{Look, Owned, Owner, Reconcile};
use crate::common::pods::next_available;
use crate::common::{Context, Outcome, key};
use backoff::Backoff;
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetSpec};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Event, Store};
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use keelson_pods::taints::taints;
use parking_lot::Mutex;
use placement::Template;
use plan::Plan;
use std::collections::HashMap;
use std::sync::Arc;
use survey::Survey;

struct Controller {
    frame: Arc<Owned<DaemonSet>>,
    history: History,
    nodes: Store<Node>,
    /// By the key of the DaemonSet.
    backoffs: Mutex<HashMap<String, Backoff>>,
}

impl Owner for DaemonSet {
    type Child = SlimPod;

    fn selector(&self) -> Option<Selector> {
        Selector::from_structured(&self.spec.as_ref()?.selector).ok()
    }
}

/// Runs the controller until the future is dropped.
pub async fn run(ctx: Context) {
    let nodes = ctx.factory.informer::<Node>();
    let frame = Owned::start(ctx, "daemonset").await;
    let handler = frame.clone();
    nodes.on_event(move |event| on_node(&handler, event));
    nodes.wait_synced().await;
    let controller = Controller {
        history: History::start(&frame, REVISION_LABEL).await,
        frame: frame.clone(),
        nodes: nodes.store(),
        backoffs: Mutex::default(),
    };
    frame.run(Arc::new(controller)).await;
}

/// Heartbeats and other changes of a node's status decide nothing here.
fn on_node(frame: &Owned<DaemonSet>, event: &Event<Node>) {
    let change = match event {
        Event::Updated(old, new) if old.metadata.labels == new.metadata.labels && taints(old) == taints(new) => return,
        Event::Updated(old, new) => Some((old, new)),
        Event::Added(_) | Event::Deleted(_) => None,
    };
    for set in frame.owners.list() {
        let affected = change.zip(set.spec.as_ref()).is_none_or(|((old, new), spec)| {
            let template = Template::new(&set, spec);
            template.fit(old) != template.fit(new)
        });
        if affected {
            frame.enqueue(key(&set.metadata));
        }
    }
}

impl Reconcile<DaemonSet> for Controller {
    async fn reconcile(&self, look: &Look<DaemonSet>) -> Outcome {
        let set = &*look.owner;
        let (Some(spec), None) = (&set.spec, &set.metadata.deletion_timestamp) else {
            return Ok(None);
        };
        if look.selector.is_empty() {
            let message = "This daemon set is selecting all pods. A non-empty selector is required.";
            self.frame.ctx.event(set, "Warning", "SelectingAll", message.into());
            return Ok(None);
        }
        let pods = self.frame.claim(look).await?;
        let revisions = self.revisions(look, spec, &pods).await?;
        let (template, nodes, now) = (Template::new(set, spec), self.nodes.list(), Timestamp::now());
        let survey = Survey::new(spec, &template, &revisions.hash, &nodes, &pods, now);
        let mut status = survey.status(set.status.clone().unwrap_or_default());
        if revisions.collisions > 0 {
            status.collision_count = Some(revisions.collisions);
        }
        let (mut executed, mut expired) = (Ok(None), Vec::new());
        if look.expectations_met {
            let plan = self.plan(look, spec, &survey, now);
            executed = self.execute(set, plan, &template, &revisions.hash).await;
            expired = revisions.expired(spec.revision_history_limit, &pods);
            status.observed_generation = set.metadata.generation;
        }
        self.frame.write_status(set, |s| &mut s.status, status).await?;
        for revision in expired {
            self.history.delete(revision).await?;
        }
        let available = next_available(pods.iter().map(|pod| &**pod), spec.min_ready_seconds.unwrap_or(0), now);
        Ok(executed?.into_iter().chain(available).min())
    }

    fn forget(&self, key: &str) {
        self.backoffs.lock().remove(key);
    }
}

impl Controller {
    fn plan<'a>(&self, look: &Look<DaemonSet>, spec: &DaemonSetSpec, survey: &Survey<'a>, now: Timestamp) -> Plan<'a> {
        let mut backoffs = self.backoffs.lock();
        let backoff = backoffs.entry(look.key.clone()).or_default();
        backoff.expire(look.owner.metadata.generation, now);
        plan::plan(spec, survey, backoff, now)
    }

    async fn execute(&self, set: &DaemonSet, plan: Plan<'_>, template: &Template, hash: &str) -> Outcome {
        for (kind, reason, message) in plan.events {
            self.frame.ctx.event(set, kind, reason, message);
        }
        let new = |i: usize| template.pod_for(plan.create[i], hash);
        let control = self.frame.pods(set);
        let (_, not_created) = control.create(plan.create.len(), new).await;
        let (_, not_deleted) = control.delete(&plan.delete).await;
        not_created.or(not_deleted).map_or(Ok(plan.wait), |e| Err(e.into()))
    }
}
