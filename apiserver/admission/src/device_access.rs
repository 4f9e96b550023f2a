//! Administrative access to devices, which reaches devices that others use, needs a label on the claim's namespace
//! (upstream: pkg/registry/resource, AuthorizedForAdmin).
use super::{Plugin, Request, core_object};
use keelson_kinds::objects::Objects;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::sync::Arc;

const GROUP: &str = "resource.k8s.io";
const LABEL: &str = "resource.kubernetes.io/admin-access";

pub struct AdminAccess(pub Arc<dyn Objects>);

/// The path of the first field that asks for administrative access.
fn asking_field(r: &Request<'_>, object: &Value) -> Option<String> {
    let spec = match (&*r.resource.plural, r.subresource) {
        ("resourceclaims", "") => &object["spec"],
        ("resourceclaimtemplates", "") => &object["spec"]["spec"],
        ("resourceclaims", "status") => {
            let results = items(&object["status"]["allocation"]["devices"]["results"]);
            let i = results.iter().position(|result| result["adminAccess"] == true)?;
            return Some(format!("status.allocation.devices.results[{i}].adminAccess"));
        }
        _ => return None,
    };
    let i = items(&spec["devices"]["requests"])
        .iter()
        .position(|request| request["exactly"]["adminAccess"] == true)?;
    Some(format!("spec.devices.requests[{i}].adminAccess"))
}

#[async_trait::async_trait]
impl Plugin for AdminAccess {
    fn name(&self) -> &'static str {
        "DeviceAdminAccess"
    }

    async fn validate(&self, r: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        if r.resource.group != GROUP || r.old.is_some_and(|old| asking_field(r, old).is_some()) {
            return Ok(());
        }
        let Some(field) = asking_field(r, object) else {
            return Ok(());
        };
        let namespace = core_object(&self.0, "namespaces", "", r.namespace).await?;
        if namespace.is_some_and(|n| n["metadata"]["labels"][LABEL] == "true") {
            return Ok(());
        }
        let why = format!("admin access to devices requires the `{LABEL}: true` label on the containing namespace");
        let name = text(&object["metadata"]["name"]);
        Err(ApiError::invalid(
            GROUP,
            &r.resource.kind,
            name,
            &[FieldError::forbidden(field, &why)],
        ))
    }
}
