//! Values against their schema, in upstream's words (upstream: pkg/apiserver/validation over kube-openapi's
//! pkg/validation/validate).
//!
//! Most objects are valid, so the first walk only counts and writes nothing; a second one words the errors.
mod errors;
mod node;
mod schemas;

use super::path::Path;
use super::ratchet::Old;
use super::{Schema, is_of_resource};
use crate::status::FieldError;
use errors::Errors;
use serde_json::Value;
use std::collections::HashSet;

/// Which names of formats count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Formats {
    /// For objects: those that are checked; a schema with another one reads as if it had none.
    Known,
    /// For objects from Kubernetes 1.36 on: as `Known`, and a number has to fit its format.
    KnownAndNumeric,
    /// For defaults in a definition: every name changes how a wrong type is worded, and int-or-string is not checked.
    All,
}

/// Everything that is wrong with a value. `at` is where it stands in its object, empty for the object itself: the
/// status alone is validated with `status`.
pub fn validate(schema: &Schema, value: &Value, at: &str, formats: Formats) -> Vec<FieldError> {
    Validator::new(formats).run(schema, value, None, at)
}

/// As [`validate`] for a change: what was wrong before and did not change is not held against it. `old` is the value
/// before, of the same version.
pub fn validate_update(schema: &Schema, value: &Value, old: &Value, at: &str, formats: Formats) -> Vec<FieldError> {
    let old = Old::new(schema, old);
    Validator::new(formats).run(schema, value, Some(old), at)
}

/// Whether a value passed, and how many checks did: of several alternatives the best one is explained.
#[derive(Clone, Copy, Default)]
struct Outcome {
    failed: bool,
    passed: usize,
}

impl Outcome {
    fn merge(&mut self, other: Outcome) {
        self.failed |= other.failed;
        self.passed += other.passed;
    }
}

struct Validator {
    formats: Formats,
    errors: Errors,
}

impl Validator {
    fn new(formats: Formats) -> Self {
        Validator {
            formats,
            errors: Errors::default(),
        }
    }

    fn run(mut self, schema: &Schema, value: &Value, old: Option<Old>, at: &str) -> Vec<FieldError> {
        if !self
            .quietly(|v| v.node(schema, value, old.as_ref(), &Path::Root))
            .failed
        {
            return Vec::new();
        }
        self.node(schema, value, old.as_ref(), &Path::Root);
        let mut seen = HashSet::new();
        let mut all = self.errors.take();
        all.retain(|e| seen.insert((e.field.clone(), e.message.clone())));
        if !at.is_empty() {
            for error in &mut all {
                error.field = match error.field.as_str() {
                    "<nil>" => at.to_owned(),
                    field => format!("{at}.{field}"),
                };
            }
        }
        all
    }

    /// Without words.
    fn quietly(&mut self, check: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        let before = std::mem::replace(&mut self.errors.quiet, true);
        let outcome = check(self);
        self.errors.quiet = before;
        outcome
    }

    /// A value with all that it holds; `old` is what it was before, where that can be told.
    fn node(&mut self, schema: &Schema, value: &Value, old: Option<&Old>, path: &Path) -> Outcome {
        crate::work::step(1);
        let start = self.errors.len();
        let mut outcome = self.checks(schema, value, old, path);
        if outcome.failed && old.is_some_and(|old| old.is_unchanged(value)) {
            self.errors.truncate(start);
            outcome.failed = false;
        }
        outcome
    }

    fn member(&mut self, schema: &Schema, name: &str, value: &Value, old: Option<&Old>, path: &Path) -> Outcome {
        // What was read in another version has another apiVersion.
        let is_of_type = matches!(path, Path::Key(Path::Root, _)) && is_of_resource(name) && name != "metadata";
        let old = old.filter(|_| !is_of_type).and_then(|old| old.member(name));
        self.node(schema, value, old.as_ref(), path)
    }
}
