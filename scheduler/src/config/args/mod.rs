//! The arguments of plugins (`pluginConfig[].args`), with upstream's defaults and checks.
mod pods;
mod timeouts;

use k8s_openapi::api::core::v1;
use keelson_machinery::status::FieldError;
pub use pods::{PodAffinity, Preemption, Spread};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
pub use timeouts::check_gates;

/// Largest score of a point of a shape.
const SHAPE_SCORE_MAX: i64 = 10;
const OPERATORS: [&str; 6] = ["DoesNotExist", "Exists", "Gt", "In", "Lt", "NotIn"];

#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Resource {
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub weight: i64,
}

fn cpu_and_memory() -> Vec<Resource> {
    let one = |name: &str| Resource {
        name: name.into(),
        weight: 1,
    };
    vec![one("cpu"), one("memory")]
}

/// No resources are the default ones, and no weight is 1.
fn resources(given: Vec<Resource>) -> Vec<Resource> {
    if given.is_empty() {
        return cpu_and_memory();
    }
    let weighted = |mut r: Resource| {
        r.weight = if r.weight == 0 { 1 } else { r.weight };
        r
    };
    given.into_iter().map(weighted).collect()
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Point {
    #[serde(default)]
    pub utilization: i64,
    #[serde(default)]
    pub score: i64,
}

/// How NodeResourcesFit ranks nodes that fit.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Strategy {
    #[default]
    LeastAllocated,
    MostAllocated,
    /// A broken line through these points.
    RequestedToCapacityRatio(Vec<Point>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Fit {
    /// Names and groups of extended resources that need not fit.
    pub ignored: Vec<String>,
    pub ignored_groups: Vec<String>,
    pub strategy: Strategy,
    pub resources: Vec<Resource>,
}

impl Default for Fit {
    fn default() -> Self {
        Fit {
            ignored: Vec::new(),
            ignored_groups: Vec::new(),
            strategy: Strategy::default(),
            resources: cpu_and_memory(),
        }
    }
}

/// What a profile's plugins are made with.
#[derive(Clone, Debug, PartialEq)]
pub struct Args {
    pub fit: Fit,
    /// Names of the resources that NodeResourcesBalancedAllocation weighs against each other.
    pub balanced: Vec<String>,
    /// Demanded of every node beside what a pod demands.
    pub added_affinity: Option<v1::NodeAffinity>,
    pub spread: Spread,
    pub pod_affinity: PodAffinity,
    pub preemption: Preemption,
    /// How long VolumeBinding waits for volumes.
    pub bind_timeout: Duration,
    /// How long DynamicResources may search on one node; zero is no limit.
    pub filter_timeout: Duration,
    /// How long DynamicResources waits for the binding conditions of devices, if that is set.
    pub device_binding_timeout: Option<Duration>,
    /// How VolumeBinding scores the used share of storage, if that is set.
    pub storage_shape: Option<Vec<Point>>,
}

impl Default for Args {
    fn default() -> Self {
        Args {
            fit: Fit::default(),
            balanced: cpu_and_memory().into_iter().map(|r| r.name).collect(),
            added_affinity: None,
            spread: Spread::default(),
            pod_affinity: PodAffinity::default(),
            preemption: Preemption::default(),
            bind_timeout: timeouts::BIND,
            filter_timeout: timeouts::FILTER,
            device_binding_timeout: None,
            storage_shape: None,
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct FileFit {
    ignored_resources: Vec<String>,
    ignored_resource_groups: Vec<String>,
    scoring_strategy: Option<FileStrategy>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct FileStrategy {
    #[serde(rename = "type")]
    kind: String,
    resources: Vec<Resource>,
    requested_to_capacity_ratio: Option<FileRatio>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FileRatio {
    shape: Vec<Point>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FileBalanced {
    resources: Vec<Resource>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct FileAffinity {
    added_affinity: Option<v1::NodeAffinity>,
}

fn read<T: Default + serde::de::DeserializeOwned>(plugin: &str, args: &Value) -> Result<T, String> {
    if args.is_null() {
        return Ok(T::default());
    }
    serde_json::from_value(args.clone()).map_err(|e| format!("decoding args for plugin {plugin}: {e}"))
}

type Errors = Vec<FieldError>;

impl Args {
    /// Takes the arguments of one plugin in; false when no plugin here has use for them.
    pub fn set(&mut self, plugin: &str, args: &Value, path: &str, errors: &mut Errors) -> Result<bool, String> {
        match plugin {
            "NodeResourcesFit" => self.fit = fit(read(plugin, args)?, path, errors),
            "NodeResourcesBalancedAllocation" => {
                let file: FileBalanced = read(plugin, args)?;
                let all = resources(file.resources);
                for (i, r) in all.iter().enumerate() {
                    let at = format!("{path}.resources[{i}]");
                    if all.iter().take(i).any(|o| o.name == r.name) {
                        errors.push(FieldError::duplicate(format!("{at}.name"), &json!(r.name)));
                    }
                    if r.weight != 1 {
                        errors.push(FieldError::invalid(
                            format!("{at}.weight"),
                            &json!(r.weight),
                            "must be 1",
                        ));
                    }
                }
                self.balanced = all.into_iter().map(|r| r.name).collect();
            }
            "NodeAffinity" => {
                let file: FileAffinity = read(plugin, args)?;
                if let Some(a) = &file.added_affinity {
                    affinity(a, &format!("{path}.addedAffinity"), errors);
                }
                self.added_affinity = file.added_affinity;
            }
            "PodTopologySpread" => self.spread = read::<pods::FileSpread>(plugin, args)?.checked(path, errors),
            "InterPodAffinity" => self.pod_affinity = read::<PodAffinity>(plugin, args)?.checked(path, errors),
            "DefaultPreemption" => self.preemption = read::<Preemption>(plugin, args)?.checked(path, errors),
            "VolumeBinding" => {
                self.bind_timeout = timeouts::bind(args, path, errors);
                let points = read::<FileRatio>(plugin, args)?.shape;
                if !points.is_empty() {
                    shape(&points, &format!("{path}.shape"), errors);
                    self.storage_shape = Some(points);
                }
            }
            "DynamicResources" => {
                self.filter_timeout = timeouts::filter(args, path, errors);
                self.device_binding_timeout = timeouts::device_binding(args, path, errors);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn fit(file: FileFit, path: &str, errors: &mut Errors) -> Fit {
    for (i, g) in file
        .ignored_resource_groups
        .iter()
        .enumerate()
        .filter(|(_, g)| g.contains('/'))
    {
        let at = format!("{path}.ignoredResourceGroups[{i}]");
        errors.push(FieldError::invalid(
            at,
            &json!(g),
            "resource group name can't contain '/'",
        ));
    }
    let strategy = file.scoring_strategy.unwrap_or_default();
    let all = resources(strategy.resources);
    let path = format!("{path}.scoringStrategy");
    for (i, r) in all.iter().enumerate().filter(|(_, r)| !(1..=100).contains(&r.weight)) {
        let why = format!("resource weight of {} not in valid range (0, 100]", r.name);
        errors.push(FieldError::invalid(
            format!("{path}.resources[{i}].weight"),
            &json!(r.weight),
            &why,
        ));
    }
    let ratio = format!("{path}.requestedToCapacityRatio");
    let kind = match (strategy.kind.as_str(), strategy.requested_to_capacity_ratio) {
        ("RequestedToCapacityRatio", Some(r)) => {
            shape(&r.shape, &format!("{ratio}.shape"), errors);
            Strategy::RequestedToCapacityRatio(r.shape)
        }
        ("RequestedToCapacityRatio", None) => {
            let why = "must be specified when type is RequestedToCapacityRatio";
            errors.push(FieldError::required(ratio, why));
            Strategy::default()
        }
        (kind, given) => {
            if given.is_some() {
                let why = "must be nil when type is not RequestedToCapacityRatio";
                errors.push(FieldError::forbidden(ratio, why));
            }
            match kind {
                "" | "LeastAllocated" => Strategy::LeastAllocated,
                "MostAllocated" => Strategy::MostAllocated,
                _ => {
                    let known = ["LeastAllocated", "MostAllocated", "RequestedToCapacityRatio"];
                    errors.push(FieldError::not_supported(format!("{path}.type"), &json!(kind), &known));
                    Strategy::default()
                }
            }
        }
    };
    Fit {
        ignored: file.ignored_resources,
        ignored_groups: file.ignored_resource_groups,
        strategy: kind,
        resources: all,
    }
}

fn shape(points: &[Point], path: &str, errors: &mut Errors) {
    if points.is_empty() {
        errors.push(FieldError::required(path, "at least one point must be specified"));
    }
    let fallen = points
        .windows(2)
        .position(|w| matches!(w, [a, b] if a.utilization >= b.utilization));
    if let Some((i, p)) = fallen.and_then(|i| Some((i + 1, points.get(i + 1)?))) {
        let why = "values must be sorted in increasing order";
        let at = format!("{path}[{i}].utilization");
        errors.push(FieldError::invalid(at, &json!(p.utilization), why));
    }
    for (i, p) in points.iter().enumerate() {
        for (name, value, max) in [("utilization", p.utilization, 100), ("score", p.score, SHAPE_SCORE_MAX)] {
            if !(0..=max).contains(&value) {
                let why = format!("not in valid range [0, {max}]");
                errors.push(FieldError::invalid(format!("{path}[{i}].{name}"), &json!(value), &why));
            }
        }
    }
}

/// A term that cannot be understood would match no node, and no pod would be scheduled.
fn affinity(a: &v1::NodeAffinity, path: &str, errors: &mut Errors) {
    let required = a.required_during_scheduling_ignored_during_execution.iter();
    let preferred = a.preferred_during_scheduling_ignored_during_execution.iter().flatten();
    let terms = required
        .flat_map(|s| &s.node_selector_terms)
        .enumerate()
        .map(|(i, t)| {
            (
                format!("requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[{i}]"),
                t,
            )
        })
        .chain(preferred.enumerate().map(|(i, p)| {
            let at = format!("preferredDuringSchedulingIgnoredDuringExecution[{i}].preference");
            (at, &p.preference)
        }));
    for (at, term) in terms {
        for (kind, list) in [
            ("matchExpressions", &term.match_expressions),
            ("matchFields", &term.match_fields),
        ] {
            for (i, r) in list.iter().flatten().enumerate() {
                if !OPERATORS.contains(&r.operator.as_str()) {
                    let at = format!("{path}.{at}.{kind}[{i}].operator");
                    errors.push(FieldError::not_supported(at, &json!(r.operator), &OPERATORS));
                }
            }
        }
    }
}
