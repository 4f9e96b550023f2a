//! Lets every authenticated user call `insight.keelson.io`, which shows only what they may read anyway.

use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use serde_json::json;
use std::sync::Arc;

const NAME: &str = "keelson:insight";
const RBAC: &str = "rbac.authorization.k8s.io";

/// Creates the role and its binding where they are missing. Edits of them stay.
pub async fn grant(objects: &Arc<dyn Objects>) -> Result<(), ApiError> {
    let role =
        json!({"rules": [{"apiGroups": [keelson_insight::GROUP], "resources": ["*"], "verbs": ["get", "list"]}]});
    let binding = json!({
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": NAME},
        "subjects": [{"apiGroup": RBAC, "kind": "Group", "name": "system:authenticated"}],
    });
    for (plural, mut object) in [("clusterroles", role), ("clusterrolebindings", binding)] {
        let resource = keelson_kinds::require(RBAC, "v1", plural)?;
        if objects.get(resource, "", NAME).await?.is_none() {
            keelson_kinds::stored::set_gvk(resource, &mut object);
            object["metadata"] = json!({"name": NAME});
            super::ensure(
                objects,
                vec![super::Wanted {
                    resource,
                    namespace: "",
                    object,
                }],
            )
            .await?;
        }
    }
    Ok(())
}
