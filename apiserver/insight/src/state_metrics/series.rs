//! Writes the series of one object.

use super::table::Row;
use keelson_kinds::Kind;
use keelson_machinery::meta;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::{entries, items, text};
use keelson_metrics::{Labels, Samples};
use serde_json::Value;
use std::borrow::Cow;

/// Series of one object, and the length of a label. A tenant decides both.
const SERIES_MAX: usize = 2000;
const LABEL_BYTES_MAX: usize = 512;

pub struct Series<'a> {
    samples: &'a mut Samples,
    kind: &'a Kind,
    object: &'a Value,
    /// The labels that name the object.
    identity: Vec<(&'a str, &'a str)>,
    count: usize,
}

/// A list on the way stands for its first item.
fn at<'a>(value: &'a Value, path: &str) -> &'a Value {
    path.split('.')
        .filter(|name| !name.is_empty())
        .fold(value, |value, name| &value.get(0).unwrap_or(value)[name])
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Bool(flag) => Some(f64::from(*flag)),
        Value::String(text) => Quantity::parse(text)
            .map(Quantity::as_f64)
            .or_else(|_| text.parse().map(|time: jiff::Timestamp| time.as_second() as f64))
            .ok(),
        Value::Object(_) => Some(1.0),
        Value::Array(items) => Some(items.len() as f64),
        other => other.as_f64(),
    }
}

fn label(value: &Value) -> Option<Cow<'_, str>> {
    (!value.is_null()).then(|| value.as_str().map_or_else(|| value.to_string().into(), Cow::from))
}

impl<'a> Series<'a> {
    pub fn new(samples: &'a mut Samples, kind: &'a Kind, object: &'a Value) -> Self {
        let mut identity = Vec::from_iter(kind.namespaced.then(|| ("namespace", meta::namespace(object))));
        identity.push((
            if kind.singular == "job" {
                "job_name"
            } else {
                &kind.singular
            },
            meta::name(object),
        ));
        identity.extend(matches!(&*kind.singular, "pod" | "service").then(|| ("uid", meta::uid(object))));
        Series {
            samples,
            kind,
            object,
            identity,
            count: 0,
        }
    }

    fn add(&mut self, name: &str, labels: Labels<'_>, value: f64) {
        self.count += 1;
        if self.count <= SERIES_MAX {
            let cut = labels
                .iter()
                .map(|(name, text)| (*name, &text[..text.floor_char_boundary(LABEL_BYTES_MAX)]));
            let (family, labels) = (
                format!("kube_{}_{name}", self.kind.singular),
                Vec::from_iter(self.identity.iter().copied().chain(cut)),
            );
            let topic = std::fmt::from_fn(|f| {
                f.write_str(&if name == "_" {
                    "amounts".into()
                } else {
                    name.replace('_', " ")
                })
            });
            self.samples.add_described(
                family.trim_end_matches('_'),
                format_args!("Of each {}: {topic}.", self.kind.kind),
                &labels,
                value,
            );
        }
    }

    pub fn write(&mut self, row: &Row) {
        let Some(path) = row.each else {
            return self.write_item(row, "", self.object);
        };
        let all = at(self.object, path);
        items(all).iter().for_each(|item| self.write_item(row, "", item));
        entries(all).for_each(|(key, item)| self.write_item(row, key, item));
    }

    fn write_item(&mut self, row: &Row, key: &str, item: &Value) {
        let value = match (row.value.split_once('='), row.value.strip_suffix('?')) {
            (Some((path, wanted)), _) => (at(item, path) == wanted).then_some(1.0),
            (_, Some(path)) => number(at(item, path)),
            _ if row.value == "1" => Some(1.0),
            _ => number(at(item, row.value)).or(Some(0.0)),
        };
        let Some(value) = value else { return };
        let (mut texts, mut states) = (Vec::new(), None);
        for (name, source) in &row.labels {
            if let Some((path, all)) = source.split_once('(') {
                states = Some((*name, text(at(item, path)), all.trim_end_matches(')')));
                continue;
            }
            let (path, default) = source.split_once('|').unwrap_or((source, ""));
            texts.push((
                *name,
                if path == "@" {
                    key.into()
                } else {
                    label(at(item, path))
                        .filter(|_| !path.is_empty())
                        .unwrap_or(default.into())
                },
            ));
        }
        let labels = Vec::from_iter(texts.iter().map(|(name, text)| (*name, &**text)));
        let Some((name, current, all)) = states else {
            return self.add(row.name, &labels, value);
        };
        for state in all.split(',') {
            self.add(
                row.name,
                &[&labels[..], &[(name, state)]].concat(),
                f64::from(state.eq_ignore_ascii_case(current)),
            );
        }
    }

    /// What the table cannot say.
    pub fn write_irregular(&mut self) {
        let (object, singular) = (self.object, &*self.kind.singular);
        if matches!(singular, "pod" | "job" | "replicaset" | "replicationcontroller") {
            let owners = items(&object["metadata"]["ownerReferences"]);
            for owner in owners.iter().chain(owners.is_empty().then_some(&Value::Null)) {
                let is_controller = if owner.is_null() {
                    "".into()
                } else {
                    (owner["controller"] == true).to_string()
                };
                self.add(
                    "owner",
                    &[
                        ("owner_kind", text(&owner["kind"])),
                        ("owner_name", text(&owner["name"])),
                        ("owner_is_controller", &is_controller),
                    ],
                    1.0,
                );
            }
        }
        if singular == "pod" {
            for (name, field) in [("container", "containers"), ("init_container", "initContainers")] {
                for (container, side) in items(&object["spec"][field])
                    .iter()
                    .flat_map(|c| [(c, "requests"), (c, "limits")])
                {
                    let labels = [
                        ("container", text(&container["name"])),
                        ("node", text(&object["spec"]["nodeName"])),
                    ];
                    self.resources(
                        &format!("{name}_resource_{side}"),
                        &labels,
                        &container["resources"][side],
                    );
                }
            }
        } else if singular == "node" {
            self.resources("status_capacity", &[], &object["status"]["capacity"]);
            self.resources("status_allocatable", &[], &object["status"]["allocatable"]);
            for role in entries(&object["metadata"]["labels"])
                .filter_map(|(key, _)| key.strip_prefix("node-role.kubernetes.io/"))
            {
                self.add("role", &[("role", role)], 1.0);
            }
        }
    }

    fn resources(&mut self, name: &str, labels: Labels<'_>, amounts: &Value) {
        for (resource, amount) in entries(amounts) {
            let unit = match &**resource {
                "cpu" => "core",
                "memory" | "storage" | "ephemeral-storage" => "byte",
                other if other.starts_with("hugepages-") => "byte",
                _ => "integer",
            };
            let resource = resource.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            self.add(
                name,
                &[labels, &[("resource", &resource), ("unit", unit)]].concat(),
                number(amount).unwrap_or(0.0),
            );
        }
    }
}
