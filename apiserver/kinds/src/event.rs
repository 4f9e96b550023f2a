//! Events, of the core group and of events.k8s.io, which names some fields otherwise
//! (upstream: pkg/apis/core/validation/events.go).
use super::field::{Errors, Field};
use super::{Context, Strategy, names, standard};
use keelson_machinery::tree::{same, text};
use serde_json::Value;
use std::borrow::Cow;

const WORDS_LENGTH_MAX: usize = 128;
const NOTE_LENGTH_MAX: usize = 1024;
/// Texts of an Event that never change.
const IMMUTABLE_TEXTS: [&str; 5] = ["reason", "type", "action", "reportingController", "reportingInstance"];
/// The other fields that never change: the name in the newer group, and the name in errors.
const IMMUTABLE: [(&str, &str); 7] = [
    ("regarding", "involvedObject"),
    ("note", "message"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
    ("eventTime", "eventTime"),
];

pub struct Event {
    /// The older group asks less of names.
    pub rule: names::Rule,
    /// Whether selectors may use the field names of `events.k8s.io`.
    pub has_new_names: bool,
}

fn is_core(c: &Context<'_>) -> bool {
    c.resource.group.is_empty()
}

/// What holds for both groups.
fn common(c: &Context<'_>, root: &Field, e: &mut Errors) {
    let core = is_core(c);
    // Upstream says the core group's names in errors of both.
    let about = root
        .at("involvedObject")
        .with(&root.value[if core { "involvedObject" } else { "regarding" }]);
    let message = root
        .at("message")
        .with(&root.value[if core { "message" } else { "note" }]);
    let reporter = root.at(if core {
        "reportingComponent"
    } else {
        "reportingController"
    });
    let (mine, theirs) = (text(&root.value["metadata"]["namespace"]), about.at("namespace"));
    let has_time = root.at("eventTime").is_set();
    let fits = match (theirs.text(), has_time) {
        ("", true) => matches!(mine, "default" | "kube-system"),
        ("", false) => matches!(mine, "" | "default"),
        (theirs, false) => mine == theirs,
        (_, true) => true,
    };
    if !fits {
        theirs.invalid_as(&theirs.text().into(), "does not match event.namespace", e);
    }
    if has_time {
        let words = [
            (&reporter, usize::MAX),
            (&root.at("reportingInstance"), WORDS_LENGTH_MAX),
            (&root.at("action"), WORDS_LENGTH_MAX),
            (&root.at("reason"), WORDS_LENGTH_MAX),
        ];
        for (i, (field, max)) in words.into_iter().enumerate() {
            field.not_empty(e);
            if i == 0 {
                field.valid(names::qualified_name, e);
            }
            at_most(field, max, e);
        }
        at_most(&message, NOTE_LENGTH_MAX, e);
    }
}

fn at_most(field: &Field, length_max: usize, errors: &mut Errors) {
    if field.text().len() > length_max {
        let why = format!("can have at most {length_max} characters");
        field.invalid_as(&"".into(), &why, errors);
    }
}

fn series(root: &Field, errors: &mut Errors) {
    let series = root.at("series");
    if !series.is_set() {
        return;
    }
    if series.at("count").int().unwrap_or(0) < 2 {
        series
            .at("count")
            .invalid_as(&"".into(), "should be at least 2", errors);
    }
    if !series.at("lastObservedTime").is_set() {
        series.at("lastObservedTime").required("", errors);
    }
}

impl Strategy for Event {
    fn expires(&self) -> bool {
        true
    }
    fn stored_paths<'a>(&self, path: &'a str) -> Vec<Cow<'a, str>> {
        match path {
            "source" => vec!["source.component".into(), "reportingComponent".into()],
            "reportingController" => vec!["reportingComponent".into()],
            _ => match path.strip_prefix("regarding.") {
                Some(rest) => vec![format!("involvedObject.{rest}").into()],
                None => vec![path.into()],
            },
        }
    }
    fn name_rule(&self) -> names::Rule {
        self.rule
    }
    fn validate(&self, c: &Context<'_>, root: &Field, e: &mut Errors) {
        common(c, root, e);
        if is_core(c) {
            return;
        }
        series(root, e);
        if !root.at("eventTime").is_set() {
            root.at("eventTime").required("", e);
        }
        let kind = root.at("type");
        if !matches!(kind.text(), "Normal" | "Warning") {
            let why = format!("has invalid value: {}", kind.text());
            kind.invalid_as(&"".into(), &why, e);
        }
        for (key, shown) in [
            ("deprecatedFirstTimestamp", "firstTimestamp"),
            ("deprecatedLastTimestamp", "lastTimestamp"),
            ("deprecatedCount", "count"),
            ("deprecatedSource", "source"),
        ] {
            let value = root.at(key).value;
            if !keelson_machinery::tree::is_empty(value) && value != 0 {
                root.at(shown).invalid_as(&"".into(), "needs to be unset", e);
            }
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, e: &mut Errors) {
        common(c, root, e);
        if is_core(c) {
            return;
        }
        if old["series"].is_null() || !same(root.at("series").value, &old["series"]) {
            series(root, e);
        }
        for key in IMMUTABLE_TEXTS {
            root.at(key).immutable_text(&old[key], e);
        }
        for (key, shown) in IMMUTABLE {
            root.at(shown).with(&root.value[key]).immutable(&old[key], e);
        }
        root.at("related")
            .immutable_type("core.v1.ObjectReference", &old["related"], e);
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &[
            "involvedObject.kind",
            "involvedObject.namespace",
            "involvedObject.name",
            "involvedObject.uid",
            "involvedObject.apiVersion",
            "involvedObject.resourceVersion",
            "involvedObject.fieldPath",
            "reason",
            "reportingComponent",
            "source",
            "type",
        ]
    }

    fn is_selectable(&self, path: &str) -> bool {
        let is_known = |path: &str| self.selectable_fields().contains(&path);
        is_known(path) || (self.has_new_names && self.stored_paths(path).iter().all(|stored| is_known(stored)))
    }

    fn selectable_field(&self, object: &Value, path: &str) -> String {
        let component = text(&object["source"]["component"]);
        let reporter = [&object["reportingComponent"], &object["reportingController"]]
            .into_iter()
            .map(text)
            .find(|s| !s.is_empty())
            .unwrap_or_default();
        match path {
            "source" if component.is_empty() => reporter.to_owned(),
            "source" => component.to_owned(),
            "reportingComponent" => reporter.to_owned(),
            _ => match path.strip_prefix("involvedObject.") {
                Some(rest) if object["involvedObject"].is_null() => standard::scalar_at(&object["regarding"], rest),
                _ => standard::scalar_at(object, path),
            },
        }
    }

    fn allow_create_on_update(&self) -> bool {
        true
    }
}
