//! The plugin OwnerReferencesPermissionEnforcement. An owner reference lets the garbage collector delete the object, and
//! may hold up the deletion of the owner, so whoever sets one needs the matching permissions.

use crate::{Operation, Plugin, Request};
use keelson_api_common::Attributes;
use keelson_auth::Authorizer;
use keelson_kinds::objects::Caches;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::collections::HashSet;
use std::sync::{Arc, Weak};

/// The plugin that checks the permissions of a user who changes owner references.
pub struct OwnerPermissions {
    pub authorizer: Arc<dyn Authorizer>,
    pub caches: Weak<dyn Caches>,
}

fn owners(object: &Value) -> &[Value] {
    items(&object["metadata"]["ownerReferences"])
}

fn blocking_owners(object: &Value) -> impl Iterator<Item = &Value> {
    owners(object)
        .iter()
        .filter(|owner| owner["blockOwnerDeletion"] == true)
}

impl OwnerPermissions {
    async fn require(&self, attributes: &Attributes, refusal: &str) -> Result<(), String> {
        let verdict = self.authorizer.authorize(attributes).await;
        if verdict.is_allowed() {
            return Ok(());
        }
        let error = verdict.error.as_deref().unwrap_or("<nil>");
        Err(format!("{refusal}: {}, {error}", verdict.reason))
    }

    /// Narrows `any_finalizers`, the permission to set the finalizers of everything, to one owner.
    fn finalizers_of(&self, owner: &Value, namespace: &str, any_finalizers: &Attributes) -> Result<Attributes, String> {
        let api_version = text(&owner["apiVersion"]);
        let kind_name = text(&owner["kind"]);
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let served = self.caches.upgrade().ok_or("the API server has stopped")?.served();
        let kinds = served.in_group(group);
        let Some(kind) = kinds
            .iter()
            .find(|kind| kind.kind == kind_name && kind.version == version)
        else {
            return Err(format!(
                "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion {api_version} \
                 Kind {kind_name}: no matches for kind {kind_name:?} in version {api_version:?}"
            ));
        };
        Ok(Attributes {
            namespace: if kind.namespaced { namespace } else { "" }.into(),
            group: group.into(),
            version: version.into(),
            resource: kind.plural.to_string(),
            name: text(&owner["name"]).into(),
            ..any_finalizers.clone()
        })
    }

    async fn check(&self, request: &Request<'_>, object: &Value, old: &Value) -> Result<(), String> {
        let deletion = Attributes {
            subresource: request.subresource.into(),
            ..request.attributes("delete")
        };
        if request.operation == Operation::Update {
            self.require(&deletion, "cannot set an ownerRef on a resource you can't delete")
                .await?;
        }
        let blocked_before: HashSet<&Value> = blocking_owners(old).map(|owner| &owner["uid"]).collect();
        let newly_blocked: Vec<&Value> = blocking_owners(object)
            .filter(|owner| !blocked_before.contains(&owner["uid"]))
            .collect();
        let any_finalizers = Attributes {
            verb: "update".into(),
            namespace: String::new(),
            group: "*".into(),
            version: "*".into(),
            resource: "*".into(),
            subresource: "finalizers".into(),
            name: "*".into(),
            ..deletion
        };
        if newly_blocked.is_empty() || self.authorizer.authorize(&any_finalizers).await.is_allowed() {
            return Ok(());
        }
        for owner in newly_blocked {
            let finalizers = self.finalizers_of(owner, request.namespace, &any_finalizers)?;
            let refusal =
                "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on";
            self.require(&finalizers, refusal).await?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Plugin for OwnerPermissions {
    fn name(&self) -> &'static str {
        "OwnerReferencesPermissionEnforcement"
    }

    async fn validate(&self, request: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        let old = request.old.unwrap_or(&Value::Null);
        // The body of a subresource such as `scale` is of another kind, and has no owners to compare.
        let is_object = request.subresource.is_empty() || object["kind"] == old["kind"];
        if request.operation == Operation::Delete
            || !is_object
            || request.is("", "pods", "status")
            || owners(object) == owners(old)
        {
            return Ok(());
        }
        self.check(request, object, old)
            .await
            .map_err(|reason| request.forbidden(object, &reason))
    }
}
