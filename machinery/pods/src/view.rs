//! Reads the resources of a typed pod and of a JSON tree alike, without copying either.
use crate::resources::Amount;
use crate::slim::{self, SlimPod};
use crate::status;
use k8s_openapi::api::core::v1::{Container, Pod, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity as ApiQuantity;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::items;
use serde_json::Value;
use std::collections::BTreeMap;

/// Whether an init container keeps running beside the main containers.
pub fn is_sidecar(container: &Container) -> bool {
    container.restart_policy.as_deref() == Some("Always")
}

/// Quantities by resource name, not parsed yet.
#[derive(Clone, Copy)]
pub enum List<'a> {
    Typed(Option<&'a BTreeMap<String, ApiQuantity>>),
    Json(&'a Value),
}

impl<'a> List<'a> {
    /// The API server validates quantities, so one that does not parse is skipped.
    pub fn amounts(self) -> impl Iterator<Item = (&'a str, Amount)> {
        let parse = |text: &str| Quantity::parse_with_format(text).ok();
        let (typed, json) = match self {
            List::Typed(list) => (list, None),
            List::Json(list) => (None, list.as_object()),
        };
        let typed = typed.into_iter().flatten().map(move |(name, q)| (name, parse(&q.0)));
        let json = json.into_iter().flatten().map(move |(name, q)| match q {
            Value::String(text) => (name, parse(text)),
            number => (name, parse(&number.to_string())),
        });
        typed
            .chain(json)
            .filter_map(|(name, amount)| Some((name.as_str(), amount?)))
    }
}

/// A `resources` field.
#[derive(Clone, Copy)]
pub struct Requirements<'a> {
    pub requests: List<'a>,
    pub limits: List<'a>,
}

impl<'a> Requirements<'a> {
    fn typed(resources: Option<&'a ResourceRequirements>) -> Self {
        Requirements {
            requests: List::Typed(resources.and_then(|r| r.requests.as_ref())),
            limits: List::Typed(resources.and_then(|r| r.limits.as_ref())),
        }
    }

    fn json(resources: &'a Value) -> Self {
        Requirements {
            requests: List::Json(&resources["requests"]),
            limits: List::Json(&resources["limits"]),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Main,
    Sidecar,
    Init,
}

pub struct ContainerView<'a> {
    pub name: &'a str,
    pub role: Role,
    pub resources: Requirements<'a>,
}

/// What the kubelet reports of a running container.
pub struct Granted<'a> {
    pub in_force: Requirements<'a>,
    pub allocated: List<'a>,
}

/// A whole pod, as a [`Pod`] or as a JSON [`Value`].
pub trait PodView {
    /// The main containers, then the init containers in the order in which they start.
    fn containers(&self) -> impl Iterator<Item = ContainerView<'_>>;
    /// `spec.resources`, if it is present.
    fn pod_level(&self) -> Option<Requirements<'_>>;
    /// `spec.overhead`.
    fn overhead(&self) -> List<'_>;
    /// The resources in a container's status, if it reports any.
    fn granted(&self, container: &str) -> Option<Granted<'_>>;
    /// Returns the resources in the status of the whole pod, if it reports any.
    fn granted_to_pod(&self) -> Option<Granted<'_>>;
    /// Whether the kubelet has refused the current resize for good.
    fn is_resize_infeasible(&self) -> bool;
    /// `status.qosClass`.
    fn recorded_qos(&self) -> Option<&str>;
}

impl PodView for Pod {
    fn containers(&self) -> impl Iterator<Item = ContainerView<'_>> {
        let main = self.spec.iter().flat_map(|s| &s.containers).map(|c| (c, Role::Main));
        let init = self.spec.iter().flat_map(|s| s.init_containers.iter().flatten());
        let init = init.map(|c| (c, if is_sidecar(c) { Role::Sidecar } else { Role::Init }));
        main.chain(init).map(|(c, role)| ContainerView {
            name: &c.name,
            role,
            resources: Requirements::typed(c.resources.as_ref()),
        })
    }

    fn pod_level(&self) -> Option<Requirements<'_>> {
        let resources = self.spec.as_ref()?.resources.as_ref()?;
        Some(Requirements::typed(Some(resources)))
    }

    fn overhead(&self) -> List<'_> {
        List::Typed(self.spec.as_ref().and_then(|s| s.overhead.as_ref()))
    }

    fn granted(&self, container: &str) -> Option<Granted<'_>> {
        let found = status::container_statuses(self).find(|s| s.name == container)?;
        found.resources.is_some().then(|| Granted {
            in_force: Requirements::typed(found.resources.as_ref()),
            allocated: List::Typed(found.allocated_resources.as_ref()),
        })
    }

    fn granted_to_pod(&self) -> Option<Granted<'_>> {
        let status = self.status.as_ref()?;
        Some(Granted {
            in_force: Requirements::typed(Some(status.resources.as_ref()?)),
            allocated: List::Typed(status.allocated_resources.as_ref()),
        })
    }

    fn is_resize_infeasible(&self) -> bool {
        status::condition(self, "PodResizePending").is_some_and(|c| c.reason.as_deref() == Some("Infeasible"))
    }

    fn recorded_qos(&self) -> Option<&str> {
        self.status.as_ref()?.qos_class.as_deref()
    }
}

impl PodView for SlimPod {
    fn containers(&self) -> impl Iterator<Item = ContainerView<'_>> {
        let main = self
            .spec
            .iter()
            .flat_map(|s| s.containers.iter().flatten())
            .map(|c| (c, Role::Main));
        let init = self.spec.iter().flat_map(|s| s.init_containers.iter().flatten());
        let init = init.map(|c| (c, if c.is_sidecar() { Role::Sidecar } else { Role::Init }));
        main.chain(init).map(|(c, role)| ContainerView {
            name: &c.name,
            role,
            resources: Requirements::typed(c.resources.as_deref()),
        })
    }

    fn pod_level(&self) -> Option<Requirements<'_>> {
        let resources = self.spec.as_ref()?.resources.as_deref()?;
        Some(Requirements::typed(Some(resources)))
    }

    fn overhead(&self) -> List<'_> {
        List::Typed(self.spec.as_ref().and_then(|s| s.overhead.as_deref()))
    }

    fn granted(&self, container: &str) -> Option<Granted<'_>> {
        let found = slim::status::container_statuses(self).find(|s| s.name == container)?;
        found.resources.is_some().then(|| Granted {
            in_force: Requirements::typed(found.resources.as_deref()),
            allocated: List::Typed(found.allocated_resources.as_deref()),
        })
    }

    fn granted_to_pod(&self) -> Option<Granted<'_>> {
        let status = self.status.as_ref()?;
        Some(Granted {
            in_force: Requirements::typed(Some(status.resources.as_deref()?)),
            allocated: List::Typed(status.allocated_resources.as_deref()),
        })
    }

    fn is_resize_infeasible(&self) -> bool {
        slim::status::condition(self, "PodResizePending").is_some_and(|c| c.reason.as_deref() == Some("Infeasible"))
    }

    fn recorded_qos(&self) -> Option<&str> {
        self.status.as_ref()?.qos_class.as_deref()
    }
}

impl PodView for Value {
    fn containers(&self) -> impl Iterator<Item = ContainerView<'_>> {
        let spec = &self["spec"];
        let main = items(&spec["containers"]).iter().map(|c| (c, Role::Main));
        let init = items(&spec["initContainers"])
            .iter()
            .map(|c| match c["restartPolicy"].as_str() {
                Some("Always") => (c, Role::Sidecar),
                _ => (c, Role::Init),
            });
        main.chain(init).map(|(c, role)| ContainerView {
            name: c["name"].as_str().unwrap_or_default(),
            role,
            resources: Requirements::json(&c["resources"]),
        })
    }

    fn pod_level(&self) -> Option<Requirements<'_>> {
        let resources = &self["spec"]["resources"];
        resources.is_object().then(|| Requirements::json(resources))
    }

    fn overhead(&self) -> List<'_> {
        List::Json(&self["spec"]["overhead"])
    }

    fn granted(&self, container: &str) -> Option<Granted<'_>> {
        let status = &self["status"];
        let mut all = items(&status["containerStatuses"])
            .iter()
            .chain(items(&status["initContainerStatuses"]).iter());
        let found = all.find(|s| s["name"] == container)?;
        found["resources"].is_object().then(|| Granted {
            in_force: Requirements::json(&found["resources"]),
            allocated: List::Json(&found["allocatedResources"]),
        })
    }

    fn granted_to_pod(&self) -> Option<Granted<'_>> {
        let status = &self["status"];
        status["resources"].is_object().then(|| Granted {
            in_force: Requirements::json(&status["resources"]),
            allocated: List::Json(&status["allocatedResources"]),
        })
    }

    fn is_resize_infeasible(&self) -> bool {
        items(&self["status"]["conditions"])
            .iter()
            .any(|c| c["type"] == "PodResizePending" && c["reason"] == "Infeasible")
    }

    fn recorded_qos(&self) -> Option<&str> {
        self["status"]["qosClass"].as_str()
    }
}
