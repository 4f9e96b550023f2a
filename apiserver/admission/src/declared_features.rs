//! The plugin NodeDeclaredFeatureValidator, which refuses an update of a pod that its kubelet could not carry out.
use crate::{Plugin, Request, core_object};
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use keelson_pods::declared_features::needed_to_update;
use serde_json::Value;
use std::sync::Arc;

/// The plugin that compares what an update needs with the features that the pod's node declares.
pub struct DeclaredFeatureValidator(pub Arc<dyn Objects>);

#[async_trait::async_trait]
impl Plugin for DeclaredFeatureValidator {
    fn name(&self) -> &'static str {
        "NodeDeclaredFeatureValidator"
    }

    async fn validate(&self, request: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        let Some(old) = request.old.filter(|_| request.is("", "pods", "resize")) else {
            return Ok(());
        };
        let node_name = text(&pod["spec"]["nodeName"]);
        let mut needed = needed_to_update(&old["spec"], &pod["spec"]);
        if node_name.is_empty() || needed.is_empty() {
            return Ok(());
        }
        let Some(node) = core_object(&self.0, "nodes", "", node_name).await? else {
            return Err(request.forbidden(pod, &format!("node {node_name:?} not found")));
        };
        needed.retain(|feature| {
            items(&node["status"]["declaredFeatures"])
                .iter()
                .all(|declared| declared != feature)
        });
        if needed.is_empty() {
            return Ok(());
        }
        let message = format!(
            "pod update requires features {} which are not available on node {node_name:?}",
            needed.join(", ")
        );
        Err(request.forbidden(pod, &message))
    }
}
