//! Tables of custom resources, whose columns the definition names (upstream: apiextensions-apiserver,
//! pkg/registry/customresource/tableconvertor).
use crate::age;
use crate::json_path::JsonPath;
use jiff::Timestamp;
use keelson_machinery::tree::text;
use keelson_machinery::{go_text, meta, schema};
use serde_json::{Value, json};

/// The columns of one version, behind the name.
#[derive(Clone, Debug, PartialEq)]
pub struct Columns(Vec<Column>);

#[derive(Clone, Debug, PartialEq)]
struct Column {
    name: String,
    /// integer, number, string, boolean, date
    kind: String,
    format: String,
    description: String,
    /// Above 0 only with `-o wide`.
    priority: i64,
    path: JsonPath,
}

/// What the field table says of a field of metadata.
fn doc(field: &str) -> &'static str {
    let id = schema::by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
    let field = id.and_then(|id| schema::get(id).field(field));
    field.map_or("", |f| f.doc)
}

impl Columns {
    /// `version` is an entry of the definition's `spec.versions`. A version without columns of its own shows the age.
    pub fn new(version: &Value) -> Self {
        match &version["additionalPrinterColumns"] {
            Value::Array(own) if !own.is_empty() => Columns::read(own),
            _ => Columns::read(&[age_column()]),
        }
    }

    /// The columns of the scale of a custom resource.
    pub fn of_scale() -> Self {
        let count = |name: &str, path: &str, about: &str| json!({"name": name, "type": "integer", "jsonPath": path, "description": about});
        Columns::read(&[
            count("Desired", ".spec.replicas", "Number of desired replicas"),
            count("Available", ".status.replicas", "Number of actual replicas"),
            age_column(),
        ])
    }

    /// A path that cannot be read ends the columns.
    fn read(all: &[Value]) -> Self {
        let column = |c: &Value| {
            let path = text(&c["jsonPath"]);
            let description = match text(&c["description"]) {
                "" => format!("Custom resource definition column (in JSONPath format): {path}"),
                own => own.to_owned(),
            };
            Some(Column {
                name: text(&c["name"]).to_owned(),
                kind: text(&c["type"]).to_owned(),
                format: text(&c["format"]).to_owned(),
                description,
                priority: c["priority"].as_i64().unwrap_or(0),
                path: JsonPath::parse(path).ok()?,
            })
        };
        Columns(all.iter().map_while(column).collect())
    }

    /// `columnDefinitions` of the Table.
    pub fn definitions(&self) -> Value {
        let name = json!({
            "name": "Name", "type": "string", "format": "name", "description": doc("name"), "priority": 0,
        });
        let own = self.0.iter().map(|c| {
            json!({
                "name": c.name, "type": c.kind, "format": c.format, "description": c.description,
                "priority": c.priority,
            })
        });
        std::iter::once(name).chain(own).collect()
    }

    /// The cells of one object, as of now.
    pub fn cells(&self, object: &Value, now: Timestamp) -> Vec<Value> {
        let own = self.0.iter().map(|column| {
            let found = column.path.find(object).unwrap_or_default();
            // Of several values only the first is shown.
            found.first().map_or(Value::Null, |v| cell(&column.kind, v, now))
        });
        std::iter::once(meta::name(object).into()).chain(own).collect()
    }
}

fn age_column() -> Value {
    json!({
        "name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp",
        "description": doc("creationTimestamp"),
    })
}

fn cell(kind: &str, value: &Value, now: Timestamp) -> Value {
    match (kind, value) {
        ("string", Value::Null) => "<no value>".into(),
        ("string", value) => go_text::printed(value).into(),
        ("integer", Value::Number(n)) => n.as_i64().or_else(|| n.as_f64().map(|f| f as i64)).into(),
        ("number", Value::Number(n)) => n.as_f64().into(),
        ("boolean", Value::Bool(_)) => value.clone(),
        ("date", Value::String(text)) => match text.as_str() {
            "" | "null" => "<unknown>".into(),
            text => match text.parse::<Timestamp>() {
                Ok(time) => age::human(now.as_second() - time.as_second()).into(),
                Err(_) => "<invalid>".into(),
            },
        },
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_of_the_column_s_type() {
        let object = json!({
            "metadata": {"name": "n", "creationTimestamp": "2024-01-01T00:00:00Z"},
            "i": 3, "f": 2.5, "b": true, "s": "x", "l": [1, {"a": "<"}], "n": null, "d": "soon",
        });
        let now: Timestamp = "2024-01-01T00:05:30Z".parse().unwrap();
        for (kind, path, expected) in [
            ("integer", ".i", json!(3)),
            ("integer", ".f", json!(2)),
            ("integer", ".s", json!(null)),
            ("number", ".i", json!(3.0)),
            ("number", ".f", json!(2.5)),
            ("boolean", ".b", json!(true)),
            ("boolean", ".s", json!(null)),
            ("string", ".s", json!("x")),
            ("string", ".i", json!("3")),
            ("string", ".b", json!("true")),
            ("string", ".l", json!("[1,{\"a\":\"\\u003c\"}]")),
            ("string", ".l[*]", json!("1")),
            ("string", ".n", json!("<no value>")),
            ("string", ".nope", json!(null)),
            ("string", ".l[7]", json!(null)),
            ("date", ".metadata.creationTimestamp", json!("5m30s")),
            ("date", ".d", json!("<invalid>")),
            ("date", ".i", json!(null)),
            ("date", ".nope", json!(null)),
        ] {
            let version = json!({"additionalPrinterColumns": [{"name": "C", "type": kind, "jsonPath": path}]});
            let cells = Columns::new(&version).cells(&object, now);
            assert_eq!(cells, [json!("n"), expected], "{kind} {path}");
        }
        let default = Columns::new(&json!({}));
        assert_eq!(default.cells(&object, now), [json!("n"), json!("5m30s")]);
        assert_eq!(default.definitions()[1]["name"], "Age");
    }

    #[test]
    fn definitions_say_what_the_columns_are() {
        let version = json!({"additionalPrinterColumns": [
            {"name": "A", "type": "integer", "format": "int32", "jsonPath": ".a", "priority": 1},
            {"name": "B", "type": "string", "jsonPath": ".b", "description": "What b is."},
            {"name": "C", "type": "string", "jsonPath": ".c["},
            {"name": "D", "type": "string", "jsonPath": ".d"},
        ]});
        let shown = Columns::new(&version).definitions();
        assert_eq!(
            shown.as_array().unwrap()[1..],
            [
                json!({"name": "A", "type": "integer", "format": "int32", "priority": 1,
                    "description": "Custom resource definition column (in JSONPath format): .a"}),
                json!({"name": "B", "type": "string", "format": "", "priority": 0, "description": "What b is."}),
            ]
        );
        assert_eq!(Columns::of_scale().definitions()[1]["name"], "Desired");
    }
}
