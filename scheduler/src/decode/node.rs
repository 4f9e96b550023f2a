//! Decodes nodes.
use super::{Interner, wire};
use crate::framework::{Node, Resources};
use k8s_openapi::api::core::v1::{ContainerImage, Taint};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default, Deserialize)]
#[serde(default)]
struct WireNode<'a> {
    #[serde(borrow)]
    metadata: wire::Metadata<'a>,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
struct Spec {
    taints: Option<Vec<Taint>>,
    unschedulable: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    declared_features: Option<Vec<String>>,
    allocatable: Option<BTreeMap<String, Quantity>>,
    capacity: Option<BTreeMap<String, Quantity>>,
    images: Option<Vec<ContainerImage>>,
}

#[derive(Default)]
pub struct NodeDecoder {
    keeps_json: bool,
    strings: Interner<str>,
}

impl NodeDecoder {
    pub fn new(keeps_json: bool) -> Self {
        NodeDecoder {
            keeps_json,
            ..Self::default()
        }
    }

    /// The node and its resourceVersion.
    pub fn decode(&mut self, json: &str) -> serde_json::Result<(Arc<Node>, String)> {
        let WireNode { metadata, spec, status } = serde_json::from_str(json)?;
        let mut images = BTreeMap::new();
        for image in status.images.iter().flatten() {
            for name in image.names.iter().flatten() {
                images
                    .entry(self.strings.text(name))
                    .or_insert(image.size_bytes.unwrap_or(0));
            }
        }
        let mut allocatable = status.allocatable.or(status.capacity).unwrap_or_default();
        // Most nodes report huge pages that they do not have.
        allocatable.retain(|_, amount| amount.0 != "0");
        let node = Node {
            name: self.strings.text(&metadata.name),
            labels: self.strings.labels(metadata.labels)?,
            taints: spec.taints.unwrap_or_default(),
            unschedulable: spec.unschedulable == Some(true),
            allocatable: Resources::from_list(&allocatable),
            declared_features: status
                .declared_features
                .iter()
                .flatten()
                .map(|name| self.strings.text(name))
                .collect(),
            images: images.into_iter().collect(),
            json: self.keeps_json.then(|| json.into()),
        };
        Ok((Arc::new(node), metadata.resource_version))
    }
}
