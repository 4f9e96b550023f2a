//! The arguments of the plugins that weigh pods against each other.
use super::Errors;
use crate::framework::HOSTNAME;
use k8s_openapi::api::core::v1::TopologySpreadConstraint;
use keelson_machinery::names::qualified_name;
use keelson_machinery::status::FieldError;
use serde::Deserialize;
use serde_json::json;

const ACTIONS: [&str; 2] = ["DoNotSchedule", "ScheduleAnyway"];
const PERCENT: &str = "not in valid range [0, 100]";

/// The constraints of pods that have none of their own.
#[derive(Clone, Debug, PartialEq)]
pub struct Spread {
    pub constraints: Vec<TopologySpreadConstraint>,
    pub system: bool,
}

impl Default for Spread {
    fn default() -> Self {
        let soft = |key: &str, max_skew| TopologySpreadConstraint {
            topology_key: key.into(),
            max_skew,
            when_unsatisfiable: "ScheduleAnyway".into(),
            ..Default::default()
        };
        Spread {
            constraints: vec![soft(HOSTNAME, 3), soft("topology.kubernetes.io/zone", 5)],
            system: true,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FileSpread {
    default_constraints: Vec<TopologySpreadConstraint>,
    defaulting_type: String,
}

impl FileSpread {
    pub fn checked(self, path: &str, errors: &mut Errors) -> Spread {
        let (constraints, at) = (self.default_constraints, format!("{path}.defaultingType"));
        match self.defaulting_type.as_str() {
            "" | "System" if constraints.is_empty() => return Spread::default(),
            "" | "System" => errors.push(FieldError::invalid(
                at,
                &json!("System"),
                "when .defaultConstraints are not empty",
            )),
            "List" => {}
            other => errors.push(FieldError::not_supported(at, &json!(other), &["System", "List"])),
        }
        for (i, c) in constraints.iter().enumerate() {
            let at = |field: &str| format!("{path}.defaultConstraints[{i}]{field}");
            let (key, action) = (&c.topology_key, &c.when_unsatisfiable);
            if c.max_skew <= 0 {
                errors.push(FieldError::invalid(
                    at(".maxSkew"),
                    &json!(c.max_skew),
                    "not in valid range (0, inf)",
                ));
            }
            match key.as_str() {
                "" => errors.push(FieldError::required(at(".topologyKey"), "can not be empty")),
                _ => errors.extend(
                    qualified_name(key)
                        .iter()
                        .map(|why| FieldError::invalid(at(".topologyKey"), &json!(key), why)),
                ),
            }
            match action.as_str() {
                "" => errors.push(FieldError::required(at(".whenUnsatisfiable"), "can not be empty")),
                known if ACTIONS.contains(&known) => {}
                _ => errors.push(FieldError::not_supported(
                    at(".whenUnsatisfiable"),
                    &json!(action),
                    &ACTIONS,
                )),
            }
            if c.label_selector.is_some() {
                let why = "constraint must not define a selector, as they deduced for each pod";
                errors.push(FieldError::forbidden(at(".labelSelector"), why));
            }
            if constraints[..i]
                .iter()
                .any(|o| o.topology_key == *key && o.when_unsatisfiable == *action)
            {
                errors.push(FieldError::duplicate(at(""), &json!(format!("{{{key}, {action}}}"))));
            }
        }
        Spread {
            constraints,
            system: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodAffinity {
    pub hard_pod_affinity_weight: i64,
    pub ignore_preferred_terms_of_existing_pods: bool,
}

impl Default for PodAffinity {
    fn default() -> Self {
        PodAffinity {
            hard_pod_affinity_weight: 1,
            ignore_preferred_terms_of_existing_pods: false,
        }
    }
}

impl PodAffinity {
    pub(super) fn checked(self, path: &str, errors: &mut Errors) -> Self {
        let weight = self.hard_pod_affinity_weight;
        if !(0..=100).contains(&weight) {
            errors.push(FieldError::invalid(
                format!("{path}.hardPodAffinityWeight"),
                &json!(weight),
                PERCENT,
            ));
        }
        self
    }
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Preemption {
    pub min_candidate_nodes_percentage: i32,
    pub min_candidate_nodes_absolute: i32,
}

impl Default for Preemption {
    fn default() -> Self {
        Preemption {
            min_candidate_nodes_percentage: 10,
            min_candidate_nodes_absolute: 100,
        }
    }
}

impl Preemption {
    pub(super) fn checked(self, path: &str, errors: &mut Errors) -> Self {
        let (share, count) = (self.min_candidate_nodes_percentage, self.min_candidate_nodes_absolute);
        let mut invalid = |field: &str, value: i32, why: &str| {
            errors.push(FieldError::invalid(
                format!("{path}.minCandidateNodes{field}"),
                &json!(value),
                why,
            ));
        };
        if !(0..=100).contains(&share) {
            invalid("Percentage", share, PERCENT);
        }
        if count < 0 {
            invalid("Absolute", count, "not in valid range [0, inf)");
        }
        if (share, count) == (0, 0) {
            invalid(
                "Percentage",
                0,
                "cannot be zero at the same time as minCandidateNodesAbsolute",
            );
            invalid(
                "Absolute",
                0,
                "cannot be zero at the same time as minCandidateNodesPercentage",
            );
        }
        self
    }
}
