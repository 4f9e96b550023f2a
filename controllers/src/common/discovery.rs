//! A kind of the API, and the one that a definition defines. [`super::served`] lists all that the server has.
use super::definition::Definition;
use keelson_client::GroupVersionResource;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kind {
    pub gvr: GroupVersionResource,
    pub kind: String,
    pub namespaced: bool,
    /// Whether all at once can be deleted.
    pub delete_collection: bool,
}

impl Kind {
    pub fn api_version(&self) -> String {
        if self.gvr.group.is_empty() {
            self.gvr.version.clone()
        } else {
            format!("{}/{}", self.gvr.group, self.gvr.version)
        }
    }
}

/// The kind that a definition defines, once it is served.
pub fn custom(crd: &Definition) -> Option<Kind> {
    let mut conditions = crd.status.iter().flat_map(|s| s.conditions.iter().flatten());
    let established = conditions.any(|c| c.kind == "Established" && c.status == "True");
    if !established || crd.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let served = crd.spec.versions.iter().filter(|v| v.served);
    let version = served.clone().find(|v| v.storage).or_else(|| served.clone().next())?;
    Some(Kind {
        gvr: GroupVersionResource {
            group: crd.spec.group.clone(),
            version: version.name.clone(),
            resource: crd.spec.names.plural.clone(),
        },
        kind: crd.spec.names.kind.clone(),
        namespaced: crd.spec.scope == "Namespaced",
        delete_collection: true,
    })
}
