//! Generates changes of a valid object from the table of API fields: a few good and bad values for every field, or
//! the extreme values of its type. The tests of `cluster` use this file too.
use super::extremes;
use keelson_machinery::schema::{self, Field, Kind, Shape, TypeId};
use keelson_upstream::{Gate, KubernetesVersion, Support};
use serde_json::{Map, Value, json};

const BAD_NAME: &str = "A_ !";
/// A key that is valid as a label, a resource and a device attribute.
const KEY: &str = "example.com/a";

/// One value at one JSON pointer. Absent parents come with it, holding their required fields.
pub struct Change {
    /// The field that the change is about, and its value.
    pub title: String,
    pub pointer: String,
    pub value: Value,
}

impl Change {
    pub fn new(pointer: &str, value: Value) -> Change {
        Change {
            title: format!("{pointer}={:.60}", value.to_string()),
            pointer: pointer.to_owned(),
            value,
        }
    }

    /// Makes this a change of the parent at `pointer`, which otherwise holds `base`.
    fn wrap(&mut self, pointer: &str, base: &Value) {
        if self.pointer != pointer {
            let mut value = base.clone();
            crate::pointer::set(&mut value, &self.pointer[pointer.len()..], &self.value);
            (self.pointer, self.value) = (pointer.to_owned(), value);
        }
    }
}

/// If `field` is one of the sources of a volume or the handlers of a probe: `parent` without the others. Beside another
/// one, it would be refused unread.
fn without_alternatives(id: TypeId, field: &Field, parent: &Value) -> Option<Value> {
    let inlined = schema::get(id).fields.iter().filter(|f| f.is_inlined());
    let mut unions = inlined.filter_map(Field::message).map(schema::get);
    let union = unions.find(|ty| ty.fields.iter().all(|f| f.pointer) && ty.field(field.json).is_some())?;
    let mut rest = parent.as_object()?.clone();
    rest.retain(|key, _| key == field.json || union.field(key).is_none());
    Some(rest.into())
}

/// `schemas` are those of the stock server's OpenAPI document, which knows the values of enumerations.
pub struct Generator<'a> {
    version: KubernetesVersion,
    schemas: &'a Value,
    /// The `apiVersion` of the object, if extreme values are wanted.
    extremes_of: Option<&'a Value>,
}

/// How many levels of a type are varied. Large types are varied in full at one place only.
fn depth(id: TypeId, pointer: &str, inherited: usize) -> usize {
    match schema::get(id).short_name() {
        "PodSpec" | "JobSpec" if pointer != "/spec" => inherited.min(1),
        "Container" if pointer != "/spec/containers/0" => inherited.min(1),
        "EphemeralContainer" | "JSONSchemaProps" => inherited.min(1),
        _ => inherited,
    }
}

impl<'a> Generator<'a> {
    pub fn new(schemas: &'a Value, version: KubernetesVersion) -> Self {
        Generator {
            schemas,
            version,
            extremes_of: None,
        }
    }

    pub fn of_extremes(schemas: &'a Value, object: &'a Value) -> Self {
        Generator {
            schemas,
            version: KubernetesVersion::DEFAULT,
            extremes_of: Some(&object["apiVersion"]),
        }
    }

    pub fn changes(&self, id: TypeId, object: &Value) -> Vec<Change> {
        self.fields(id, "", object, usize::MAX)
    }

    /// Returns whether the version has a field, and its feature is not among those that Keelson lacks.
    fn is_compared(&self, field: &Field) -> bool {
        let is_lacking =
            |gate: &Gate| gate.is_on_upstream(self.version) && matches!(gate.support(), Support::Missing(_));
        field.exists_in(self.version) && !field.gates.iter().any(is_lacking)
    }

    fn fields(&self, id: TypeId, pointer: &str, present: &Value, inherited: usize) -> Vec<Change> {
        let Some(depth) = depth(id, pointer, inherited).checked_sub(1) else {
            return Vec::new();
        };
        let ty = schema::get(id);
        // The rest of metadata is the same for every kind, and hand-written cases cover it.
        let varied = ["name", "labels", "annotations", "finalizers"];
        let fields = ty.flat_fields().into_iter().filter(|field| self.is_compared(field));
        let fields = fields.filter(|f| match self.extremes_of {
            Some(_) => ty.short_name() != "ObjectMeta" || f.json != "name",
            None => ty.short_name() != "ObjectMeta" || varied.contains(&f.json),
        });
        let mut all = Vec::new();
        for field in fields {
            let mut changes = self.field(
                id,
                field,
                &format!("{pointer}/{}", field.json),
                &present[field.json],
                depth,
            );
            if let Some(base) = without_alternatives(id, field, present) {
                changes.iter_mut().for_each(|change| change.wrap(pointer, &base));
            }
            all.append(&mut changes);
        }
        all
    }

    fn field(&self, of: TypeId, field: &Field, pointer: &str, present: &Value, depth: usize) -> Vec<Change> {
        let is_absent =
            present.is_null() || *present == json!([]) || (field.shape == Shape::Map && *present == json!({}));
        let base = if is_absent {
            self.plausible(of, field)
        } else {
            present.clone()
        };
        let (step, whole) = match field.shape {
            Shape::Single if is_absent && field.message().is_some() => (String::new(), Some(base.clone())),
            Shape::Single => (String::new(), None),
            Shape::List => ("/0".to_owned(), Some(json!([base[0], base[0]]))),
            Shape::Map => {
                let (key, value) = base.as_object().unwrap().iter().next().unwrap();
                (format!("/{}", key.replace('/', "~1")), Some(json!({BAD_NAME: value})))
            }
        };
        let (item, change) = (format!("{pointer}{step}"), Change::new);
        let (values, wholes) = match self.extremes_of {
            Some(_) => (extremes::values(field), extremes::collections(field, KEY)),
            None => (self.values(of, field), Vec::from_iter(whole)),
        };
        let mut all: Vec<_> = values.into_iter().map(|v| change(&item, v)).collect();
        if let Some(id) = field.message() {
            all.extend(self.fields(id, &item, base.pointer(&step).unwrap(), depth));
        }
        if is_absent {
            all.iter_mut().for_each(|inner| inner.wrap(pointer, &base));
        } else {
            all.push(change(pointer, Value::Null));
        }
        all.extend(wholes.into_iter().map(|value| change(pointer, value)));
        all
    }

    /// Values of a field, or of one of its items. The first is the most likely to be valid.
    fn values(&self, of: TypeId, field: &Field) -> Vec<Value> {
        let property = &self.schemas[schema::get(of).name]["properties"][field.json];
        if let Some(words) = property["enum"].as_array().or(property["items"]["enum"].as_array()) {
            return [&words[..], &[json!(""), json!(BAD_NAME)]].concat();
        }
        let values = match field.kind {
            Kind::String => json!(["a", "", BAD_NAME, "/../a", "a".repeat(300)]),
            Kind::Bytes => json!(["YQ=="]),
            Kind::Bool => json!([true, false]),
            Kind::Int32 | Kind::Int64 | Kind::Double => json!([1, 0, -1, i32::MAX]),
            Kind::Time => json!(["2020-01-01T00:00:00Z"]),
            Kind::MicroTime => json!(["2020-01-01T00:00:00.000000Z"]),
            Kind::Duration => json!(["1s"]),
            Kind::Quantity => json!(["1", "0", "-1", "1500m"]),
            Kind::IntOrString => json!([1, 0, -1, "50%", "200%", BAD_NAME]),
            Kind::RawExtension | Kind::AnyJson => json!([{"a": 1}, 1]),
            Kind::Strings => json!([["a"]]),
            _ => json!([{}]),
        };
        values.as_array().unwrap().clone()
    }

    fn plausible(&self, of: TypeId, field: &Field) -> Value {
        let one = match field.message() {
            // An entry that is not valid is dropped unread.
            Some(_) if field.json == "managedFields" => {
                json!({"manager": "m", "operation": "Update", "apiVersion": self.extremes_of, "fieldsType": "FieldsV1",
                    "fieldsV1": {"f:metadata": {"f:annotations": {"f:z": {}}}}})
            }
            None if field.json == "status" && self.extremes_of.is_some() => json!("True"),
            Some(id) => {
                let required = schema::get(id).flat_fields().into_iter().filter(|f| f.required);
                Value::Object(Map::from_iter(
                    required.map(|f| (f.json.to_owned(), self.plausible(id, f))),
                ))
            }
            None => self.values(of, field).remove(0),
        };
        match field.shape {
            Shape::Single => one,
            Shape::List => json!([one]),
            Shape::Map => json!({KEY: one}),
        }
    }
}
