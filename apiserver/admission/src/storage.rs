//! The rules for volumes and their claims (upstream: plugin/pkg/admission/storage).
use super::{Operation, Plugin, Request, stored_object};
use keelson_machinery::well_known::STORAGE_CLASS;

use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, set, text};
use keelson_machinery::{meta, quantity};
use serde_json::Value;
use std::cmp::Ordering;
use std::sync::Arc;

const GROUP: &str = "storage.k8s.io";
const CLAIMS: &str = "persistentvolumeclaims";
const CLASSES: &str = "storageclasses";
/// Group, resource and finalizer.
const PROTECTED: [(&str, &str, &str); 3] = [
    ("", CLAIMS, "kubernetes.io/pvc-protection"),
    ("", "persistentvolumes", "kubernetes.io/pv-protection"),
    (GROUP, "volumeattributesclasses", "kubernetes.io/vac-protection"),
];

/// The class that a claim names. The empty name asks for no class, which differs from naming none.
fn class_of(claim: &Value) -> Option<&str> {
    meta::annotation(claim, STORAGE_CLASS).or(claim["spec"]["storageClassName"].as_str())
}

/// Gives the default class to a new claim that names none.
pub struct DefaultClass(pub Arc<dyn Objects>);

#[async_trait::async_trait]
impl Plugin for DefaultClass {
    fn name(&self) -> &'static str {
        "DefaultStorageClass"
    }

    async fn mutate(&self, r: &Request<'_>, claim: &mut Value) -> Result<(), ApiError> {
        if r.operation != Operation::Create || !r.is("", CLAIMS, "") || class_of(claim).is_some() {
            return Ok(());
        }
        let kind = keelson_kinds::require(GROUP, "v1", CLASSES)?;
        let classes = self.0.list(kind, "").await?;
        if let Some(class) = keelson_kinds::default_class::effective(&classes) {
            set(claim, "spec", "storageClassName", meta::name(class).into());
        }
        Ok(())
    }
}

/// Adds the finalizer that a protection controller removes once the object is unused.
pub struct InUseProtection;

#[async_trait::async_trait]
impl Plugin for InUseProtection {
    fn name(&self) -> &'static str {
        "StorageObjectInUseProtection"
    }

    async fn mutate(&self, r: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        if r.operation == Operation::Create
            && let Some((_, _, finalizer)) = PROTECTED.iter().find(|(group, plural, _)| r.is(group, plural, ""))
            && !meta::finalizers(object).contains(finalizer)
        {
            let mut all = items(&object["metadata"]["finalizers"]).to_vec();
            all.push((*finalizer).into());
            meta::set(object, "finalizers", all);
        }
        Ok(())
    }
}

/// Lets a claim grow only if its class allows expansion. Validation has already refused a claim that is not bound.
pub struct ClaimResize(pub Arc<dyn Objects>);

#[async_trait::async_trait]
impl Plugin for ClaimResize {
    fn name(&self) -> &'static str {
        "PersistentVolumeClaimResize"
    }

    async fn validate(&self, r: &Request<'_>, claim: &Value) -> Result<(), ApiError> {
        fn size(claim: &Value) -> &str {
            text(&claim["spec"]["resources"]["requests"]["storage"])
        }
        let Some(old) = r
            .old
            .filter(|_| r.operation == Operation::Update && r.is("", CLAIMS, ""))
        else {
            return Ok(());
        };
        if quantity::compare(size(claim), size(old)) != Some(Ordering::Greater) {
            return Ok(());
        }
        if let Some(name) = class_of(claim).filter(|name| !name.is_empty() && class_of(old) == Some(name))
            && let Some(class) = stored_object(&self.0, GROUP, CLASSES, "", name).await?
            && class["allowVolumeExpansion"] == true
        {
            return Ok(());
        }
        let why = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must \
                   support resize";
        Err(r.forbidden(claim, why))
    }
}
