//! Objects for tests.
use crate::framework::HOSTNAME;
use crate::offline::Simulator;
use serde_json::{Value, json};

pub const ZONE: &str = "topology.kubernetes.io/zone";
pub const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
pub const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub trait With {
    /// Sets the field at a path such as `spec.priority`.
    fn with(self, path: &str, value: impl Into<Value>) -> Self;
}

impl With for Value {
    fn with(mut self, path: &str, value: impl Into<Value>) -> Self {
        *path.split('.').fold(&mut self, |at, field| &mut at[field]) = value.into();
        self
    }
}

/// A node with 4 CPUs. An empty zone is none.
pub fn node(name: &str, zone: &str) -> Value {
    let labels = if zone.is_empty() {
        json!({HOSTNAME: name})
    } else {
        json!({HOSTNAME: name, ZONE: zone})
    };
    json!({"kind": "Node", "metadata": {"name": name, "labels": labels},
        "status": {"allocatable": {"cpu": "4", "memory": "8Gi", "pods": "110"}}})
}

/// A pod of the namespace `d`. Its label `app` is its name up to the first hyphen.
pub fn pod(name: &str, cpu: &str) -> Value {
    json!({"kind": "Pod", "metadata": {"namespace": "d", "name": name, "labels": {"app": name.split('-').next()}},
        "spec": {"containers": [{"name": "c", "image": "big", "resources": {"requests": {"cpu": cpu}}}]}})
}

pub fn on(node: &str, name: &str, cpu: &str) -> Value {
    pod(name, cpu).with("spec.nodeName", node)
}

pub fn service(app: &str) -> Value {
    json!({"kind": "Service", "metadata": {"namespace": "d", "name": app}, "spec": {"selector": {"app": app}}})
}

pub fn term(app: &str, key: &str) -> Value {
    json!({"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": key})
}

pub fn spread(app: &str, key: &str) -> Value {
    term(app, key)
        .with("maxSkew", 1)
        .with("whenUnsatisfiable", "DoNotSchedule")
}

/// A cluster of these objects. `plugin_config` is the content of the list `pluginConfig`, in YAML.
pub fn simulator(plugin_config: &str, objects: &[Value]) -> Simulator {
    let config = format!(
        "{{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration, \
         profiles: [{{pluginConfig: [{plugin_config}]}}]}}"
    );
    let mut simulator = Simulator::new(Some(&config)).unwrap();
    objects
        .iter()
        .for_each(|object| simulator.add(&object.to_string()).unwrap());
    simulator
}
