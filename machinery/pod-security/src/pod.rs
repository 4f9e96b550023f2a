//! A pod as the checks read it, and the phrases of their messages.

use crate::{Version, Violation};
use keelson_machinery::tree::text;
use serde_json::Value;
use std::collections::BTreeSet;

pub struct Pod<'a> {
    pub object: &'a Value,
    pub spec: &'a Value,
    /// The minor version of the standard.
    pub minor: u64,
}

/// The parts of a pod that fail a check, and their offending values.
#[derive(Default)]
pub struct Offenders<'a> {
    pub pod: bool,
    pub containers: Vec<&'a str>,
    pub values: BTreeSet<String>,
}

impl<'a> Pod<'a> {
    pub fn new(object: &'a Value, version: Version) -> Self {
        let minor = match version {
            Version::Latest => u64::MAX,
            Version::Minor(minor) => minor,
        };
        Pod {
            object,
            spec: &object["spec"],
            minor,
        }
    }

    /// Whether the restrictions that only Linux knows are waived.
    pub fn is_windows(&self) -> bool {
        self.minor >= 25 && self.spec["os"]["name"] == "windows"
    }

    /// Whether the restrictions that a user namespace makes unnecessary are waived.
    pub fn has_user_namespace(&self) -> bool {
        self.minor >= 35 && self.spec["hostUsers"] == false
    }

    pub fn annotations(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = self.object["metadata"]["annotations"].as_object();
        all.into_iter()
            .flatten()
            .map(|(key, value)| (key.as_str(), text(value)))
    }

    /// The containers in which `find` finds offending values.
    pub fn find_in_containers(&self, find: &dyn Fn(&Value) -> Vec<String>) -> Offenders<'a> {
        let mut found = Offenders::default();
        for container in containers(self.object) {
            let values = find(container);
            if !values.is_empty() {
                found.containers.push(text(&container["name"]));
                found.values.extend(values);
            }
        }
        found
    }

    /// The same for a field of the security context that both the pod and its containers have.
    pub fn find_in_contexts(&self, field: &str, find: &dyn Fn(&Value) -> Option<String>) -> Offenders<'a> {
        let find = |owner: &Value| {
            Some(&owner["securityContext"][field])
                .filter(|v| !v.is_null())
                .and_then(find)
        };
        let mut found = self.find_in_containers(&|container| find(container).into_iter().collect());
        let own = find(self.spec);
        found.pod = own.is_some();
        found.values.extend(own);
        found
    }

    /// The containers in whose security context the field is bad.
    pub fn containers_where(&self, field: &str, is_bad: &dyn Fn(&Value) -> bool) -> Offenders<'a> {
        let bad = containers(self.object).filter(|c| is_bad(&c["securityContext"][field]));
        Offenders {
            containers: bad.map(|c| text(&c["name"])).collect(),
            ..Offenders::default()
        }
    }

    /// The same, including the pod's own security context.
    pub fn contexts_where(&self, field: &str, is_bad: &dyn Fn(&Value) -> bool) -> Offenders<'a> {
        Offenders {
            pod: is_bad(&self.spec["securityContext"][field]),
            ..self.containers_where(field, is_bad)
        }
    }
}

impl Offenders<'_> {
    /// The subject of a message, such as `pod and containers "a", "b"`. `None` if nothing offends.
    pub fn subject(&self) -> Option<String> {
        if self.containers.is_empty() {
            return self.pod.then(|| "pod".to_owned());
        }
        let pod = if self.pod { "pod and " } else { "" };
        Some(format!("{pod}{}", named("container", &self.containers)))
    }
}

pub fn violation(reason: &'static str, detail: String) -> Option<Violation> {
    (!detail.is_empty()).then_some(Violation { reason, detail })
}

pub fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    ["initContainers", "containers", "ephemeralContainers"]
        .into_iter()
        .flat_map(|list| items(&pod["spec"][list]))
}

pub fn items(value: &Value) -> std::slice::Iter<'_, Value> {
    keelson_machinery::tree::items(value).iter()
}

pub fn joined(words: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    words
        .into_iter()
        .map(|word| word.to_string())
        .collect::<Vec<_>>()
        .join(separator)
}

pub fn quoted(words: impl IntoIterator<Item = impl ToString>) -> String {
    format!("\"{}\"", joined(words, "\", \""))
}

pub fn plural(noun: &str, count: usize) -> String {
    format!("{noun}{}", if count == 1 { "" } else { "s" })
}

/// `volume "a"` or `volumes "a", "b"`.
pub fn named(noun: &str, names: impl IntoIterator<Item = impl ToString, IntoIter: ExactSizeIterator>) -> String {
    let names = names.into_iter();
    format!("{} {}", plural(noun, names.len()), quoted(names))
}

pub fn uses(subjects: usize) -> &'static str {
    if subjects == 1 { "uses" } else { "use" }
}
