//! A choice of an object's fields, such as `metadata(*,-managedFields),spec(nodeName)`.
//!
//! A name takes a field whole, or with parentheses a part of it or of each of its items. `*` takes all fields that are not
//! named, and `-name` leaves one out. Name, namespace and resourceVersion are always taken.

use crate::schema::{self, Field, TypeId};

/// The query parameter of a watch that names the fields which the client reads. The server may send more.
pub const FIELDS_PARAMETER: &str = "keelson.io/fields";
/// All but what only server-side apply reads, which is often half of an object.
pub const WITHOUT_MANAGED_FIELDS: &str = "*,metadata(*,-managedFields)";

/// These two bound the memory and the stack that parsing takes.
const TEXT_BYTES_MAX: usize = 4096;
const LEVELS_MAX: usize = 16;

/// What is taken of each field of one type, in the table's order.
#[derive(Debug)]
pub struct Projection(Box<[Choice]>);

#[derive(Debug)]
pub(super) enum Choice {
    Nothing,
    Whole,
    Part(Projection),
}

/// A name, and the text between its parentheses.
type Item<'a> = (&'a str, Option<&'a str>);

impl Projection {
    /// The projection of a kind's type that `text` describes.
    pub fn parse(id: TypeId, text: &str) -> Result<Projection, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("limit is {TEXT_BYTES_MAX} bytes"));
        }
        let mut items = split(text)?;
        if !takes(&items, "metadata") {
            items.push(("metadata", Some("name")));
        }
        Projection::checked(id, items)
    }

    fn checked(id: TypeId, mut items: Vec<Item>) -> Result<Projection, String> {
        let t = schema::get(id);
        let is_known = |name: &str| name == "*" || t.field(name.strip_prefix('-').unwrap_or(name)).is_some();
        if let Some((unknown, _)) = items.iter().find(|(name, _)| !is_known(name)) {
            return Err(format!("{} has no field {unknown:?}", t.short_name()));
        }
        if Some(id) == schema::object_meta() {
            // Without its time of creation, an annotation could make an object pass for a damaged one.
            items.extend(takes(&items, "annotations").then_some(("creationTimestamp", None)));
            items.extend(["name", "namespace", "resourceVersion"].map(|name| (name, None)));
        }
        Projection::new(id, &items)
    }

    fn new(id: TypeId, items: &[Item]) -> Result<Projection, String> {
        let choose = |field: &Field| {
            let part = items
                .iter()
                .find_map(|(name, part)| part.filter(|_| *name == field.json));
            Ok(match (field.message(), part) {
                (Some(inner), _) if field.is_inlined() => Choice::Part(Projection::new(inner, items)?),
                (Some(inner), Some(part)) => Choice::Part(Projection::checked(inner, split(part)?)?),
                (None, Some(_)) => return Err(format!("{:?} has no fields", field.json)),
                (_, None) if takes(items, field.json) => Choice::Whole,
                (_, None) => Choice::Nothing,
            })
        };
        schema::get(id)
            .fields
            .iter()
            .map(choose)
            .collect::<Result<_, _>>()
            .map(Projection)
    }

    pub(super) fn choice(&self, index: usize) -> Option<&Choice> {
        self.0.get(index)
    }
}

fn takes(items: &[Item], field: &str) -> bool {
    let has = |wanted: &str| items.iter().any(|(name, _)| *name == wanted);
    has(field) || has("*") && !items.iter().any(|(name, _)| name.strip_prefix('-') == Some(field))
}

fn split(text: &str) -> Result<Vec<Item<'_>>, String> {
    let (mut open, mut deepest) = (0_usize, 0);
    let parts = Vec::from_iter(text.split(|c| {
        open = (open + usize::from(c == '(')).saturating_sub(usize::from(c == ')'));
        deepest = deepest.max(open);
        c == ',' && open == 0
    }));
    if deepest > LEVELS_MAX {
        return Err(format!("limit is {LEVELS_MAX} levels"));
    }
    // With unbalanced parentheses it is a name that no field has.
    let items = parts.into_iter().map(
        |part| match part.strip_suffix(')').and_then(|rest| rest.split_once('(')) {
            Some((name, inner)) if !name.starts_with(['*', '-']) => (name, Some(inner)),
            _ => (part, None),
        },
    );
    Ok(items.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{project_to_value, value_to_proto};
    use serde_json::{Value, json};

    fn project(text: &str) -> Result<Value, String> {
        let (id, mut raw) = (crate::resources::type_of("", "v1", "Pod").unwrap(), Vec::new());
        let pod = json!({
            "metadata": {"name": "a", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z", "annotations": {"k": "v"}},
            "spec": {"nodeName": "n", "volumes": [{"name": "v", "emptyDir": {}}, {"name": "w", "secret": {}}]},
        });
        value_to_proto(id, &pod, &mut raw).unwrap();
        Ok(project_to_value(id, &raw, Some(&Projection::parse(id, text)?)).unwrap())
    }

    #[test]
    fn takes_what_is_named() {
        assert_eq!(
            project("spec(nodeName)").unwrap(),
            json!({"metadata": {"name": "a"}, "spec": {"nodeName": "n"}})
        );
        assert_eq!(
            project("spec(volumes(secret))").unwrap()["spec"],
            json!({"volumes": [{}, {"secret": {}}]})
        );
        assert_eq!(
            project("spec(*,-volumes,-containers)").unwrap()["spec"],
            json!({"nodeName": "n"})
        );
        assert!(project("metadata(annotations)").unwrap()["metadata"]["creationTimestamp"].is_string());
    }

    #[test]
    fn refuses_what_is_malformed() {
        let (deep, long) = ("spec(".repeat(20), "spec,".repeat(1000) + "spec");
        for text in [
            "",
            "spek",
            "spec(",
            "spec)",
            "spec()",
            "*(spec)",
            "spec(nodeName(x))",
            &deep,
            &long,
        ] {
            assert!(project(text).is_err(), "{text}");
        }
    }
}
