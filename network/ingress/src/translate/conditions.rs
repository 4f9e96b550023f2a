//! The conditions in Gateway API's statuses.

use super::{Object, Problem, Translator};
use crate::CONTROLLER;
use crate::json::{Fields, Parts};
use serde_json::{Value, json};

/// The type, the status, and why.
pub struct Condition(pub &'static str, pub bool, pub Problem);

impl Condition {
    /// A condition that is true, with its type as the reason, unless there is a problem.
    pub fn unless(kind: &'static str, problem: Option<Problem>) -> Condition {
        Condition(kind, problem.is_none(), problem.unwrap_or(Problem(kind, String::new())))
    }
}

impl Translator<'_> {
    /// Replaces our entries in a `list` of a status that several controllers share. Each has its reference in `field`.
    pub(super) fn set_entries(&mut self, object: &Object, list: &str, field: &str, new: Vec<(Value, Vec<Condition>)>) {
        let (old, foreign): (Vec<_>, Vec<_>) = object
            .part("status")
            .list(list)
            .iter()
            .partition(|entry| entry["controllerName"] == CONTROLLER);
        let mut entries = Vec::from_iter(new.into_iter().map(|(reference, conditions)| {
            let conditions = self.conditions(
                object,
                old.iter().copied().find(|old| old[field] == reference),
                conditions,
            );
            json!({field: reference, "controllerName": CONTROLLER, "conditions": conditions})
        }));
        // Only our entries are compared, or two controllers would fight over the order.
        if !entries.iter().eq(old) {
            entries.extend(foreign.into_iter().cloned());
            self.plan.statuses.push((object.clone(), json!({list: entries})));
        }
    }

    /// The list that replaces the conditions of `old`. One whose status stays keeps its time. Other controllers' types,
    /// which have a domain prefix, stay as they are.
    pub(super) fn conditions(&self, object: &Object, old: Option<&Value>, new: Vec<Condition>) -> Value {
        let old = old.map_or(&[][..], |old| old.list("conditions"));
        let own = new
            .into_iter()
            .map(|Condition(kind, status, Problem(reason, message))| {
                let status = if status { "True" } else { "False" };
                let same = old.iter().find(|old| old["type"] == kind && old["status"] == status);
                json!({
                    "type": kind, "status": status, "reason": reason, "message": message,
                    "observedGeneration": object.metadata.generation,
                    "lastTransitionTime": same.map_or(self.input.now, |same| same.text("lastTransitionTime")),
                })
            });
        own.chain(old.iter().filter(|old| old.text("type").contains('/')).cloned())
            .collect()
    }
}
