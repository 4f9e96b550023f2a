//! Keeps one mirror pod in the API for each static pod, and no other.
use super::{name, running};
use crate::agent::Agent;
use crate::pod::{CONFIG_MIRROR, PodExt, annotation};
use k8s_openapi::api::core::v1::{Node, Pod};
use keelson_client::{Api, DeleteParams, Event, Result};
use keelson_stdx::Backoff;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The mirror pods of this node, as the API shows them.
#[derive(Default)]
pub struct Mirrors {
    /// By namespace and name.
    known: Mutex<BTreeMap<(String, String), Arc<Pod>>>,
    changed: Notify,
}

impl Mirrors {
    /// Records the event if it is about a mirror pod, which must never be run. Returns whether it is.
    pub fn take(&self, event: &Event<Pod>) -> bool {
        let (Event::Added(pod) | Event::Updated(_, pod) | Event::Deleted(pod)) = event;
        if annotation(pod, CONFIG_MIRROR).is_none() {
            return false;
        }
        match event {
            Event::Deleted(_) => self.known.lock().remove(&name(pod)),
            _ => self.known.lock().insert(name(pod), pod.clone()),
        };
        self.changed.notify_one();
        true
    }

    /// Never returns. Call it once the manifests and the API's pods have been read.
    pub async fn run(&self, agent: &Agent) {
        let (mut workers, mut backoff) = (agent.pods.static_changes(), Backoff::new(RETRY_FIRST, RETRY_MAX));
        loop {
            let settled = self.reconcile(agent).await;
            tokio::select! {
                () = self.changed.notified() => {}
                _ = workers.changed() => {}
                () = tokio::time::sleep(backoff.next_pause()), if !settled => {}
            }
            if settled {
                backoff.reset();
            }
        }
    }

    /// Returns whether all writes succeeded.
    async fn reconcile(&self, agent: &Agent) -> bool {
        let mut outdated = self.known.lock().clone();
        let mut settled = true;
        for pod in running(agent) {
            let mirror = outdated.get(&name(&pod)).cloned();
            let current = mirror.clone().filter(|mirror| shows(mirror, &pod));
            if current.is_some() {
                outdated.remove(&name(&pod));
            }
            agent.pods.set_mirror(pod.uid(), current);
            if mirror.is_none()
                && let Err(error) = create(agent, &pod).await
            {
                settled = false;
                // The watch may be behind our own write.
                if !error.is_already_exists() {
                    tracing::warn!(pod = pod.full_name(), %error, "create a mirror pod");
                }
            }
        }
        for mirror in outdated.values() {
            if let Err(error) = delete(agent, mirror).await {
                settled = false;
                tracing::warn!(pod = mirror.full_name(), %error, "delete a mirror pod");
            }
        }
        settled
    }
}

/// A terminal phase is final, so a static pod that runs again after a shutdown needs a new mirror.
fn shows(mirror: &Pod, pod: &Pod) -> bool {
    annotation(mirror, CONFIG_MIRROR) == Some(pod.uid()) && !mirror.terminating() && (pod.over() || !mirror.over())
}

async fn create(agent: &Agent, pod: &Pod) -> Result<()> {
    let node = Api::<Node>::all(agent.client.clone())
        .get(&agent.options.node_name)
        .await?;
    let mut owner = keelson_client::events::controller_ref(&node);
    // NodeRestriction forbids it.
    owner.block_owner_deletion = None;
    let mut mirror = Pod {
        status: None,
        ..pod.clone()
    };
    mirror.metadata.uid = None;
    mirror.metadata.owner_references = Some(vec![owner]);
    mirror
        .metadata
        .annotations
        .get_or_insert_default()
        .insert(CONFIG_MIRROR.to_owned(), pod.uid().to_owned());
    Api::<Pod>::namespaced(agent.client.clone(), pod.namespace())
        .create(&mirror)
        .await
        .map(drop)
}

async fn delete(agent: &Agent, mirror: &Pod) -> Result<()> {
    let params = DeleteParams {
        grace_period_seconds: Some(0),
        precondition_uid: mirror.metadata.uid.clone(),
        ..Default::default()
    };
    match Api::<Pod>::namespaced(agent.client.clone(), mirror.namespace())
        .delete(mirror.name(), &params)
        .await
    {
        Err(error) if error.is_outdated() => Ok(()),
        result => result,
    }
}
