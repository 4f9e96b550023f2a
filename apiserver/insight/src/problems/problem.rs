//! One problem: a sentence about an object, and the next step.

use crate::{excerpt, fingerprint};
use keelson_machinery::meta;
use keelson_machinery::tree::text;
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt::{self, Display};

const AFFECTED_MAX: usize = 10;
/// The length of a message, of a next step and of a cause. Objects choose parts of each.
const TEXT_CHARS_MAX: usize = 2000;

/// The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Something does not serve.
    Critical,
    /// Something serves less than it should, or soon will.
    Warning,
    /// It may be intended.
    Info,
}

/// Orders problems of one severity: what others stand on comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    ControlPlane,
    Node,
    Storage,
    Workload,
    Network,
}

/// The object that a problem is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Subject {
    pub kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug)]
pub struct Problem {
    /// The same for the same cause, as long as it lasts.
    pub identity: String,
    pub severity: Severity,
    pub layer: Layer,
    pub reason: &'static str,
    pub subject: Subject,
    pub message: String,
    pub next_step: String,
    /// The pods that suffer from it, and their first workloads.
    pub pod_count: usize,
    pub affected: Vec<Subject>,
}

impl Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {}{}{}",
            self.kind,
            self.namespace,
            if self.namespace.is_empty() { "" } else { "/" },
            self.name
        )
    }
}

/// A name as one word of a command that somebody may paste. Not every reference to an object is validated.
pub fn word(name: &str) -> String {
    name.chars()
        .take(253)
        .map(|c| {
            if c.is_ascii_alphanumeric() || "-.:_".contains(c) {
                c
            } else {
                '_'
            }
        })
        .collect()
}

impl Subject {
    pub fn new(kind: &str, namespace: &str, name: &str) -> Subject {
        Subject {
            kind: word(kind),
            namespace: word(namespace),
            name: word(name),
        }
    }

    pub fn from_object(object: &Value) -> Subject {
        Subject::new(text(&object["kind"]), meta::namespace(object), meta::name(object))
    }

    /// As `kubectl` and `keelson` take it.
    pub fn arguments(&self) -> String {
        format!(
            "{}/{}{}{}",
            self.kind.to_lowercase(),
            self.name,
            if self.namespace.is_empty() { "" } else { " -n " },
            self.namespace
        )
    }

    pub fn kubectl(&self, verb: &str) -> String {
        format!("`kubectl {verb} {}`", self.arguments())
    }

    pub fn keelson(&self, verb: &str) -> String {
        format!("`keelson {verb} {}`", self.arguments())
    }

    /// The sentence begins with this subject, and `predicate` ends it.
    pub fn warning(&self, reason: &'static str, predicate: impl Display, next_step: impl Display) -> Problem {
        Problem {
            identity: format!("{reason} {self}"),
            severity: Severity::Warning,
            layer: Layer::Workload,
            reason,
            subject: self.clone(),
            message: excerpt(&format!("{self} {predicate}."), TEXT_CHARS_MAX),
            next_step: excerpt(&format!("{next_step}."), TEXT_CHARS_MAX),
            pod_count: 0,
            affected: Vec::new(),
        }
    }

    pub fn critical(&self, reason: &'static str, predicate: impl Display, next_step: impl Display) -> Problem {
        self.warning(reason, predicate, next_step).critical_if(true)
    }

    pub fn info(&self, reason: &'static str, predicate: impl Display, next_step: impl Display) -> Problem {
        Problem {
            severity: Severity::Info,
            ..self.warning(reason, predicate, next_step)
        }
    }
}

impl Problem {
    pub fn at(self, layer: Layer) -> Problem {
        Problem { layer, ..self }
    }

    /// Makes a warning critical.
    pub fn critical_if(mut self, is_down: bool) -> Problem {
        if is_down && self.severity == Severity::Warning {
            self.severity = Severity::Critical;
        }
        self
    }

    /// All in the namespace with this reason and cause are one problem, whatever their subjects are.
    pub fn caused_by(self, cause: impl Display) -> Problem {
        let mut cause = cause.to_string();
        if cause.len() > TEXT_CHARS_MAX {
            cause = fingerprint(&cause);
        }
        Problem {
            identity: format!("{} {} {cause}", self.reason, self.subject.namespace),
            ..self
        }
    }

    pub fn affects(&mut self, workload: &Subject, pod_count: usize) {
        self.pod_count += pod_count;
        if self.affected.len() < AFFECTED_MAX && !self.affected.contains(workload) {
            self.affected.push(workload.clone());
        }
    }

    /// Returns about the memory that it takes in a map by its identity.
    pub fn size_bytes(&self) -> usize {
        2 * size_of::<Problem>() + 2 * self.identity.len() + self.message.len() + self.next_step.len()
    }

    pub fn item(&self) -> Value {
        let fields = json!({
            "severity": self.severity, "reason": self.reason, "object": self.subject, "message": self.message,
            "nextStep": self.next_step, "podCount": self.pod_count, "affected": self.affected,
        });
        crate::request::item(&self.subject.namespace, &fingerprint(&self.identity), fields)
    }
}
