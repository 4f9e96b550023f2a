//! The selector of default constraints: the pods that belong to the same Services and the same controller.
use crate::framework::{Handle, Kind, PodInfo, Store};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use keelson_machinery::labels::{Operator, Requirement, Selector};
use serde::Deserialize;
use std::collections::BTreeMap;

type LabelSet = BTreeMap<String, String>;

#[derive(Deserialize, PartialEq)]
struct Selecting<S> {
    spec: Option<Spec<S>>,
}

#[derive(Deserialize, PartialEq)]
struct Spec<S> {
    selector: Option<S>,
}

impl<S> Selecting<S> {
    fn selector(&self) -> Option<&S> {
        self.spec.as_ref()?.selector.as_ref()
    }
}

macro_rules! kind {
    ($kind:ident, $selector:ty, $path:literal) => {
        #[derive(Deserialize, PartialEq)]
        struct $kind(Selecting<$selector>);

        impl Kind for $kind {
            const KIND: &'static str = stringify!($kind);
            const PATH: &'static str = $path;
        }
    };
}

kind!(Service, LabelSet, "/api/v1/services");
kind!(ReplicationController, LabelSet, "/api/v1/replicationcontrollers");
kind!(ReplicaSet, LabelSelector, "/apis/apps/v1/replicasets");
kind!(StatefulSet, LabelSelector, "/apis/apps/v1/statefulsets");

pub struct Workloads {
    services: Store<Service>,
    controllers: Store<ReplicationController>,
    replica_sets: Store<ReplicaSet>,
    stateful_sets: Store<StatefulSet>,
}

/// The requirement `key=value`.
pub fn equals(key: &str, value: &str) -> Requirement {
    Requirement {
        key: key.into(),
        operator: Operator::In,
        values: vec![value.into()],
    }
}

impl Workloads {
    pub fn new(handle: &Handle) -> Self {
        Workloads {
            services: handle.store(),
            controllers: handle.store(),
            replica_sets: handle.store(),
            stateful_sets: handle.store(),
        }
    }

    pub fn generation(&self) -> u64 {
        self.services.generation()
            + self.controllers.generation()
            + self.replica_sets.generation()
            + self.stateful_sets.generation()
    }

    /// Empty if the pod belongs to nothing.
    pub fn selector(&self, pod: &PodInfo) -> Selector {
        let selects = |set: &&LabelSet| set.iter().all(|(key, value)| pod.labels.labels.get(key) == Some(value));
        let services = self.services.list_namespace(pod.namespace());
        let mut set: LabelSet = services
            .iter()
            .filter_map(|s| s.0.selector())
            .filter(selects)
            .flat_map(LabelSet::clone)
            .collect();
        let mut selector = self.of_owner(pod, &mut set).unwrap_or_default();
        selector
            .requirements
            .extend(set.iter().map(|(key, value)| equals(key, value)));
        selector
    }

    fn of_owner(&self, pod: &PodInfo, set: &mut LabelSet) -> Option<Selector> {
        let owner = pod.class.owner.as_ref()?;
        let key = format!("{}/{}", pod.namespace(), owner.name);
        match (owner.api_version.as_str(), owner.kind.as_str()) {
            ("apps/v1", ReplicaSet::KIND) => Selector::from_structured(self.replica_sets.get(&key)?.0.selector()?).ok(),
            ("apps/v1", StatefulSet::KIND) => {
                Selector::from_structured(self.stateful_sets.get(&key)?.0.selector()?).ok()
            }
            ("v1", ReplicationController::KIND) => {
                set.extend(self.controllers.get(&key)?.0.selector()?.clone());
                None
            }
            _ => None,
        }
    }
}
