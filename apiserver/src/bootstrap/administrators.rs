//! The rights of the administrators' group: a binding to `cluster-admin`, and exemption from flow control.
//!
//! Both are written once in a cluster's life, so that deleting them withdraws the rights for good. An annotation of the
//! Namespace `kube-system`, written last, records that they were.

use super::{Wanted, ensure};
use keelson_kinds::objects::Objects;
use keelson_kinds::require;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use serde_json::json;
use std::sync::Arc;

const GRANTED: &str = "keelson.io/administrators-granted";
const RBAC: &str = "rbac.authorization.k8s.io";

/// Grants them to `group`, unless that was done before.
pub async fn grant(objects: &Arc<dyn Objects>, group: &str) -> Result<(), ApiError> {
    let namespaces = require("", "v1", "namespaces")?;
    let system = objects.get(namespaces, "", "kube-system").await?;
    let Some(mut system) = system.filter(|system| meta::annotation(system, GRANTED).is_none()) else {
        return Ok(());
    };
    let binding = json!({
        "apiVersion": format!("{RBAC}/v1"), "kind": "ClusterRoleBinding", "metadata": {"name": group},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"apiGroup": RBAC, "kind": "Group", "name": group}],
    });
    let schema = json!({
        "apiVersion": "flowcontrol.apiserver.k8s.io/v1", "kind": "FlowSchema",
        "metadata": {"name": group.replace(':', "-")},
        "spec": {"matchingPrecedence": 2, "priorityLevelConfiguration": {"name": "exempt"}, "rules": [{
            "subjects": [{"kind": "Group", "group": {"name": group}}],
            "resourceRules": [{
                "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": true,
            }],
            "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
        }]},
    });
    let wanted = [
        (require(RBAC, "v1", "clusterrolebindings")?, binding),
        (require("flowcontrol.apiserver.k8s.io", "v1", "flowschemas")?, schema),
    ];
    let wanted = wanted.map(|(resource, object)| Wanted {
        resource,
        namespace: "",
        object,
    });
    ensure(objects, wanted.into()).await?;
    meta::set_annotation(&mut system, GRANTED, group);
    objects.update(namespaces, "", "kube-system", system).await.map(drop)
}
