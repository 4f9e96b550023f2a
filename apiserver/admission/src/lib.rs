//! Admission: what may still change or refuse a write after it was authorized.
//!
//! Every write of a client runs both phases, deletions and the actions on subresources too: a rule may stand in
//! either. The server's own writes run none.
//!
//! `chain` has the order, `dynamic` the webhooks and policies. Each other module is a built-in plugin.

// Proving that compiled CEL is `Send` takes more steps than the default allows.
#![recursion_limit = "256"]

use keelson_api_common::{Attributes, DeleteOptions, UserInfo, Warnings};
use keelson_kinds::Kind;
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use serde_json::Value;
use std::sync::Arc;

mod certificates;
mod chain;
mod claim_status;
mod declared_features;
mod device_access;
mod dynamic;
mod escalation;
mod event_rate_limit;
mod image_policy;
mod ingress;
mod limit_ranger;
mod mountable_secrets;
mod namespace;
mod node;
mod optional;
mod owner_references;
mod pod;
mod pod_resize;
mod pod_security;
mod policies;
mod quota;
mod runtime_class;
mod service_account;
mod settings;
mod signers;
mod storage;
mod toleration_restriction;
mod topology;
pub mod workers;

pub use chain::{Chain, ChainOptions, OPTIONAL_PLUGINS, PLUGINS};
pub use dynamic::GROUP;
pub use settings::Settings;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    /// Exec, attach, port-forward or proxy. Only webhooks and policies see it.
    Connect,
}

impl Operation {
    /// The name in rules and reviews.
    pub fn name(self) -> &'static str {
        match self {
            Operation::Create => "CREATE",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Connect => "CONNECT",
        }
    }
}

/// The options of a request as its client sent them.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub field_manager: String,
    pub field_validation: String,
    pub delete: Option<Box<DeleteOptions>>,
    /// Whether a deletion is part of a deletecollection.
    pub of_collection: bool,
    /// Whether an update was sent as a patch.
    pub is_patch: bool,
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
    pub options: &'a Options,
    /// Sent to the client, whether or not the request is admitted.
    pub warnings: &'a Warnings,
    /// Before the change; `None` on create.
    pub old: Option<&'a Value>,
}

#[async_trait::async_trait]
pub trait Plugin: Send + Sync {
    /// Upstream's plugin name.
    fn name(&self) -> &'static str;
    /// May change `object`: `Null` on delete, and of a subresource that is an action the body's kind (Binding, Eviction,
    /// TokenRequest, Scale). Runs before names are generated, and before the object is validated. It runs a second time
    /// if a webhook or a policy changes the object.
    async fn mutate(&self, _request: &Request<'_>, _object: &mut Value) -> Result<(), ApiError> {
        Ok(())
    }
    async fn validate(&self, _request: &Request<'_>, _object: &Value) -> Result<(), ApiError> {
        Ok(())
    }
}

/// Creates a plugin that the program around the server adds. It cannot be disabled by name.
pub trait PluginFactory: std::fmt::Debug + Send + Sync {
    fn create(&self, authorizer: Arc<dyn keelson_auth::Authorizer>) -> Box<dyn Plugin>;
}

impl Request<'_> {
    fn is(&self, group: &str, plural: &str, subresource: &str) -> bool {
        self.resource.is(group, plural) && self.subresource == subresource
    }

    fn writes_pod(&self) -> bool {
        self.is("", "pods", "") && self.operation != Operation::Delete
    }

    /// Returns what an authorizer is asked to learn whether the user may also apply `verb` to the object.
    pub fn attributes(&self, verb: &str) -> Attributes {
        Attributes {
            user: self.user.clone(),
            verb: verb.into(),
            namespace: self.namespace.into(),
            group: self.resource.group.to_string(),
            version: self.resource.version.to_string(),
            resource: self.resource.plural.to_string(),
            name: self.name.into(),
            is_resource: true,
            ..Attributes::default()
        }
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
    let resource = keelson_kinds::require(group, "v1", plural)?;
    objects.get(resource, namespace, name).await
}

#[cfg(test)]
mod tests;
