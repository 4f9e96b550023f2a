//! Field and label selectors in the form that SubjectAccessReviews carry.
use keelson_api_common::Attributes;
use keelson_machinery::labels::{FieldSelector, Operator, Requirement, Selector};
use keelson_machinery::status::FieldError;
use keelson_machinery::tree::{items, strings, text};
use serde_json::{Value, json};

const FIELDS: &str = "fieldSelector";
const LABELS: &str = "labelSelector";
const OPERATORS: [(&str, Operator); 4] = [
    ("In", Operator::In),
    ("NotIn", Operator::NotIn),
    ("Exists", Operator::Exists),
    ("DoesNotExist", Operator::DoesNotExist),
];

/// Validates both selectors of `resourceAttributes`.
pub(super) fn validate(resource: &Value, errors: &mut Vec<FieldError>) {
    for name in [FIELDS, LABELS].into_iter().filter(|name| resource[*name].is_object()) {
        let path = format!("spec.resourceAttributes.{name}");
        let (raw, requirements) = (&resource[name]["rawSelector"], items(&resource[name]["requirements"]));
        match (text(raw).is_empty(), requirements.is_empty()) {
            (false, false) => errors.push(FieldError::invalid(
                format!("{path}.rawSelector"),
                raw,
                "may not specified at the same time as requirements",
            )),
            (true, true) => errors.push(FieldError::required(
                format!("{path}.requirements"),
                &format!("when {path} is specified, requirements or rawSelector is required"),
            )),
            _ => {}
        }
        for (i, requirement) in requirements.iter().enumerate() {
            let path = format!("{path}.requirements[{i}].values");
            errors.push(
                match (text(&requirement["operator"]), items(&requirement["values"]).is_empty()) {
                    ("In" | "NotIn", true) => {
                        FieldError::required(path, "must be specified when `operator` is 'In' or 'NotIn'")
                    }
                    ("Exists" | "DoesNotExist", false) => FieldError::forbidden(
                        path,
                        "may not be specified when `operator` is 'Exists' or 'DoesNotExist'",
                    ),
                    _ => continue,
                },
            );
        }
    }
}

fn field_term(requirement: &Value) -> Option<(String, bool, String)> {
    match (text(&requirement["operator"]), items(&requirement["values"])) {
        (operator @ ("In" | "NotIn"), [one]) => {
            Some((text(&requirement["key"]).into(), operator == "In", text(one).into()))
        }
        _ => None,
    }
}

fn label_term(requirement: &Value) -> Option<Requirement> {
    let (_, operator) = OPERATORS
        .into_iter()
        .find(|(name, _)| requirement["operator"] == *name)?;
    Requirement::new(text(&requirement["key"]), operator, strings(&requirement["values"])).ok()
}

/// Reads both selectors into `a`. What cannot be read is left out, which asks for more access, and is reported.
pub(super) fn read(resource: &Value, a: &mut Attributes) -> Vec<String> {
    let raw = |name: &str| text(&resource[name]["rawSelector"]);
    let listed = |name: &str| items(&resource[name]["requirements"]);
    a.fields = FieldSelector::parse(raw(FIELDS)).unwrap_or_default();
    a.fields.terms.extend(listed(FIELDS).iter().filter_map(field_term));
    a.labels = Selector::parse(raw(LABELS)).unwrap_or_default();
    a.labels
        .requirements
        .extend(listed(LABELS).iter().filter_map(label_term));
    let mut problems = Vec::new();
    for (name, understood) in [(FIELDS, a.fields.terms.len()), (LABELS, a.labels.requirements.len())] {
        if resource[name].is_object() && understood < listed(name).len().max(1) {
            let extent = if understood > 0 { "partially " } else { "" };
            problems.push(format!(
                "spec.resourceAttributes.{name} {extent}ignored due to parse error"
            ));
        }
    }
    problems
}

/// Adds the selectors of `a` to `resourceAttributes`. Comparisons of numbers have no form there.
pub(super) fn write(a: &Attributes, resource: &mut Value) {
    let fields = a.fields.terms.iter().map(|(key, is_equal, value)| {
        json!({"key": key, "operator": if *is_equal { "In" } else { "NotIn" }, "values": [value]})
    });
    let labels = a.labels.requirements.iter().filter_map(|r| {
        let (operator, _) = OPERATORS.into_iter().find(|(_, operator)| *operator == r.operator)?;
        Some(json!({"key": r.key, "operator": operator, "values": r.values}))
    });
    for (name, requirements) in [(FIELDS, fields.collect::<Vec<_>>()), (LABELS, labels.collect())] {
        if !requirements.is_empty() {
            resource[name] = json!({"requirements": requirements});
        }
    }
}
