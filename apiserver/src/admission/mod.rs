//! Admission: what may still change or refuse a write after it was authorized.
//!
//! Every write of a client runs both phases, deletions and the actions on subresources too: a rule may stand in
//! either. The server's own writes run none.
use crate::auth::rbac::Rbac;
use crate::auth::{Attributes, Authorizer, UserInfo};
use crate::kinds::tree::text;
use crate::kinds::{self, Kind};
use crate::objects::Objects;
use crate::options::Access;
use keelson_machinery::status::ApiError;
use serde_json::Value;
use std::sync::Arc;

mod certificates;
mod device_access;
mod escalation;
mod limit_ranger;
mod namespace;
mod node;
mod pod;
mod policies;
mod quota;
mod runtime_class;
mod service_account;
mod signers;
mod storage;
mod topology;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
}

pub struct Request<'a> {
    pub operation: Operation,
    pub resource: &'a Kind,
    pub subresource: &'a str,
    pub namespace: &'a str,
    /// Empty at a create whose name is still to be generated.
    pub name: &'a str,
    pub user: &'a UserInfo,
    pub dry_run: bool,
    /// Before the change; `None` on create.
    pub old: Option<&'a Value>,
}

#[async_trait::async_trait]
pub trait Plugin: Send + Sync {
    /// Upstream's plugin name.
    fn name(&self) -> &'static str;
    /// May change `object`: `Null` on delete, and of a subresource that is an action the body's kind (Binding, Eviction,
    /// TokenRequest, Scale). Runs before names are generated, and before the object is validated.
    async fn mutate(&self, _request: &Request<'_>, _object: &mut Value) -> Result<(), ApiError> {
        Ok(())
    }
    async fn validate(&self, _request: &Request<'_>, _object: &Value) -> Result<(), ApiError> {
        Ok(())
    }
}

/// The plugins in the order in which they run.
pub struct Chain {
    plugins: Vec<Box<dyn Plugin>>,
    authorizer: Arc<dyn Authorizer>,
}

/// Upstream's plugins that can be switched off by name, in upstream's order.
pub const PLUGINS: &[&str] = &[
    "NamespaceLifecycle",
    "LimitRanger",
    "ServiceAccount",
    "NodeRestriction",
    "TaintNodesByCondition",
    "Priority",
    "DefaultTolerationSeconds",
    "DefaultStorageClass",
    "StorageObjectInUseProtection",
    "PersistentVolumeClaimResize",
    "RuntimeClass",
    "CertificateApproval",
    "CertificateSigning",
    "CertificateSubjectRestriction",
    "PodTopologyLabels",
    "ResourceQuota",
];

impl Chain {
    /// Upstream's default plugins and NodeRestriction, as far as they are built, without those that are switched off;
    /// and rules that upstream has in its registries.
    pub fn standard(objects: Arc<dyn Objects>, rbac: Rbac, authorizer: Arc<dyn Authorizer>, access: &Access) -> Self {
        let mut plugins: Vec<Box<dyn Plugin>> = vec![
            Box::new(namespace::Lifecycle::new(objects.clone())),
            Box::new(limit_ranger::LimitRanger::new(objects.clone())),
            Box::new(service_account::ServiceAccount::new(objects.clone())),
            Box::new(node::Restriction::new(objects.clone(), authorizer.clone())),
            Box::new(node::Taints),
            Box::new(pod::Priority::new(objects.clone())),
            Box::new(pod::DefaultTolerationSeconds {
                seconds: access.toleration_seconds,
            }),
            Box::new(storage::DefaultClass(objects.clone())),
            Box::new(storage::InUseProtection),
            Box::new(storage::ClaimResize(objects.clone())),
            Box::new(runtime_class::RuntimeClass::new(objects.clone())),
            Box::new(signers::Approval(authorizer.clone())),
            Box::new(signers::Signing(authorizer.clone())),
            Box::new(signers::SubjectRestriction),
            Box::new(topology::PodTopologyLabels::new(objects.clone())),
        ];
        plugins.push(Box::new(certificates::Requester));
        plugins.push(Box::new(device_access::AdminAccess(objects.clone())));
        plugins.push(Box::new(escalation::Escalation::new(rbac, authorizer.clone())));
        // Last, so that it charges only what all others have admitted.
        plugins.push(Box::new(quota::ResourceQuota::new(objects)));
        plugins.retain(|p| !(PLUGINS.contains(&p.name()) && access.disabled_plugins.iter().any(|d| d == p.name())));
        Chain { plugins, authorizer }
    }
    pub async fn mutate(&self, request: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        for p in &self.plugins {
            p.mutate(request, object).await?;
        }
        Ok(())
    }
    pub async fn validate(&self, request: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        for p in &self.plugins {
            p.validate(request, object).await?;
        }
        Ok(())
    }
    /// Whether who may update may also create: a PUT of an object that is not there does
    /// (upstream: handlers/update.go, withAuthorization).
    pub async fn authorize_create(&self, request: &Request<'_>) -> Result<(), ApiError> {
        let asked = Attributes {
            user: request.user.clone(),
            verb: "create".into(),
            namespace: request.namespace.into(),
            group: request.resource.group.to_string(),
            version: request.resource.version.to_string(),
            resource: request.resource.plural.to_string(),
            name: request.name.into(),
            is_resource: true,
            ..Attributes::default()
        };
        self.authorizer.authorize(&asked).await.require(&asked)
    }
}

impl Request<'_> {
    fn is(&self, group: &str, plural: &str, subresource: &str) -> bool {
        self.resource.is(group, plural) && self.subresource == subresource
    }

    /// A refusal in upstream's form: `pods "x" is forbidden: why`.
    fn forbidden(&self, object: &Value, why: &str) -> ApiError {
        let m = &object["metadata"];
        let name = [self.name, text(&m["name"]), text(&m["generateName"])]
            .into_iter()
            .find(|n| !n.is_empty())
            .unwrap_or("Unknown");
        ApiError::forbidden(&self.resource.group, &self.resource.plural, name, why)
    }
}

/// A stored object of the core group.
async fn core_object(
    objects: &Arc<dyn Objects>,
    plural: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<Value>, ApiError> {
    stored_object(objects, "", plural, namespace, name).await
}

async fn stored_object(
    objects: &Arc<dyn Objects>,
    group: &str,
    plural: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<Value>, ApiError> {
    let resource =
        kinds::find(group, "v1", plural).ok_or_else(|| ApiError::internal(format!("no such resource: {plural}")))?;
    objects.get(resource, namespace, name).await
}

#[cfg(test)]
mod tests;
