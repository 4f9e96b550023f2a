//! A rollback by annotation, which remains of the field `rollbackTo` of older API versions. Pure.
use super::plan::spec;
use super::revision::{DEPRECATED_ROLLBACK, HASH_LABEL, is_own, revision};
use super::template::has_template;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use keelson_client::ObjectExt;
use std::sync::Arc;

const NOT_FOUND: &str = "DeploymentRollbackRevisionNotFound";

/// The outcome of a request for a rollback.
pub struct Rollback {
    /// Without the request, and with the template of the revision if there is one.
    pub deployment: Deployment,
    /// Type, reason and message.
    pub event: (&'static str, &'static str, String),
}

/// `None` if `d` requests no rollback, or must not have one now.
pub fn requested(d: &Deployment, sets: &[Arc<ReplicaSet>]) -> Option<Rollback> {
    let wanted: i64 = d.annotation(DEPRECATED_ROLLBACK)?.parse().ok()?;
    if d.is_deleting() || spec(d).paused == Some(true) {
        return None;
    }
    let numbered = sets.iter().filter(|rs| revision(rs) > 0);
    let found = numbered
        .filter(|rs| {
            if wanted == 0 {
                !has_template(rs, d)
            } else {
                revision(rs) == wanted
            }
        })
        .max_by_key(|rs| revision(rs));
    let mut deployment = d.clone();
    deployment.metadata.managed_fields = None;
    deployment.metadata.annotations.as_mut()?.remove(DEPRECATED_ROLLBACK);
    let name = d.name();
    let event = match found {
        None if wanted == 0 => ("Warning", NOT_FOUND, "Unable to find last revision.".to_owned()),
        None => (
            "Warning",
            NOT_FOUND,
            "Unable to find the revision to rollback to.".to_owned(),
        ),
        Some(rs) if has_template(rs, d) => {
            let message = format!("The rollback revision contains the same template as current deployment {name:?}");
            ("Warning", "DeploymentRollbackTemplateUnchanged", message)
        }
        Some(rs) => {
            restore(&mut deployment, rs)?;
            let message = format!("Rolled back deployment {name:?} to revision {}", revision(rs));
            ("Normal", "DeploymentRollback", message)
        }
    };
    Some(Rollback { deployment, event })
}

/// The annotations come back too. Otherwise the set would inherit the change cause of the revision that is given up.
fn restore(d: &mut Deployment, rs: &ReplicaSet) -> Option<()> {
    let mut template = rs.spec.as_ref()?.template.clone()?;
    if let Some(labels) = template.metadata.as_mut().and_then(|m| m.labels.as_mut()) {
        labels.remove(HASH_LABEL);
    }
    d.spec.as_mut()?.template = template;
    let annotations = d.metadata.annotations.get_or_insert_default();
    annotations.retain(|key, _| is_own(key));
    let inherited = rs.metadata.annotations.clone().unwrap_or_default();
    annotations.extend(inherited.into_iter().filter(|(key, _)| !is_own(key)));
    Some(())
}
