//! Finds and drops the fields that a version lacks or whose gates are off, so that every accepted field has an effect.

use keelson_machinery::schema::{self, Field, Shape, TypeId};
use keelson_machinery::tree;
use keelson_upstream::{Features, KubernetesVersion, Support};
use serde_json::{Map, Value};
use std::sync::LazyLock;

fn may_be_disabled(field: &Field) -> bool {
    KubernetesVersion::all().any(|version| !field.exists_in(version))
        || field.gates.iter().any(|gate| gate.support() != Support::Always)
}

/// Returns the fields of a type that may be disabled, or that hold such a field. A write visits no others.
fn candidates(id: TypeId) -> &'static [&'static Field] {
    static BY_TYPE: LazyLock<Vec<Box<[&Field]>>> = LazyLock::new(|| {
        let holders = schema::holders(may_be_disabled);
        let is_candidate =
            |field: &&Field| may_be_disabled(field) || field.message().is_some_and(|id| holders[usize::from(id.0)]);
        let types = schema::types().iter();
        types
            .map(|own| own.flat_fields().into_iter().filter(is_candidate).collect())
            .collect()
    });
    BY_TYPE.get(usize::from(id.0)).map_or(&[], |fields| fields)
}

/// A field that an object has, with the dotted path of its first use. The path has no indices.
pub struct UsedField {
    pub field: &'static Field,
    pub path: String,
}

/// Returns the fields of an object that a server with these features would drop from a new one.
pub fn disabled_fields(id: TypeId, object: &Value, features: &Features) -> Vec<UsedField> {
    let mut found = Vec::new();
    collect(id, object, features, &mut found);
    found
}

fn collect(id: TypeId, object: &Value, features: &Features, found: &mut Vec<UsedField>) {
    for &field in candidates(id) {
        let value = &object[field.json];
        if value.is_null() {
            continue;
        }
        if !field.is_enabled(features) && !found.iter().any(|used| std::ptr::eq(used.field, field)) {
            found.push(UsedField {
                field,
                path: field.json.into(),
            });
        }
        let Some(inner) = field.message() else { continue };
        let known = found.len();
        let mut visit = |member| collect(inner, member, features, found);
        match field.shape {
            Shape::Single => visit(value),
            Shape::List => tree::items(value).iter().for_each(visit),
            Shape::Map => tree::entries(value).for_each(|(_, member)| visit(member)),
        }
        for used in &mut found[known..] {
            used.path = format!("{}.{}", field.json, used.path);
        }
    }
}

/// Drops the disabled fields of a write. Those of a gate that the old object uses stay, so turning a gate off loses no data.
pub(crate) fn drop_disabled(id: TypeId, object: &mut Value, old: Option<&Value>, features: &Features) {
    let in_use = std::cell::LazyCell::new(|| disabled_fields(id, old.unwrap_or(&Value::Null), features));
    remove(id, object, &|field| {
        !field.is_enabled(features) && !in_use.iter().any(|used| used.field.gates == field.gates)
    });
}

/// Drops the fields of other versions, as a decoder of protobuf that does not know them would.
pub fn drop_unknown(id: TypeId, object: &mut Value, version: KubernetesVersion) {
    remove(id, object, &|field| !field.exists_in(version));
}

fn remove(id: TypeId, object: &mut Value, is_dropped: &dyn Fn(&Field) -> bool) {
    let Value::Object(members) = object else { return };
    let is_empty = |value: &Value| value.as_object().is_some_and(Map::is_empty);
    for &field in candidates(id) {
        let Some(value) = members.get_mut(field.json) else {
            continue;
        };
        if is_dropped(field) {
            members.remove(field.json);
        } else if let Some(inner) = field.message().filter(|_| !is_empty(value)) {
            let visit = |member: &mut Value| remove(inner, member, is_dropped);
            match (field.shape, &mut *value) {
                (Shape::List, Value::Array(items)) => items.iter_mut().for_each(visit),
                (Shape::Map, Value::Object(entries)) => entries.values_mut().for_each(visit),
                (_, single) => visit(single),
            }
            // Upstream drops a lifecycle that has become empty.
            if field.json == "lifecycle" && is_empty(value) {
                members.remove(field.json);
            }
        }
    }
}
