//! Takes a new pod through admission.
use super::{Cause, Ending, RETRY, Worker};
use crate::agent::Agent;
use crate::pod::{PodExt, is_static};
use k8s_openapi::api::core::v1::{Node, Pod};
use keelson_client::Api;
use keelson_metrics::Owner;
use std::sync::Arc;
use std::time::Duration;

/// A static pod may be the API server itself.
const STATIC_POD_API_TIMEOUT: Duration = Duration::from_secs(1);

impl Worker {
    /// Returns when the pod is admitted and has room, is refused, or must stop.
    pub(super) async fn admit(&mut self, pod: &Arc<Pod>) {
        let (agent, turn) = (self.agent.clone(), self.turn.take());
        let admitted = async {
            let node = current_node(&agent, pod).await;
            if let Some(turn) = &turn {
                turn.wait().await;
            }
            let decision = agent.admission.admit(pod, &node);
            drop(turn);
            let preemption = decision?;
            let ending = Ending {
                cause: Cause::Preemption,
                message: "Preempted in order to admit critical pod".to_owned(),
                grace_seconds_max: None,
            };
            let ended = preemption.victims.iter().map(|uid| {
                let owner = Owner::tenant(pod.namespace());
                agent
                    .metrics
                    .preemptions
                    .with_owner(owner, &[&preemption.resource])
                    .inc();
                agent.pods.end(uid, ending.clone())
            });
            let ended = futures::future::join_all(ended);
            if tokio::time::timeout(preemption.wait_max, ended).await.is_err() {
                tracing::warn!(
                    pod = pod.full_name(),
                    "preempted pods are not cleaned up yet: starting anyway"
                );
            }
            Ok(())
        };
        let decision = tokio::select! {
            decision = admitted => decision,
            () = self.interrupted() => return,
        };
        if let Err(refusal) = decision {
            self.refuse(pod, refusal);
        }
    }
}

/// A refusal is final, so it must not rest on a cached Node that is older than the one the scheduler saw.
async fn current_node(agent: &Agent, pod: &Pod) -> Node {
    let api = Api::<Node>::all(agent.client.clone());
    let read = async {
        loop {
            match api.get_opt(&agent.options.node_name).await {
                Ok(node) => return node,
                Err(_) if is_static(pod) => return None,
                Err(error) => tracing::warn!(pod = pod.full_name(), %error, "read the Node to admit a pod"),
            }
            tokio::time::sleep(RETRY).await;
        }
    };
    let registered = match is_static(pod) {
        true => tokio::time::timeout(STATIC_POD_API_TIMEOUT, read).await.ok().flatten(),
        false => read.await,
    };
    registered.unwrap_or_else(|| {
        let mut node = Node::default();
        node.metadata.name = Some(agent.options.node_name.clone());
        node.metadata.labels = Some(crate::node::labels(agent));
        node
    })
}
