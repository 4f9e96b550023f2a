//! PodTopologyLabels: a pod learns zone and region of its node, at its binding or when it is created on the node
//! (upstream: plugin/pkg/admission/podtopologylabels).
use super::{Operation, Plugin, Request};
use keelson_kinds::objects::Objects;
use keelson_machinery::tree::text;
use keelson_machinery::{meta, status::ApiError};
use serde_json::Value;
use std::sync::Arc;

const LABELS: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

pub struct PodTopologyLabels {
    objects: Arc<dyn Objects>,
}

impl PodTopologyLabels {
    pub fn new(objects: Arc<dyn Objects>) -> Self {
        PodTopologyLabels { objects }
    }
}

#[async_trait::async_trait]
impl Plugin for PodTopologyLabels {
    fn name(&self) -> &'static str {
        "PodTopologyLabels"
    }

    async fn mutate(&self, r: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        if r.operation != Operation::Create {
            return Ok(());
        }
        let node = if r.is("", "pods", "") {
            text(&object["spec"]["nodeName"])
        } else if r.is("", "pods", "binding") && object["target"]["kind"] == "Node" {
            text(&object["target"]["name"])
        } else {
            ""
        };
        if node.is_empty() {
            return Ok(());
        }
        // Without a Node there is nothing to learn.
        let labels = self
            .objects
            .known_labels(keelson_kinds::require("", "v1", "nodes")?, node, &LABELS)
            .await?;
        for (key, value) in labels.into_iter().flatten() {
            meta::set_label(object, key, &value);
        }
        Ok(())
    }
}
