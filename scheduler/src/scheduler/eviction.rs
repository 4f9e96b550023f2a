//! Evicts one victim of a preemption.
use super::{Outcome, Shared};
use crate::framework::PodInfo;
use crate::report::Event;
use crate::request::{now, send_patiently};
use http::Method;
use keelson_client::Client;
use serde_json::json;
use std::sync::Arc;

pub async fn evict(shared: Arc<Shared>, victim: Arc<PodInfo>, preemptor: Arc<PodInfo>, node: Arc<str>) -> Outcome {
    let _permit = shared.evictions.acquire().await;
    match Box::pin(mark_and_delete(
        &shared.client,
        &victim,
        &preemptor.class.scheduler_name,
    ))
    .await
    {
        Ok(()) => shared.events.record(Event::preempted(&victim, &preemptor, &node)).await,
        Err(error) if error.is_not_found() => {}
        Err(error) => {
            tracing::warn!(victim = victim.key(), preemptor = preemptor.key(), %error, "evict a pod");
            return Outcome::NotEvicted(victim.id);
        }
    }
    Outcome::Done
}

/// Both requests name the uid, so that a successor of the same name is spared. The victim keeps its grace period.
async fn mark_and_delete(client: &Client, victim: &PodInfo, scheduler: &str) -> keelson_client::Result<()> {
    let patch = json!({"metadata": {"uid": victim.uid()}, "status": {"conditions": [{
        "type": "DisruptionTarget",
        "status": "True",
        "reason": "PreemptionByScheduler",
        "message": format!("{scheduler}: preempting to accommodate a higher priority pod"),
        "lastTransitionTime": now(),
    }]}});
    send_patiently(client, Method::PATCH, &(victim.path() + "/status"), &patch).await?;
    let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": victim.uid()}});
    send_patiently(client, Method::DELETE, &victim.path(), &options).await
}
