//! Scopes: which objects a quota applies to.
use keelson_machinery::tree::{items, text};
use serde_json::Value;

/// What scopes can ask about an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Traits {
    /// No scope matches.
    #[default]
    None,
    Pod {
        has_deadline: bool,
        is_best_effort: bool,
        has_cross_namespace_affinity: bool,
        priority_class: Option<String>,
    },
    /// A claim has up to three VolumeAttributesClasses while it moves from one to another.
    Claim { attributes_classes: Vec<String> },
}

/// An entry of `spec.scopes` or of `spec.scopeSelector`.
#[derive(Clone, Debug)]
pub struct Scope {
    name: String,
    operator: String,
    values: Vec<String>,
}

impl Scope {
    pub fn all_of(spec: &Value) -> Vec<Scope> {
        let scope = |name: &Value, operator: &str, values: &Value| Scope {
            name: text(name).to_owned(),
            operator: operator.to_owned(),
            values: items(values).iter().map(|v| text(v).to_owned()).collect(),
        };
        let plain = items(&spec["scopes"])
            .iter()
            .map(|name| scope(name, "Exists", &Value::Null));
        let expressions = items(&spec["scopeSelector"]["matchExpressions"]).iter();
        plain
            .chain(expressions.map(|e| scope(&e["scopeName"], text(&e["operator"]), &e["values"])))
            .collect()
    }

    pub fn matches(&self, traits: &Traits) -> bool {
        match (self.name.as_str(), traits) {
            ("Terminating", Traits::Pod { has_deadline, .. }) => *has_deadline,
            ("NotTerminating", Traits::Pod { has_deadline, .. }) => !has_deadline,
            ("BestEffort", Traits::Pod { is_best_effort, .. }) => *is_best_effort,
            ("NotBestEffort", Traits::Pod { is_best_effort, .. }) => !is_best_effort,
            (
                "CrossNamespacePodAffinity",
                Traits::Pod {
                    has_cross_namespace_affinity,
                    ..
                },
            ) => *has_cross_namespace_affinity,
            ("PriorityClass", Traits::Pod { priority_class, .. }) => self.selects(priority_class.as_slice()),
            ("VolumeAttributesClass", Traits::Claim { attributes_classes }) => self.selects(attributes_classes),
            _ => false,
        }
    }

    fn selects(&self, classes: &[String]) -> bool {
        match self.operator.as_str() {
            "Exists" => !classes.is_empty(),
            "DoesNotExist" => classes.is_empty(),
            "In" => classes.iter().any(|class| self.values.contains(class)),
            "NotIn" => classes.is_empty() || classes.iter().any(|class| !self.values.contains(class)),
            _ => false,
        }
    }
}
