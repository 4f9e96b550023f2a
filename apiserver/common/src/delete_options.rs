//! The options of a deletion.

use keelson_machinery::status::{ApiError, FieldError};
use serde_json::Value;

/// `metav1.DeleteOptions`, what is used of it.
#[derive(Clone, Debug, Default)]
pub struct DeleteOptions {
    pub grace_period_seconds: Option<i64>,
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    pub propagation: Option<String>,
    pub orphan_dependents: Option<bool>,
    /// Whether the object is removed without admission, provided that it cannot be read.
    pub ignores_read_errors: bool,
}

impl DeleteOptions {
    /// The name of `ignores_read_errors` in the API.
    pub const IGNORE_READ_ERRORS: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";

    pub fn parse(v: &Value) -> Result<Self, ApiError> {
        let text = |v: &Value| v.as_str().map(str::to_owned);
        let o = DeleteOptions {
            grace_period_seconds: v["gracePeriodSeconds"].as_i64(),
            uid: text(&v["preconditions"]["uid"]),
            resource_version: text(&v["preconditions"]["resourceVersion"]),
            propagation: text(&v["propagationPolicy"]),
            orphan_dependents: v["orphanDependents"].as_bool(),
            ignores_read_errors: false,
        };
        o.validate()?;
        Ok(o)
    }

    pub fn validate(&self) -> Result<(), ApiError> {
        let mut errors = Vec::new();
        if let Some(p) = &self.propagation {
            if self.orphan_dependents.is_some() {
                errors.push(FieldError::invalid(
                    "propagationPolicy",
                    &p.as_str().into(),
                    "orphanDependents and deletionPropagation cannot be both set",
                ));
            }
            if !matches!(p.as_str(), "Foreground" | "Background" | "Orphan") {
                errors.push(FieldError::not_supported(
                    "propagationPolicy",
                    &p.as_str().into(),
                    &["Foreground", "Background", "Orphan", "nil"],
                ));
            }
        }
        for (name, is_set) in [
            ("propagationPolicy", self.propagation.is_some()),
            ("orphanDependents", self.orphan_dependents.is_some()),
            ("gracePeriodSeconds", self.grace_period_seconds.is_some()),
            ("preconditions", self.uid.is_some() || self.resource_version.is_some()),
        ] {
            if is_set && self.ignores_read_errors {
                let why = format!("cannot be set together with .{name}");
                errors.push(FieldError::invalid(Self::IGNORE_READ_ERRORS, &true.into(), &why));
            }
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(ApiError::invalid("meta.k8s.io", "DeleteOptions", "", &errors))
        }
    }

    /// Refuses what only the deletion of one object may ask for.
    pub fn validate_for_collection(&self) -> Result<(), ApiError> {
        if !self.ignores_read_errors {
            return Ok(());
        }
        let why = "is not allowed with DELETECOLLECTION, try again after removing the option";
        let error = FieldError::invalid(Self::IGNORE_READ_ERRORS, &true.into(), why);
        Err(ApiError::invalid("meta.k8s.io", "DeleteOptions", "", &[error]))
    }

    /// The propagation policy, which the older `orphanDependents` may imply.
    pub fn policy(&self) -> Option<&str> {
        match (&self.propagation, self.orphan_dependents) {
            (Some(p), _) => Some(p),
            (None, Some(true)) => Some("Orphan"),
            (None, Some(false)) => Some("Background"),
            (None, None) => None,
        }
    }
}
