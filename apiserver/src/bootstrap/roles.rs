//! Gives the default roles of an older cluster the rules that its present Kubernetes version needs.

use super::RACES_MAX;
use keelson_auth::default_policy::{self, Entry};
use keelson_kinds::objects::Objects;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::items;
use keelson_upstream::KubernetesVersion;

/// Adds the rules that an earlier version lacks. It removes none, because other servers may still be older.
pub(super) async fn add_later_rules(objects: &dyn Objects, version: KubernetesVersion) -> Result<(), ApiError> {
    let earlier_versions = KubernetesVersion::all().filter(|earlier| *earlier < version);
    for addition in earlier_versions
        .flat_map(|earlier| default_policy::additions(version, earlier).rules)
        .collect::<Vec<_>>()
    {
        for attempt in 1.. {
            match add_rules(objects, &addition).await {
                Ok(()) => break,
                Err(error) if error.reason == "Conflict" && attempt < RACES_MAX => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

async fn add_rules(objects: &dyn Objects, addition: &Entry) -> Result<(), ApiError> {
    let kind = keelson_kinds::require("rbac.authorization.k8s.io", "v1", addition.plural)?;
    let stored = objects
        .get(kind, addition.namespace, meta::name(&addition.object))
        .await?;
    let Some(mut role) = stored.filter(|role| !default_policy::is_protected(role)) else {
        return Ok(());
    };
    let present = items(&role["rules"]);
    let missing: Vec<_> = items(&addition.object["rules"])
        .iter()
        .filter(|rule| !present.contains(rule))
        .collect();
    if !missing.is_empty() {
        role["rules"] = present.iter().chain(missing).cloned().collect();
        objects
            .update(kind, addition.namespace, meta::name(&addition.object), role)
            .await?;
    }
    Ok(())
}
