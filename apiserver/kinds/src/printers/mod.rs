//! Tables: what `kubectl get` shows (upstream: pkg/printers/internalversion/printers.go).
//!
//! Cells are computed from the JSON tree, those of `-o wide` included; a kind without a printer shows its
//! name and when it was created.
use super::Kind;
use crate::crd::Columns;
use jiff::Timestamp;
use keelson_machinery::resources;
use keelson_machinery::tree::{entries, items, text};
use keelson_upstream::KubernetesVersion;
use serde_json::Value;

mod access;
mod age;
mod cluster;
mod column;
mod columns;
mod network;
mod newer;
mod other;
mod pods;
mod storage;
mod workloads;
pub use column::Column;

/// A `meta.k8s.io/v1` Table without its envelope; rows are in the order of the items.
#[derive(Clone, Debug, PartialEq)]
pub struct Table {
    /// Empty for custom kinds, whose definitions name theirs.
    pub columns: &'static [Column],
    pub rows: Vec<Row>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Row {
    pub cells: Vec<Value>,
    /// `TableRowCondition`s: a finished pod is marked Completed.
    pub conditions: Vec<Value>,
}

impl Row {
    fn of(cells: Vec<Value>) -> Self {
        Row {
            cells,
            conditions: Vec::new(),
        }
    }
}

impl Table {
    /// `columnDefinitions` of the Table.
    pub fn column_definitions(&self, kind: &Kind) -> Value {
        match kind.custom() {
            Some(custom) => custom.columns.definitions(),
            None => self.columns.iter().map(|c| c.to_json(kind.type_id())).collect(),
        }
    }
}

type Print = fn(&Value, Timestamp) -> Row;

/// The table of some objects of one kind, as of now.
pub fn table(kind: &Kind, objects: &[Value], version: KubernetesVersion) -> Table {
    table_at(kind, objects, version, Timestamp::now())
}

/// The fields that the rows of a built-in kind are made of, as a projection.
pub fn fields(kind: &Kind) -> &'static str {
    match kind.is("", "pods") {
        true => pods::FIELDS,
        false => keelson_machinery::codec::WITHOUT_MANAGED_FIELDS,
    }
}

/// Returns whether a list must be printed as a whole.
pub fn rows_depend_on_each_other(kind: &Kind, version: KubernetesVersion) -> bool {
    version >= KubernetesVersion::V1_37 && kind.is("storage.k8s.io", "storageclasses")
}

fn table_at(kind: &Kind, objects: &[Value], version: KubernetesVersion, now: Timestamp) -> Table {
    if let Some(custom) = kind.custom() {
        return Table {
            columns: &[],
            rows: objects.iter().map(|o| Row::of(custom.columns.cells(o, now))).collect(),
        };
    }
    let (columns, row) = columns::at_version(&kind.group, &kind.plural, version);
    let mut rows: Vec<Row> = objects.iter().map(|o| row(o, now)).collect();
    if rows_depend_on_each_other(kind, version) {
        storage::mark_only_the_effective_default(objects, &mut rows);
    }
    debug_assert!(rows.iter().all(|r| r.cells.len() == columns.len()));
    Table { columns, rows }
}

/// The columns and the row of an object's Scale, as of now.
pub fn scale(kind: &Kind, scale: &Value) -> (Value, Row) {
    let now = Timestamp::now();
    if kind.custom().is_some() {
        let columns = Columns::of_scale();
        return (columns.definitions(), Row::of(columns.cells(scale, now)));
    }
    let id = resources::type_of("autoscaling", "v1", "Scale");
    let (columns, row) = columns::of_scale();
    (columns.iter().map(|c| c.to_json(id)).collect(), row(scale, now))
}

fn name(o: &Value) -> Value {
    text(&o["metadata"]["name"]).into()
}

fn created_since(o: &Value, now: Timestamp) -> Value {
    age::since(&o["metadata"]["creationTimestamp"], now).into()
}

fn number(v: &Value) -> Value {
    v.as_i64().unwrap_or(0).into()
}

/// Text, or what stands for its absence.
fn or<'a>(v: &'a Value, none: &'a str) -> &'a str {
    match text(v) {
        "" => none,
        s => s,
    }
}

/// `a=b,c=d` or `<none>`
fn labels(v: &Value) -> String {
    let pairs: Vec<String> = entries(v).map(|(k, v)| format!("{k}={}", text(v))).collect();
    if pairs.is_empty() {
        "<none>".into()
    } else {
        pairs.join(",")
    }
}

/// A label selector in its text form.
fn selector(v: &Value) -> Option<String> {
    let parsed = serde_json::from_value(v.clone()).ok()?;
    let s = keelson_machinery::labels::Selector::from_structured(&parsed).ok()?;
    Some(s.to_string())
}

/// Names and images of containers.
fn containers(v: &Value) -> [Value; 2] {
    let list = |key: &str| -> Value {
        let all: Vec<&str> = items(v).iter().map(|c| text(&c[key])).collect();
        all.join(",").into()
    };
    [list("name"), list("image")]
}

/// The first few of a list, and how many more there are.
fn some_of(list: &[String], shown_max: usize, none: &str) -> String {
    if list.is_empty() {
        return none.to_owned();
    }
    let shown: Vec<&str> = list.iter().take(shown_max).map(String::as_str).collect();
    match list.len().checked_sub(shown_max) {
        Some(more) if more > 0 => format!("{} + {more} more...", shown.join(",")),
        _ => shown.join(","),
    }
}

#[cfg(test)]
mod tests;
