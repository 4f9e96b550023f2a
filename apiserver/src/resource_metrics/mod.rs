//! `metrics.k8s.io/v1beta1`: the CPU and memory usage of nodes and pods, read from the kubelets when a client asks.
//!
//! Its APIService is a placeholder, which an installer may take over (`aggregation/placeholder.rs`). While that
//! APIService names a Service, the catalogue sends the requests there.
//!
//! Invariants: no kubelet is called and no reading is kept while nobody asks; discovery never depends on a kubelet.

mod reading;
mod schemas;
mod scraper;

use crate::cacher::ListOptions;
use crate::registry::Registry;
use crate::streaming::Streaming;
use futures::future::join_all;
use keelson_api_common::computed::Resource;
use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::quantity::{Format, Quantity};
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, resources, time};
pub use reading::Usage;
pub use schemas::described_kinds;
use scraper::Scraper;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

pub const GROUP: &str = "metrics.k8s.io";
pub const VERSION: &str = "v1beta1";

/// The plural of each is also that of the core resource that it measures.
pub static RESOURCES: [Resource; 2] = [
    Resource {
        plural: "nodes",
        kind: "NodeMetrics",
        namespaced: false,
    },
    Resource {
        plural: "pods",
        kind: "PodMetrics",
        namespaced: true,
    },
];

/// A NodeMetrics or PodMetrics object without `kind` and `apiVersion`, and its total usage.
pub struct Measured {
    pub object: Value,
    pub total: Usage,
}

/// Measures nodes and pods.
pub struct ResourceMetrics {
    registry: Arc<Registry>,
    scraper: Scraper,
}

impl ResourceMetrics {
    pub fn new(registry: Arc<Registry>, streaming: Arc<Streaming>) -> Self {
        ResourceMetrics {
            scraper: Scraper::new(registry.clone(), streaming),
            registry,
        }
    }

    /// The metrics of the selected nodes or pods. Those without figures are left out.
    pub async fn list(&self, resource: &Resource, mut selection: ListOptions) -> Result<Vec<Measured>, ApiError> {
        if resource.namespaced {
            selection
                .fields
                .terms
                .push(("status.phase".into(), true, "Running".into()));
        }
        let page = self
            .registry
            .cacher(core_kind(resource.plural)?)?
            .list(&selection)
            .await?;
        match resource.namespaced {
            true => self.pods(&page.items).await,
            false => Ok(self.nodes(&page.items).await),
        }
    }

    async fn nodes(&self, nodes: &[Arc<Object>]) -> Vec<Measured> {
        let reports = join_all(nodes.iter().map(|node| self.scraper.report(&node.meta.name))).await;
        let measured = nodes.iter().zip(reports).filter_map(|(node, report)| {
            let total = report.node?;
            Some(Measured::new(node, total, "usage", total.quantities()))
        });
        measured.collect()
    }

    async fn pods(&self, pods: &[Arc<Object>]) -> Result<Vec<Measured>, ApiError> {
        let pod_type = resources::type_of("", "v1", "Pod").ok_or_else(|| ApiError::internal("no such type: Pod"))?;
        let hosts = pods
            .iter()
            .map(|pod| codec::field_at(pod_type, &pod.raw(), &["spec", "nodeName"]));
        let hosts: Vec<String> = hosts.collect::<Result<_, _>>().map_err(ApiError::internal)?;
        let nodes: BTreeSet<&String> = hosts.iter().filter(|host| !host.is_empty()).collect();
        let reports = join_all(nodes.iter().map(|node| self.scraper.report(node))).await;
        let reports: HashMap<_, _> = nodes.into_iter().zip(reports).collect();
        let measured = pods.iter().zip(&hosts).filter_map(|(pod, host)| {
            let key = (pod.meta.namespace.to_string(), pod.meta.name.to_string());
            let containers = reports.get(host)?.pods.get(&key)?;
            let total = containers.values().copied().reduce(Usage::plus)?;
            let each = containers
                .iter()
                .map(|(name, usage)| json!({"name": name, "usage": usage.quantities()}));
            Some(Measured::new(pod, total, "containers", each.collect()))
        });
        Ok(measured.collect())
    }
}

fn core_kind(plural: &str) -> Result<&'static Arc<Kind>, ApiError> {
    keelson_kinds::require("", "v1", plural)
}

impl Measured {
    fn new(of: &Object, total: Usage, field: &str, figures: Value) -> Self {
        let now = jiff::Timestamp::now();
        let mut metadata = json!({"name": &*of.meta.name, "creationTimestamp": time::format(now)});
        if !of.meta.namespace.is_empty() {
            metadata["namespace"] = (&*of.meta.namespace).into();
        }
        if of.meta.labels.iter().next().is_some() {
            metadata["labels"] = of.meta.labels.iter().collect();
        }
        let object = json!({
            "metadata": metadata,
            "timestamp": time::format(jiff::Timestamp::from_millisecond(total.at_ms).unwrap_or(now)),
            "window": format!("{}s", total.window_ms as f64 / 1e3),
            field: figures,
        });
        Measured { object, total }
    }
}

impl Usage {
    /// `cpu` and `memory` as the API writes them.
    pub fn quantities(&self) -> Value {
        let cpu = Quantity {
            nanos: self.cpu_nanocores.into(),
        };
        let memory = Quantity::from_units(self.memory_bytes);
        json!({"cpu": cpu.to_text(Format::DecimalSi), "memory": memory.to_text(Format::BinarySi)})
    }
}
