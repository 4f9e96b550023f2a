//! What pods ask for and what nodes have, as integers.
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity as ApiQuantity;
use keelson_machinery::quantity::Quantity;
use std::collections::BTreeMap;

/// CPU assumed for scoring when a container requests none, in millicores (upstream `DefaultMilliCPURequest`).
pub const DEFAULT_MILLI_CPU: i64 = 100;
/// Memory assumed for scoring when a container requests none, in bytes (upstream `DefaultMemoryRequest`).
pub const DEFAULT_MEMORY_BYTES: i64 = 200 * 1024 * 1024;

type List = BTreeMap<String, ApiQuantity>;

/// A vector of resource amounts. CPU is in millicores, the rest in whole units.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resources {
    pub milli_cpu: i64,
    pub memory_bytes: i64,
    pub ephemeral_storage_bytes: i64,
    pub pods: i64,
    /// Extended resources, huge pages and the like, by name.
    pub scalars: BTreeMap<String, i64>,
}

fn parse(q: &ApiQuantity) -> Quantity {
    // The API server validates quantities; one that does not parse counts as nothing.
    Quantity::parse(&q.0).unwrap_or_default()
}

impl Resources {
    pub(crate) fn from_list(list: &List) -> Self {
        Self::from_quantities(list.iter().map(|(name, q)| (name.as_str(), parse(q))))
    }

    fn from_quantities<'a>(list: impl Iterator<Item = (&'a str, Quantity)>) -> Self {
        let mut r = Resources::default();
        for (name, q) in list {
            match name {
                "cpu" => r.milli_cpu = q.milli_value(),
                "memory" => r.memory_bytes = q.value(),
                "ephemeral-storage" => r.ephemeral_storage_bytes = q.value(),
                "pods" => r.pods = q.value(),
                _ => {
                    r.scalars.insert(name.to_owned(), q.value());
                }
            }
        }
        r
    }

    /// The amount of the resource with this name.
    pub fn get(&self, name: &str) -> i64 {
        match name {
            "cpu" => self.milli_cpu,
            "memory" => self.memory_bytes,
            "ephemeral-storage" => self.ephemeral_storage_bytes,
            "pods" => self.pods,
            _ => self.scalars.get(name).copied().unwrap_or(0),
        }
    }

    pub(crate) fn add(&mut self, other: &Resources) {
        self.milli_cpu = self.milli_cpu.saturating_add(other.milli_cpu);
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
        self.ephemeral_storage_bytes = self
            .ephemeral_storage_bytes
            .saturating_add(other.ephemeral_storage_bytes);
        for (k, v) in &other.scalars {
            let e = self.scalars.entry(k.clone()).or_default();
            *e = e.saturating_add(*v);
        }
    }

    pub(crate) fn sub(&mut self, other: &Resources) {
        self.milli_cpu -= other.milli_cpu;
        self.memory_bytes -= other.memory_bytes;
        self.ephemeral_storage_bytes -= other.ephemeral_storage_bytes;
        for (k, v) in &other.scalars {
            if let Some(e) = self.scalars.get_mut(k) {
                *e -= *v;
            }
        }
    }

    /// Whether an addition has overflowed.
    pub(crate) fn is_saturated(&self) -> bool {
        let fixed = [self.milli_cpu, self.memory_bytes, self.ephemeral_storage_bytes];
        fixed.iter().chain(self.scalars.values()).any(|v| *v == i64::MAX)
    }

    /// Whether nothing is asked for.
    pub fn is_zero(&self) -> bool {
        self.milli_cpu == 0
            && self.memory_bytes == 0
            && self.ephemeral_storage_bytes == 0
            && self.scalars.values().all(|v| *v == 0)
    }
}

/// One container's request for one extended resource.
#[derive(Debug)]
pub struct ExtendedRequest {
    pub resource: String,
    pub count: i64,
    pub container_name: String,
    /// The container's position. Init containers come first.
    pub container_index: usize,
    /// The resource's position among the container's requests, ordered by name.
    pub resource_index: usize,
    /// Whether the container ends before the next one starts.
    pub is_short_lived: bool,
}

/// Returns the requests for extended resources, in the order in which the containers start.
pub fn extended_requests(spec: &PodSpec) -> Vec<ExtendedRequest> {
    let init_containers = spec.init_containers.as_deref().unwrap_or_default();
    let mut found = Vec::new();
    for (container_index, container) in init_containers.iter().chain(&spec.containers).enumerate() {
        let requests = container
            .resources
            .iter()
            .flat_map(|resources| resources.requests.iter().flatten());
        for (resource_index, (resource, quantity)) in requests.enumerate() {
            if resource.contains('/')
                && let count @ 1.. = parse(quantity).value()
            {
                found.push(ExtendedRequest {
                    resource: resource.clone(),
                    count,
                    container_name: container.name.clone(),
                    container_index,
                    resource_index,
                    is_short_lived: container_index < init_containers.len() && !keelson_pods::is_sidecar(container),
                });
            }
        }
    }
    found
}

/// What a pod asks of a node, or still holds there during a resize. `with_defaults` fills in absent requests as
/// scoring wants them.
pub fn pod_requests(pod: &Pod, with_defaults: bool) -> Resources {
    let mut defaults = vec![
        ("cpu", Quantity::from_milli(DEFAULT_MILLI_CPU)),
        ("memory", Quantity::from_units(DEFAULT_MEMORY_BYTES)),
    ];
    // A pod with pod-level requests gets a default only for a resource that it names nowhere.
    let pod_level = pod
        .spec
        .as_ref()
        .and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    if pod_level.is_some_and(|requests| !requests.is_empty()) {
        let named = keelson_pods::requests(pod, keelson_pods::Options::default());
        defaults.retain(|(name, _)| !named.contains_key(name));
    }
    let options = keelson_pods::Options {
        use_status: true,
        exclude_overhead: false,
        container_defaults: if with_defaults { &defaults } else { &[] },
    };
    let requests = keelson_pods::requests(pod, options);
    Resources::from_quantities(requests.into_iter().map(|(name, (quantity, _))| (name, quantity)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(v: serde_json::Value) -> Pod {
        serde_json::from_value(serde_json::json!({"spec": v})).unwrap()
    }

    #[test]
    fn init_containers_count_by_peak_and_sidecars_by_sum() {
        let p = pod(serde_json::json!({
            "containers": [
                {"name": "a", "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}}},
                {"name": "b", "resources": {"requests": {"cpu": "0.2"}}}],
            "initContainers": [
                {"name": "side", "restartPolicy": "Always", "resources": {"requests": {"cpu": "50m"}}},
                {"name": "i", "resources": {"requests": {"cpu": "1", "example.com/gpu": "2"}}}],
            "overhead": {"cpu": "10m"}
        }));
        let r = pod_requests(&p, false);
        assert_eq!(r.milli_cpu, 1050 + 10);
        assert_eq!(r.memory_bytes, 64 << 20);
        assert_eq!(r.scalars.get("example.com/gpu"), Some(&2));
    }

    #[test]
    fn defaults_are_per_container() {
        let p = pod(serde_json::json!({"containers": [{"name": "a"}, {"name": "b"}]}));
        assert!(pod_requests(&p, false).is_zero());
        let r = pod_requests(&p, true);
        assert_eq!((r.milli_cpu, r.memory_bytes), (200, 400 << 20));
    }

    #[test]
    fn pod_level_requests_override_the_sum() {
        let p = pod(serde_json::json!({
            "containers": [{"name": "a", "resources": {"requests": {"cpu": "100m"}}}],
            "resources": {"requests": {"cpu": "2"}}}));
        assert_eq!(pod_requests(&p, false).milli_cpu, 2000);
    }
}
