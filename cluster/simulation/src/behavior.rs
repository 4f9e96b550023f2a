//! How simulated pods behave, and the file of rules that selects that.

use keelson_machinery::labels::Selector;
use keelson_machinery::meta;
use keelson_machinery::tree::items;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::time::Duration;

/// The annotation with which one pod states its behavior, such as `exit: 1`. It wins over the rules.
pub const BEHAVIOR_ANNOTATION: &str = "test.keelson.io/behavior";

/// What the containers of a pod do. By default they start, are ready at once, and keep running.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq)]
#[serde(
    default,
    rename_all = "kebab-case",
    deny_unknown_fields,
    expecting = "a map such as {exit: 1}"
)]
pub struct Behavior {
    /// The time from a container's start until it is ready.
    #[serde(deserialize_with = "duration")]
    pub ready_after: Duration,
    pub never_ready: bool,
    /// The code with which the containers exit.
    pub exit: Option<u8>,
    /// Whether the containers are killed for lack of memory.
    pub oom: bool,
    /// The time from a container's start until `exit` or `oom`.
    #[serde(deserialize_with = "duration")]
    pub after: Duration,
    pub pull_error: bool,
    /// Whether the test writes the pod's status itself.
    pub manual: bool,
}

fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let duration = value.as_str().and_then(|text| keelson_stdx::duration::parse(text).ok());
    duration.ok_or_else(|| serde::de::Error::custom(format!("{value} is not a duration such as 2s")))
}

impl Behavior {
    fn from_value(mut value: Value) -> Result<Behavior, String> {
        if let Value::String(switch) = value {
            value = json!({switch: true});
        }
        let behavior: Behavior = serde_json::from_value(value).map_err(|error| error.to_string())?;
        let ends = behavior.exit.is_some() || behavior.oom;
        let has_readiness = behavior.never_ready || !behavior.ready_after.is_zero();
        let conflicts = [
            (behavior.exit.is_some() && behavior.oom, "give either exit or oom"),
            (
                behavior.never_ready && !behavior.ready_after.is_zero(),
                "give either never-ready or ready-after",
            ),
            (!behavior.after.is_zero() && !ends, "after needs exit or oom"),
            (
                behavior.pull_error && (ends || has_readiness),
                "pull-error goes with no other behavior",
            ),
            (
                behavior.manual && (ends || has_readiness || behavior.pull_error),
                "manual goes with no other behavior",
            ),
        ];
        match conflicts.into_iter().find(|(is_conflict, _)| *is_conflict) {
            Some((_, message)) => Err(message.into()),
            None => Ok(behavior),
        }
    }
}

struct Rule {
    namespace: Option<String>,
    selector: Selector,
    behavior: Behavior,
}

impl Rule {
    fn from_value(value: Value) -> Result<Rule, String> {
        let Value::Object(mut fields) = value else {
            return Err("it must be a map such as {selector: app=web, exit: 1}".into());
        };
        let namespace = fields.remove("namespace").unwrap_or_default();
        let selector = match fields.remove("selector").unwrap_or_default() {
            Value::Null => Ok(Selector::default()),
            Value::String(text) => Selector::parse(&text),
            map => selector_from_map(map),
        };
        Ok(Rule {
            namespace: serde_json::from_value(namespace).map_err(|error| format!("namespace: {error}"))?,
            selector: selector.map_err(|error| format!("selector: {error}"))?,
            behavior: Behavior::from_value(fields.into())?,
        })
    }
}

/// Reads a selector as a Deployment has it, or as a Service has it.
fn selector_from_map(mut map: Value) -> Result<Selector, String> {
    let is_structured = |key: &String| key == "matchLabels" || key == "matchExpressions";
    if !map.as_object().is_some_and(|fields| fields.keys().all(is_structured)) {
        map = json!({"matchLabels": map});
    }
    Selector::from_structured(&serde_json::from_value(map).map_err(|error| error.to_string())?)
}

/// A list of rules, of which the first that selects a pod decides its behavior.
#[derive(Default)]
pub struct Rules(Vec<Rule>);

impl Rules {
    /// Parses YAML or JSON. Each document is a rule or a list of rules.
    pub fn parse(bytes: &[u8]) -> Result<Rules, String> {
        let mut rules = Vec::new();
        for document in keelson_yaml::parse_all_strictly(bytes).map_err(|error| error.to_string())? {
            let values = match document {
                Value::Array(values) => values,
                value => vec![value],
            };
            for value in values {
                rules.push(Rule::from_value(value).map_err(|error| format!("rule {}: {error}", rules.len() + 1))?);
            }
        }
        Ok(Rules(rules))
    }

    /// Returns the behavior of a pod, or what is wrong with its annotation. Without a rule, a Job's pod succeeds.
    pub(crate) fn behavior_of(&self, pod: &Value) -> Result<Behavior, String> {
        if let Some(text) = meta::annotation(pod, BEHAVIOR_ANNOTATION) {
            let value = keelson_yaml::parse(text.as_bytes()).map_err(|error| error.to_string());
            return value
                .and_then(Behavior::from_value)
                .map_err(|error| format!("{BEHAVIOR_ANNOTATION}: {error}"));
        }
        let rule = self.0.iter().find(|rule| {
            rule.namespace
                .as_ref()
                .is_none_or(|namespace| namespace == meta::namespace(pod))
                && rule.selector.matches(|key| meta::label(pod, key))
        });
        let is_job = |owner: &Value| owner["kind"] == "Job" && owner["apiVersion"] == "batch/v1";
        let exit = items(&pod["metadata"]["ownerReferences"])
            .iter()
            .any(is_job)
            .then_some(0);
        Ok(rule.map_or(
            Behavior {
                exit,
                ..Behavior::default()
            },
            |rule| rule.behavior,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_annotation_wins_and_then_the_first_rule() {
        let file = "\u{feff}- {selector: a=b, namespace: one, exit: 1}\r\n- {selector: {a: b}, exit: 2}\r\n---\r\n\
                    {selector: {matchLabels: {c: d}}, exit: 3}";
        let rules = Rules::parse(file.as_bytes()).unwrap();
        for (metadata, exit) in [
            (json!({"namespace": "one", "labels": {"a": "b"}}), Some(1)),
            (json!({"labels": {"a": "b", "c": "d"}}), Some(2)),
            (json!({"labels": {"c": "d"}}), Some(3)),
            (
                json!({"labels": {"c": "d"}, "annotations": {BEHAVIOR_ANNOTATION: "exit: 4"}}),
                Some(4),
            ),
            (
                json!({"ownerReferences": [{"apiVersion": "batch/v1", "kind": "Job"}]}),
                Some(0),
            ),
            (json!({}), None),
        ] {
            assert_eq!(
                rules.behavior_of(&json!({"metadata": metadata})).unwrap().exit,
                exit,
                "{metadata}"
            );
        }
    }

    #[test]
    fn an_invalid_rule_is_named_with_its_fault() {
        for (rule, expected) in [
            ("{readyAfter: 1s}", "expected one of `ready-after`"),
            ("{ready-after: 5}", "5 is not a duration"),
            ("{exit: 256}", "256"),
            ("{after: 1s}", "after needs exit or oom"),
            ("{manual: true, oom: true}", "manual goes with no other"),
            ("{selector: 'a in'}", "selector: "),
            ("{selector: {matchLabel: {a: b}}}", "selector: "),
            ("oom", "it must be a map"),
        ] {
            let error = Rules::parse(format!("[{{}}, {rule}]").as_bytes()).err().unwrap();
            assert!(
                error.starts_with("rule 2: ") && error.contains(expected),
                "{rule}: {error}"
            );
        }
    }
}
