//! The resources that the node has agreed to give to a pod's containers (KEP-1287). They differ from those of the
//! specification while a resize waits for room. The pod's own status keeps them over a restart of the agent.
use super::PodExt;
use super::resources::{Amounts, parse, pod_limits};
use k8s_openapi::api::core::v1::{Container, ContainerStatus, Pod, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use keelson_machinery::quantity::Format;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name under which [`Resources`] has the pod-level resources. No container can have it.
const POD_LEVEL: &str = "";

/// By container name.
pub type Resources = BTreeMap<String, Option<ResourceRequirements>>;

/// What the specification wants.
pub fn wanted(pod: &Pod) -> Resources {
    pod.containers()
        .map(|c| (c.name.clone(), c.resources.clone()))
        .chain([(POD_LEVEL.to_owned(), pod.spec().resources.clone())])
        .collect()
}

/// Statuses of containers that run.
fn running(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let all = keelson_pods::status::container_statuses(pod);
    all.filter(|s| s.state.as_ref().is_some_and(|s| s.running.is_some()))
}

/// Whether the pod's status says that the container of that id runs.
pub fn knows(pod: &Pod, id: &str) -> bool {
    running(pod).any(|s| s.container_id.as_deref().is_some_and(|known| known.ends_with(id)))
}

/// What the node agreed to last, by the pod's status. A container that does not run has what it wants.
pub fn told(pod: &Pod) -> Resources {
    let of = |c: &Container| {
        let s = running(pod).find(|s| s.name == c.name)?;
        let mut limits = s.resources.as_ref()?.limits.clone();
        if let Some(limits) = limits.as_mut().filter(|_| pod.spec().resources.is_some()) {
            // A status also shows the limits that the container inherits from its pod.
            limits.retain(|name, _| {
                c.resources
                    .iter()
                    .flat_map(|r| &r.limits)
                    .any(|own| own.contains_key(name))
            });
        }
        Some(ResourceRequirements {
            requests: s.allocated_resources.clone(),
            limits,
            claims: c.resources.as_ref().and_then(|r| r.claims.clone()),
        })
    };
    pod.containers()
        .map(|c| (c.name.clone(), of(c).or_else(|| c.resources.clone())))
        .chain([(POD_LEVEL.to_owned(), reported_pod_level(pod))])
        .collect()
}

/// Returns what a pod has as a whole, with its overhead, as its status shows it.
pub fn of_whole_pod(pod: &Pod) -> ResourceRequirements {
    let to_api = |list: keelson_pods::ResourceList| {
        let entries = list
            .iter()
            .map(|(name, (quantity, format))| (name.to_string(), Quantity(quantity.to_text(*format))));
        (!list.is_empty()).then(|| entries.collect())
    };
    let enforced = pod_limits(pod);
    let mut limits = keelson_pods::limits(pod, Default::default());
    limits.retain(|name, _| match *name {
        "cpu" => enforced.cpu_quota_us > 0,
        "memory" => enforced.memory_bytes > 0,
        _ => true,
    });
    ResourceRequirements {
        requests: to_api(keelson_pods::requests(pod, Default::default())),
        limits: to_api(limits),
        claims: None,
    }
}

/// Returns the pod-level resources from which [`of_whole_pod`] has made the pod's status.
fn reported_pod_level(pod: &Pod) -> Option<ResourceRequirements> {
    let mut resources = pod.spec().resources.clone()?;
    let Some((status, reported)) = pod
        .status
        .as_ref()
        .and_then(|status| Some((status, status.resources.as_ref()?)))
    else {
        return Some(resources);
    };
    for (own, reported) in [
        (&mut resources.requests, &status.allocated_resources),
        (&mut resources.limits, &reported.limits),
    ] {
        for (name, format) in [("cpu", Format::DecimalSi), ("memory", Format::BinarySi)] {
            let amount = |list: &Option<BTreeMap<String, Quantity>>| list.as_ref()?.get(name).map(parse);
            if let Some(own) = own
                && own.remove(name).is_some()
                && let Some(total) = amount(reported)
            {
                let overhead = amount(&pod.spec().overhead).unwrap_or_default();
                own.insert(name.into(), Quantity(total.saturating_sub(overhead).to_text(format)));
            }
        }
    }
    Some(resources)
}

/// Whether a container gets the same by both; of what can be resized, CPU and memory.
pub fn same(a: Option<&ResourceRequirements>, b: Option<&ResourceRequirements>) -> bool {
    Amounts::of(a) == Amounts::of(b)
}

/// The pod with these resources instead of its own.
pub fn applied(pod: &Arc<Pod>, resources: &Resources) -> Arc<Pod> {
    let differs = |c: &Container| {
        let agreed = resources.get(&c.name);
        agreed.is_some_and(|r| !same(r.as_ref(), c.resources.as_ref()))
    };
    let pod_level = resources.get(POD_LEVEL).unwrap_or(&pod.spec().resources);
    if !pod.containers().any(differs) && same(pod_level.as_ref(), pod.spec().resources.as_ref()) {
        return pod.clone();
    }
    let mut changed = Pod::clone(pod);
    if let Some(spec) = &mut changed.spec {
        spec.resources.clone_from(pod_level);
        for c in spec
            .containers
            .iter_mut()
            .chain(spec.init_containers.iter_mut().flatten())
        {
            if let Some(agreed) = resources.get(&c.name) {
                c.resources = agreed.clone();
            }
        }
    }
    Arc::new(changed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_status_keeps_what_was_agreed() {
        let pod: Pod = serde_json::from_value(json!({
            "spec": {"containers": [
                {"name": "a", "resources": {"requests": {"cpu": "2"}, "limits": {"cpu": "4"}}},
                {"name": "b", "resources": {"requests": {"cpu": "1"}}}]},
            "status": {"containerStatuses": [{"name": "a", "image": "", "imageID": "", "ready": true, "restartCount": 0,
                "state": {"running": {}}, "allocatedResources": {"cpu": "500m"},
                "resources": {"requests": {"cpu": "500m"}, "limits": {"cpu": "1"}}}]}}))
        .unwrap();
        let pod = Arc::new(pod);
        let seen = applied(&pod, &told(&pod));
        let amounts = |i: usize| Amounts::of(seen.spec().containers[i].resources.as_ref());
        assert_eq!((amounts(0).cpu_request_milli, amounts(0).cpu_limit_milli), (500, 1000));
        assert_eq!(amounts(1).cpu_request_milli, 1000, "not started yet");
        assert!(
            Arc::ptr_eq(&pod, &applied(&pod, &wanted(&pod))),
            "nothing is copied for nothing"
        );
    }
}
