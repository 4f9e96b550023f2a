//! What is particular to a kind: how its objects are prepared, validated, printed and stored. A kind without an entry
//! here gets the default strategy, which has the rules of metadata only.
//!
//! A write runs, in order: defaults, mutating admission, prepare, allocation for Services, [`validate_create`] or
//! [`validate_update`], validating admission, storage.
//!
//! It does no I/O. [`objects`] has the traits through which authorization and admission read stored objects.

use field::{Errors, Field};
use keelson_api_common::Warnings;
use keelson_apply::managed::Reset;
use keelson_machinery::status::ApiError;
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use std::borrow::Cow;

mod access;
pub mod age;
mod api_service;
mod autoscaling;
mod certificates;
mod claims;
mod cluster;
mod conditions;
mod config;
pub mod conversion;
pub mod crd;
pub mod custom;
pub mod decode;
pub mod default_class;
mod devices;
pub mod diff;
mod dispatch;
mod event;
mod exemptions;
mod field;
mod flow_control;
pub mod flow_defaults;
pub mod gated;
pub mod go_json;
mod internal;
pub mod ip;
mod jobs;
pub mod json_path;
mod kind;
pub mod meta;
pub mod names;
mod network;
pub mod objects;
pub mod openapi;
mod persistent_volumes;
mod plain;
mod pod;
mod pod_certificates;
mod policies;
mod policy_expressions;
pub mod printers;
mod quantities;
mod quota;
mod resource_names;
pub mod service;
pub mod standard;
mod storage;
mod storage_migration;
pub mod stored;
mod trust_bundles;
pub mod unstructured;
pub mod version_change;
mod warnings;
mod webhooks;
mod workloads;

pub use api_service::local_condition;
pub use kind::{Kind, Name, Representation, Subresource, built_in, find, served};
pub use webhooks::STATIC_SUFFIX;

/// Context of a write.
pub struct Context<'a> {
    pub resource: &'a Kind,
    pub features: Features,
    /// Empty, `status`, …
    pub subresource: &'a str,
    pub dry_run: bool,
    /// For what validation has to say of an object that it lets pass.
    pub warnings: Warnings,
}

/// Upstream: registry/rest.RESTCreateUpdateStrategy. Trees are already defaulted and pruned.
pub trait Strategy: Send + Sync {
    /// Fills in what no default of a field does, whoever writes; clients own it as they own defaults.
    fn complete(&self, _object: &mut Value) {}
    /// Fills in the defaults that depend on a feature gate.
    fn default_gated(&self, _features: &Features, _object: &mut Value) {}
    /// Drops what a creator may not set (status) and sets what the server decides (`metadata.generation`).
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
    }
    /// Keeps what an updater may not change: status on the main resource, spec and labels on `status`.
    /// Also `metadata.generation` when spec changed.
    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(c, object, old);
    }
    /// What this throws away of a write, so that the writer does not come to own it (upstream: GetResetFields).
    fn reset_fields(&self, kind: &Kind, subresource: &str) -> Reset<'static> {
        standard::reset_fields(kind, subresource)
    }
    /// Of a new object, or of one that changes `old`.
    fn validate_metadata(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Errors {
        let rule = match self.name_rule() {
            // Only Services have this rule.
            names::Rule::Dns1035Label if c.features.has(Gate::RelaxedServiceNameValidation) => names::Rule::DnsLabel,
            rule => rule,
        };
        match old {
            Some(old) => meta::validate_update(c.resource, rule, object, old),
            None => meta::validate(c.resource, rule, object),
        }
    }
    /// Adds what is wrong beyond metadata; see [`validate_create`].
    fn validate(&self, _c: &Context<'_>, _root: &Field, _errors: &mut Errors) {}
    /// Adds what is wrong beyond metadata; see [`validate_update`].
    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        if c.subresource.is_empty() {
            self.validate(c, root, errors);
        }
    }
    /// Warnings for the client (`Warning: 299`) about an object that is valid; `old` is what an update changes.
    fn warnings(&self, _c: &Context<'_>, _object: &Value, _old: Option<&Value>) -> Vec<String> {
        Vec::new()
    }
    /// Field selectors beyond metadata.name and metadata.namespace, as JSON paths (`spec.nodeName`).
    fn selectable_fields(&self) -> &'static [&'static str] {
        &[]
    }
    fn is_selectable(&self, path: &str) -> bool {
        self.selectable_fields().contains(&path)
    }
    /// Value of a selectable field when it is not simply what the path says (`reportingComponent` for `source`).
    fn selectable_field(&self, object: &Value, path: &str) -> String {
        standard::scalar_at(object, path)
    }
    /// Seconds of grace on delete; `None`: delete at once (everything but Pods).
    fn grace_period_seconds(&self, _object: &Value, _asked: Option<i64>) -> Option<i64> {
        None
    }
    /// What `metadata.name` must look like.
    fn name_rule(&self) -> names::Rule {
        names::Rule::DnsSubdomain
    }
    /// Upstream's AllowUnconditionalUpdate: an update without resourceVersion is allowed.
    fn allow_unconditional_update(&self) -> bool {
        true
    }
    /// Upstream's AllowCreateOnUpdate: a PUT of an absent object creates it.
    fn allow_create_on_update(&self) -> bool {
        false
    }
    /// Whether the store forgets the objects after the time that the server gives events.
    fn expires(&self) -> bool {
        false
    }
    /// Where a selectable field stands in the stored version; of several places the first that is not empty counts.
    fn stored_paths<'a>(&self, path: &'a str) -> Vec<Cow<'a, str>> {
        vec![path.into()]
    }
    /// A selectable field by whose value watches are found, as most ask for one value of it.
    fn indexed_field(&self) -> Option<&'static str> {
        None
    }
    /// Whether something beside `metadata.finalizers` holds a deleted object.
    fn holds(&self, _object: &Value) -> bool {
        false
    }
    /// Writes into an object that its deletion has begun, beyond its metadata.
    fn begin_deletion(&self, _object: &mut Value) {}
    /// A finalizer that the first deletion puts on, for the server to take off.
    fn deletion_finalizer(&self) -> Option<&'static str> {
        None
    }
    /// Whether a deletion answers with the object (upstream: ReturnDeletedObject).
    fn returns_deleted(&self) -> bool {
        false
    }
    /// Whether a deletion that names no propagation policy orphans the dependents.
    fn default_orphan(&self) -> bool {
        false
    }
}

/// Drops what a creator may not set, and sets what the server decides.
pub fn prepare_for_create(c: &Context<'_>, object: &mut Value) {
    let s = c.resource.strategy();
    if let Some(id) = c.resource.type_id() {
        workloads::keep_status_of_claim_templates(object, |object| gated::drop_disabled(id, object, None, &c.features));
    }
    s.prepare_for_create(c, object);
}

/// Restores what an updater may not change.
pub fn prepare_for_update(c: &Context<'_>, object: &mut Value, old: &Value) {
    let s = c.resource.strategy();
    if let Some(id) = c.resource.type_id() {
        // Upstream checks no gate for this field in a write of the status.
        let is_node_status = c.subresource == "status" && c.resource.is("", "nodes");
        let declared_features = object["status"]
            .get("declaredFeatures")
            .filter(|_| is_node_status)
            .cloned();
        workloads::keep_status_of_claim_templates(object, |object| {
            gated::drop_disabled(id, object, Some(old), &c.features)
        });
        if let Some(declared_features) = declared_features {
            object["status"]["declaredFeatures"] = declared_features;
        }
    }
    s.prepare_for_update(c, object, old);
}

/// Every rule for a new object: metadata, then the kind's own.
pub fn validate_create(c: &Context<'_>, object: &Value) -> Errors {
    let s = c.resource.strategy();
    let mut errors = s.validate_metadata(c, object, None);
    s.validate(c, &Field::root_with(&c.features, object), &mut errors);
    if c.resource.group == "admissionregistration.k8s.io" && c.features.has(Gate::ManifestBasedAdmissionControlConfig) {
        webhooks::unreserved_name(&Field::root(object).at("metadata").at("name"), &mut errors);
    }
    errors
}

/// Every rule for a changed object, the main resource or `status`.
pub fn validate_update(c: &Context<'_>, object: &Value, old: &Value) -> Errors {
    let s = c.resource.strategy();
    let check = |object| {
        let mut errors = s.validate_metadata(c, object, Some(old));
        s.validate_update(c, &Field::root_with(&c.features, object), old, &mut errors);
        errors
    };
    exemptions::apply(c.resource, check(object), || check(old))
}

/// Fills in what a client left out.
pub fn default(kind: &Kind, object: &mut Value) {
    match &kind.representation {
        Representation::BuiltIn { type_id, strategy, .. } => {
            keelson_machinery::defaults::apply_type(*type_id, object);
            strategy.complete(object);
        }
        Representation::Custom(custom) => custom.default(object),
    }
}

/// A built-in kind that the server itself needs.
pub fn require(group: &str, version: &str, plural: &str) -> Result<&'static std::sync::Arc<Kind>, ApiError> {
    find(group, version, plural).ok_or_else(|| ApiError::internal(format!("no such resource: {plural}")))
}

#[cfg(test)]
mod tests;
