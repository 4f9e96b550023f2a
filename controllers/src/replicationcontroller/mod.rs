//! ReplicationControllers: ReplicaSets under an older name, with a plain map as selector.
use crate::common::Context;
use crate::common::owned::Owner;
use crate::replicaset::{Replicated, replicate};
use k8s_openapi::api::apps::v1::{ReplicaSet, ReplicaSetCondition, ReplicaSetSpec, ReplicaSetStatus};
use k8s_openapi::api::core::v1::{
    ReplicationController, ReplicationControllerCondition, ReplicationControllerSpec, ReplicationControllerStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use std::borrow::Cow;

pub async fn run(ctx: Context) {
    replicate::<ReplicationController>(ctx, "replicationmanager").await;
}

fn label_selector(spec: &ReplicationControllerSpec) -> LabelSelector {
    LabelSelector {
        match_labels: spec.selector.clone(),
        match_expressions: None,
    }
}

impl Owner for ReplicationController {
    type Child = SlimPod;

    fn selector(&self) -> Option<Selector> {
        Selector::from_structured(&label_selector(self.spec.as_ref()?)).ok()
    }
}

impl Replicated for ReplicationController {
    type Status = ReplicationControllerStatus;

    fn as_replica_set(&self) -> Cow<'_, ReplicaSet> {
        let condition = |c: ReplicationControllerCondition| ReplicaSetCondition {
            last_transition_time: c.last_transition_time,
            message: c.message,
            reason: c.reason,
            status: c.status,
            type_: c.type_,
        };
        let conditions = self.status.as_ref().and_then(|s| s.conditions.clone());
        Cow::Owned(ReplicaSet {
            metadata: self.metadata.clone(),
            spec: self.spec.as_ref().map(|spec| ReplicaSetSpec {
                min_ready_seconds: spec.min_ready_seconds,
                replicas: spec.replicas,
                selector: label_selector(spec),
                template: spec.template.clone(),
            }),
            status: Some(ReplicaSetStatus {
                conditions: conditions.map(|list| list.into_iter().map(condition).collect()),
                ..ReplicaSetStatus::default()
            }),
        })
    }

    fn status_from(status: ReplicaSetStatus) -> ReplicationControllerStatus {
        let condition = |c: ReplicaSetCondition| ReplicationControllerCondition {
            last_transition_time: c.last_transition_time,
            message: c.message,
            reason: c.reason,
            status: c.status,
            type_: c.type_,
        };
        ReplicationControllerStatus {
            available_replicas: status.available_replicas,
            conditions: status.conditions.map(|list| list.into_iter().map(condition).collect()),
            fully_labeled_replicas: status.fully_labeled_replicas,
            observed_generation: status.observed_generation,
            ready_replicas: status.ready_replicas,
            replicas: status.replicas,
        }
    }

    fn status_mut(&mut self) -> &mut Option<ReplicationControllerStatus> {
        &mut self.status
    }
}
