//! Defaults of fields that are absent, or null where they may not be (upstream: pkg/apiserver/schema/defaulting).
use super::{Additional, Schema, metadata, prune};
use crate::size::Size;
use crate::work;
use serde_json::{Map, Value};

/// Sets what is absent and has a default. Nothing makes a parent: a default within `spec` needs a `spec`, or a
/// default of `spec` itself.
///
/// Defaults multiply with the items of lists, also with those of other defaults. No more are set once they alone are
/// past the limits of [`Size`], so that a write of the object is refused.
pub fn apply_defaults(schema: &Schema, value: &mut Value) {
    fill(schema, value, &mut Size::default());
}

fn fill(schema: &Schema, value: &mut Value, added: &mut Size) {
    if schema.lacks.defaults {
        return;
    }
    work::step(1 + schema.properties.len());
    match value {
        Value::Object(map) => {
            for (name, property) in schema.properties.iter().filter(|(_, p)| !p.lacks.defaults) {
                match map.get_mut(name) {
                    Some(value) => of_child(property, value, added),
                    None => {
                        if let Some(mut value) = default_of(property, added) {
                            added.text_bytes += name.len();
                            fill(property, &mut value, added);
                            map.insert(name.clone(), value);
                        }
                    }
                }
            }
            if let Additional::Of(below) = &schema.additional {
                let others = map
                    .iter_mut()
                    .filter(|(name, _)| !schema.properties.contains_key(*name));
                others.for_each(|(_, value)| of_child(below, value, added));
            }
        }
        Value::Array(items) => {
            if let Some(below) = schema.items.as_deref() {
                items.iter_mut().for_each(|item| of_child(below, item, added));
            }
        }
        _ => {}
    }
}

fn of_child(schema: &Schema, value: &mut Value, added: &mut Size) {
    if value.is_null()
        && !schema.nullable
        && let Some(default) = default_of(schema, added)
    {
        *value = default;
    }
    if !added.is_excessive() {
        fill(schema, value, added);
    }
}

fn default_of(schema: &Schema, added: &mut Size) -> Option<Value> {
    let default = schema.default.as_ref().filter(|_| !added.is_excessive())?;
    added.include(Size::of(default));
    Some(default.clone())
}

/// A place in an object, as the defaults of a schema see it.
enum Step<'a> {
    Member(&'a str),
    Item,
}

/// Removes from the defaults of a version's schema what the schema itself does not know, for definitions that were
/// stored before this was asked of them.
pub fn prune_defaults(schema: &mut Schema) {
    if schema.lacks.defaults {
        return;
    }
    let root = schema.clone();
    within(&root, schema, &mut Vec::new());
}

fn within<'a>(root: &Schema, schema: &'a mut Schema, steps: &mut Vec<Step<'a>>) {
    if schema.lacks.defaults {
        return;
    }
    if let Some(default) = schema.default.take() {
        let mut object = steps.iter().rev().fold(default, |inner, step| match step {
            Step::Member(name) => Value::Object(Map::from_iter([((*name).to_owned(), inner)])),
            Step::Item => Value::Array(vec![inner]),
        });
        metadata::repair_embedded(root, &mut object);
        prune(root, &mut object, true);
        let found = steps.iter().try_fold(&mut object, |at, step| match step {
            Step::Member(name) => at.get_mut(*name),
            Step::Item => at.get_mut(0),
        });
        schema.default = found.map(Value::take);
    }
    let Schema {
        properties,
        additional,
        items,
        ..
    } = schema;
    for (name, property) in properties {
        steps.push(Step::Member(name));
        within(root, property, steps);
        steps.pop();
    }
    if let Additional::Of(below) = additional {
        steps.push(Step::Member("*"));
        within(root, below, steps);
        steps.pop();
    }
    if let Some(below) = items {
        steps.push(Step::Item);
        within(root, below, steps);
        steps.pop();
    }
}
