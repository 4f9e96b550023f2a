//! StatefulSets: pods with fixed names and claims of their own, started, stopped and updated in order.
//!
//! At most one pod runs under an identity, because the API server holds one pod per name and this controller never
//! shortens a grace period: the name is free only after the kubelet has confirmed that the old pod has stopped.
mod claims;
mod execute;
mod identity;
mod plan;
mod revisions;
mod status;
#[cfg(test)]
mod tests;

use crate::common::history::History;
use crate::common::limits::{self, CLAIM_TEMPLATES_MAX};
use crate::common::owned::{Look, Owned, Owner, Reconcile};
use crate::common::pods::next_available;
use crate::common::{Context, Outcome, key};
use execute::Executor;
use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet, StatefulSetSpec};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Event, ObjectExt, Store};
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use std::sync::{Arc, LazyLock};

/// The index of sets by the keys of their claims, less the ordinal.
const CLAIM_INDEX: &str = "claim-prefix";

fn spec(set: &StatefulSet) -> &StatefulSetSpec {
    static EMPTY: LazyLock<StatefulSetSpec> = LazyLock::new(StatefulSetSpec::default);
    set.spec.as_ref().unwrap_or(&EMPTY)
}

impl Owner for StatefulSet {
    type Child = SlimPod;

    fn selector(&self) -> Option<Selector> {
        Selector::from_structured(&self.spec.as_ref()?.selector).ok()
    }

    fn fits(&self, pod: &ObjectMeta) -> bool {
        pod.name.as_deref().and_then(identity::split).map(|(parent, _)| parent) == self.metadata.name.as_deref()
    }
}

struct Controller {
    frame: Arc<Owned<StatefulSet>>,
    history: History,
    claims: Store<PersistentVolumeClaim>,
}

pub async fn run(ctx: Context) {
    let (pods, claims) = (
        ctx.factory.informer::<SlimPod>(),
        ctx.factory.informer::<PersistentVolumeClaim>(),
    );
    let frame = Owned::<StatefulSet>::start(ctx, "statefulset").await;
    frame.owners.add_index(CLAIM_INDEX, |set| {
        claims::templates(set)
            .map(|template| set.sibling(&claims::prefix(set, template)))
            .collect()
    });
    let controller = Arc::new(Controller {
        history: History::start(&frame, revisions::HASH_LABEL).await,
        frame: frame.clone(),
        claims: claims.store(),
    });
    let handler = controller.clone();
    claims.on_event(move |event| handler.on_claim(event.object()));
    let handler = controller.clone();
    pods.on_later_event(move |event| handler.on_pod(event));
    // A revision may reach the cache only after it has expired.
    let (revisions, handler) = (frame.ctx.factory.informer::<ControllerRevision>(), frame.clone());
    revisions.on_event(move |event| {
        if let Event::Added(revision) = event {
            handler.enqueue_owners_of(&revision.metadata);
        }
    });
    claims.wait_synced().await;
    frame.run(controller).await;
}

impl Controller {
    fn on_claim(&self, claim: &PersistentVolumeClaim) {
        if let Some((prefix, _)) = identity::split(&key(&claim.metadata)) {
            for set in self.frame.owners.by_index(CLAIM_INDEX, prefix) {
                self.frame.enqueue(key(&set.metadata));
            }
        }
    }

    /// A set may be waiting for the name of a pod that it does not own.
    fn on_pod(&self, event: &Event<SlimPod>) {
        if let Event::Deleted(pod) = event
            && let Some((set, _)) = identity::split(&key(&pod.metadata))
            && self.frame.owners.contains(set)
        {
            self.frame.enqueue(set.to_owned());
        }
    }
}

impl Reconcile<StatefulSet> for Controller {
    async fn reconcile(&self, look: &Look<StatefulSet>) -> Outcome {
        let (frame, set, now) = (&*self.frame, &*look.owner, Timestamp::now());
        let pods = frame.claim(look).await?;
        let mut status = set.status.clone().unwrap_or_default();
        if set.is_deleting() {
            frame
                .write_status(set, |s| &mut s.status, status::calculate(set, status, &pods, &[], now))
                .await?;
            return Ok(None);
        }
        let templates = claims::templates(set).count();
        if let Err(why) = limits::check_count(templates, CLAIM_TEMPLATES_MAX, "the volumeClaimTemplates") {
            return frame.ctx.refuse(set, &why);
        }
        let revisions = &self.revisions(look).await?;
        let claims = |name: &str| self.claims.get(&set.sibling(name));
        let plan = plan::plan(
            set,
            &pods,
            revisions.update.name(),
            &claims,
            now,
            &frame.ctx.options.features,
        );
        let executed = Executor { frame, set, revisions }.execute(&plan).await;

        status.current_revision = Some(revisions.current.name().to_owned());
        status.update_revision = Some(revisions.update.name().to_owned());
        status.collision_count = Some(revisions.collisions);
        let replaced = if executed.is_ok() { &plan.replaced[..] } else { &[] };
        frame
            .write_status(
                set,
                |s| &mut s.status,
                status::calculate(set, status, &pods, replaced, now),
            )
            .await?;
        for revision in revisions.expired(set, &pods) {
            self.history.delete(revision).await?;
        }
        executed?;
        let min_ready = spec(set).min_ready_seconds.filter(|s| *s > 0);
        Ok(min_ready.and_then(|seconds| next_available(pods.iter().map(|p| &**p), seconds, now)))
    }
}
