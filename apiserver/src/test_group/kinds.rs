//! The kinds of the group. They are custom kinds whose definitions are built in, so no client can change or delete those.

use super::{GROUP, VERSION};
use keelson_kinds::{Kind, custom, stored};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::entries;
use serde_json::json;
use std::sync::Arc;

pub const FAULTS: &str = "faults";
pub const RESETS: &str = "resets";
pub const SAVES: &str = "saves";

pub fn all() -> Result<Vec<Arc<Kind>>, ApiError> {
    let versions = keelson_yaml::parse(include_bytes!("definitions.yaml")).map_err(ApiError::internal)?;
    let definition_kind = crate::crd::kind()?;
    let mut kinds = Vec::new();
    for (kind, version) in entries(&versions) {
        let mut version = version.clone();
        version["name"] = VERSION.into();
        version["served"] = true.into();
        version["storage"] = true.into();
        let singular = kind.to_lowercase();
        let names = json!({"kind": kind, "listKind": format!("{kind}List"), "singular": singular, "plural": format!("{singular}s")});
        let definition = json!({
            "metadata": {"name": format!("{singular}s.{GROUP}")},
            "spec": {"group": GROUP, "names": names, "scope": "Cluster", "versions": [version]},
            "status": {"acceptedNames": names, "conditions": [{"type": "Established", "status": "True"}]},
        });
        let stored_definition = stored::to_bytes(definition_kind, definition.clone())?.into();
        kinds.extend(custom::kinds(&definition, &stored_definition, &[], None));
    }
    Ok(kinds)
}
