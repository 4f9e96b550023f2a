//! Pods that may not run here, or that the runtime cannot run as they want.
use super::Worker;
use crate::admission::Refusal;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;

/// Reason and message of the pod's status.
fn as_failure(refusal: &Refusal) -> (String, String) {
    let message = format!("Pod was rejected: {}", refusal.message);
    (refusal.reason.clone(), message)
}

impl Worker {
    /// Ends the pod before it has begun.
    pub(super) fn refuse(&mut self, pod: &Pod, refusal: Refusal) {
        self.agent.warning(pod, None, &refusal.reason, refusal.message.clone());
        self.agent.metrics.rejected(pod, &refusal.reason);
        self.context.failure = Some(as_failure(&refusal));
    }

    /// What the pod demands of the runtime beyond what all of them do; asked only for a pod that demands it.
    pub(super) async fn unsupported(&self, pod: &Pod) -> crate::Result<Option<Refusal>> {
        let context = pod.security_context();
        let policy = context.and_then(|c| c.supplemental_groups_policy.as_deref());
        if policy != Some("Strict") || self.agent.cri.abilities("").await?.groups_policy {
            return Ok(None);
        }
        Ok(Some(Refusal {
            reason: "SupplementalGroupsPolicyNotSupported".to_owned(),
            message: "SupplementalGroupsPolicy=Strict is not supported in this node".to_owned(),
        }))
    }
}
