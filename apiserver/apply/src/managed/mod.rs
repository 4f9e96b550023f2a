//! Who owns which field: `metadata.managedFields` and server-side apply (upstream: apimachinery,
//! `pkg/util/managedfields`, and structured-merge-diff).
//!
//! Functions of objects, without I/O and clocks. The API server calls [`update`] in each create, update and patch,
//! [`apply`] for an apply patch, and [`keep_times`] before it stores. [`scale`] translates entries for the scale
//! subresource, [`request`] checks options and finds the manager's name.
//!
//! Objects are trees as everywhere in this crate: their nesting is bounded by the parser that made them, and `fieldsV1`
//! is text (see `codec::raw_json`).
mod apply;
mod compare;
mod conflict;
mod contents;
mod element;
mod entries;
mod fields_v1;
mod go;
mod items;
mod last_applied;
mod merge;
mod prune;
pub mod request;
pub mod scale;
mod set;
mod times;
mod update;
mod validate;

#[cfg(test)]
mod tests;

use crate::schema_cursor::SchemaCursor;
use compare::{Changes, Reading};
use keelson_machinery::{convert, meta, resources};
use serde_json::Value;
use set::Set;
use validate::{Duplicates, validate};

pub use apply::apply;
pub use times::keep_times;
pub use update::{check, update};

/// Merges `body` over `live` as server-side apply does, but records no owner and removes no field.
pub fn merge_unowned(node: SchemaCursor, live: &Value, body: &Value) -> Result<Value, String> {
    validate(node, body, Duplicates::Refused)
        .map_err(|e| format!("failed to convert patch object to typed object: {e}"))?;
    merge::merge(node, live, body, &mut false).map_err(|e| format!("failed to merge patch: {e}"))
}

/// A write, as far as ownership depends on it.
#[derive(Clone, Copy)]
pub struct Write<'a> {
    /// The schema of the kind in the request's version.
    pub node: SchemaCursor<'a>,
    /// `apps/v1`
    pub api_version: &'a str,
    pub kind: &'a str,
    /// The other versions of the kind: [`BuiltIn`], or `&()` if it has one.
    pub versions: &'a dyn Versions,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// See [`request::manager`].
    pub manager: &'a str,
    /// Now, as `metav1.Time` writes it (see [`keelson_machinery::time::format`]).
    pub time: &'a str,
    pub reset: Reset<'a>,
}

/// How a kind looks in its other versions.
pub trait Versions {
    /// The schema in a version that is served.
    fn node(&self, api_version: &str) -> Option<SchemaCursor<'_>>;
    /// The object in that version, from whichever version it says to have.
    fn convert(&self, object: &Value, api_version: &str) -> Result<Value, String>;
    /// Fails for a version that no entry may name. By default, the entries of an unknown version are dropped instead.
    fn check_version(&self, _api_version: &str) -> Result<(), String> {
        Ok(())
    }
}

/// A kind with one version.
impl Versions for () {
    fn node(&self, _: &str) -> Option<SchemaCursor<'_>> {
        None
    }
    fn convert(&self, _: &Value, api_version: &str) -> Result<Value, String> {
        Err(format!("no version {api_version}"))
    }
}

/// A built-in kind, by its name, in the versions that are served.
pub struct BuiltIn<'a>(pub &'a str);

/// A kind as Go shows it.
fn kind_of(api_version: &str, kind: &str) -> String {
    let (group, version) = group_version(api_version);
    format!("{group}/{version}, Kind={kind}")
}

fn group_version(api_version: &str) -> (&str, &str) {
    api_version.split_once('/').unwrap_or(("", api_version))
}

impl Versions for BuiltIn<'_> {
    fn node(&self, api_version: &str) -> Option<SchemaCursor<'_>> {
        let (group, version) = group_version(api_version);
        resources::type_of(group, version, self.0).map(SchemaCursor::of_type)
    }
    fn convert(&self, object: &Value, api_version: &str) -> Result<Value, String> {
        let mut object = object.clone();
        let from = object
            .get("apiVersion")
            .and_then(Value::as_str)
            .unwrap_or("")
            .to_owned();
        convert::convert(self.0, group_version(&from), group_version(api_version), &mut object);
        Ok(object)
    }
}

/// What a strategy throws away, and so nobody comes to own. Paths consist of names of fields.
#[derive(Clone, Copy, Debug, Default)]
pub enum Reset<'a> {
    #[default]
    Nothing,
    /// These fields, with all below.
    Fields(&'a [&'a [&'a str]]),
    /// All but these; `*` is any field or item.
    AllBut(&'a [&'a [&'a str]]),
}

impl Reset<'_> {
    fn clean(self, set: &mut Set) {
        match self {
            Reset::Nothing => {}
            Reset::Fields(paths) => set.remove_with_children(&Set::of_fields(paths)),
            Reset::AllBut(paths) => set.keep_only(paths),
        }
    }

    fn clean_all<'c>(self, mut changes: Changes<'c>) -> Changes<'c> {
        self.clean(&mut changes.added);
        self.clean(&mut changes.modified);
        self.clean(&mut changes.removed);
        changes
    }
}

impl<'a> Write<'a> {
    /// Built-in kinds are seen as Go shows them.
    fn reading(&self) -> Reading {
        match self.node.type_id() {
            Some(_) => Reading::Go,
            None => Reading::Exact,
        }
    }

    /// An object in upstream's errors: `(default/web; apps/v1, Kind=Deployment)`.
    fn name_of(&self, object: &Value) -> String {
        let kind = kind_of(self.api_version, self.kind);
        format!("({}/{}; {kind})", meta::namespace(object), meta::name(object))
    }

    /// Checks an object of the store or of an update. Those of most built-in kinds always fit.
    fn check_stored(&self, object: &Value) -> Result<(), String> {
        match self.node.type_id() {
            Some(id) if !go::may_lack_keys(id) => Ok(()),
            _ => validate(self.node, object, Duplicates::Allowed),
        }
    }

    /// Returns an object in another version. A custom object must fit that version's schema, which nothing has pruned it by.
    fn convert(&self, object: &Value, api_version: &str) -> Result<Value, String> {
        let converted = self.versions.convert(object, api_version)?;
        if let Some(node) = self.node_in(api_version).filter(|node| node.type_id().is_none()) {
            validate(node, &converted, Duplicates::Refused)?;
        }
        Ok(converted)
    }

    /// The schema in any version, `None` where that is not served any more.
    fn node_in(&self, api_version: &str) -> Option<SchemaCursor<'a>> {
        match api_version == self.api_version {
            true => Some(self.node),
            false => self.versions.node(api_version),
        }
    }
}

/// Fields of every object that the server writes and nobody owns.
const SYSTEM_FIELDS: &[&[&str]] = &[
    &["apiVersion"],
    &["kind"],
    &["metadata"],
    &["metadata", "name"],
    &["metadata", "namespace"],
    &["metadata", "creationTimestamp"],
    &["metadata", "selfLink"],
    &["metadata", "uid"],
    &["metadata", "clusterName"],
    &["metadata", "generation"],
    &["metadata", "managedFields"],
    &["metadata", "resourceVersion"],
];

fn remove_system_fields(set: &mut Set) {
    static FIELDS: std::sync::LazyLock<Set<'static>> = std::sync::LazyLock::new(|| Set::of_fields(SYSTEM_FIELDS));
    set.remove(&FIELDS);
}
