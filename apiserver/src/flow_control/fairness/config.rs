//! The FlowSchemas and PriorityLevelConfigurations that are in effect.

use super::borrowing::Allowance;
use super::level::Level;
use super::metrics::Series;
use super::queues::Overflow;
use super::rules::Rule;
use http::{HeaderMap, HeaderName, HeaderValue};
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_kinds::flow_defaults::{self, CATCH_ALL, Specs};
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

static UID_HEADERS: [HeaderName; 2] = [
    HeaderName::from_static("x-kubernetes-pf-flowschema-uid"),
    HeaderName::from_static("x-kubernetes-pf-prioritylevel-uid"),
];

/// A FlowSchema whose level exists.
pub struct Schema {
    pub(super) name: String,
    pub(super) level: Arc<Level>,
    /// The schema's metrics. Its first request creates them.
    pub(super) series: OnceLock<Series>,
    precedence: usize,
    distinguisher_method: String,
    rules: Vec<Rule>,
    uids: [HeaderValue; 2],
}

impl Schema {
    /// Returns the flow distinguisher of a request: the value that separates the flows of this schema.
    pub(super) fn distinguisher<'a>(&self, user: &'a str, info: &'a RequestInfo) -> &'a str {
        match self.distinguisher_method.as_str() {
            "ByUser" => user,
            "ByNamespace" => &info.namespace,
            _ => "",
        }
    }

    /// Returns whether its requests go to the level `exempt`.
    pub fn is_exempt(&self) -> bool {
        self.level.name == "exempt"
    }

    /// Adds the UIDs of the schema and its level to a response.
    pub fn add_headers(&self, headers: &mut HeaderMap) {
        for (name, uid) in UID_HEADERS.iter().zip(&self.uids) {
            headers.append(name, uid.clone());
        }
    }
}

#[derive(Default)]
pub struct Config {
    /// The schemas, in the order in which they are tried.
    pub schemas: Vec<Arc<Schema>>,
    pub levels: BTreeMap<String, Arc<Level>>,
}

/// Reads a field of the type int32 that cannot be negative.
fn number(value: &Value) -> usize {
    value.as_u64().unwrap_or(0) as usize
}

/// Returns the part of a level's spec that has its shares.
fn settings(level: &Value) -> &Value {
    let spec = &level["spec"];
    &spec[if spec["type"] == "Exempt" { "exempt" } else { "limited" }]
}

fn shares(level: &Value) -> usize {
    number(&settings(level)["nominalConcurrencyShares"])
}

fn overflow(level: &Value) -> Overflow {
    let response = &settings(level)["limitResponse"];
    let field = |name: &str| number(&response["queuing"][name]).max(1);
    match text(&response["type"]) {
        _ if level["spec"]["type"] == "Exempt" => Overflow::Run,
        "Queue" => Overflow::Queue {
            queues: field("queues"),
            hand: field("handSize"),
            length: field("queueLengthLimit"),
        },
        _ => Overflow::Reject,
    }
}

fn allowance(level: &Value, seats: usize, all_shares: usize) -> Allowance {
    let nominal = seats.saturating_mul(shares(level)).div_ceil(all_shares.max(1));
    let percent = |name: &str| {
        settings(level)[name]
            .as_f64()
            .map(|p| (nominal as f64 * p / 100.0).round() as usize)
    };
    Allowance {
        nominal,
        lendable: percent("lendablePercent").unwrap_or(0).min(nominal),
        borrowable: percent("borrowingLimitPercent").unwrap_or(seats),
        is_exempt: overflow(level) == Overflow::Run,
    }
}

/// Returns the stored objects, and the default objects that are not stored yet or were deleted a moment ago.
fn with_defaults(stored: &[Value], defaults: Specs) -> BTreeMap<&str, Value> {
    let defaults = defaults.into_iter().map(|(name, spec)| (name, json!({"spec": spec})));
    let mut all: BTreeMap<_, _> = defaults.collect();
    all.extend(stored.iter().map(|object| (meta::name(object), object.clone())));
    all
}

impl Config {
    /// Returns the configuration that the objects describe. Levels that still exist keep their requests.
    pub fn updated(&self, seats: usize, levels: &[Value], schemas: &[Value]) -> Config {
        let objects = with_defaults(levels, flow_defaults::levels());
        let all_shares = objects.values().map(shares).sum();
        let mut next = Config::default();
        for (name, object) in &objects {
            let level = self
                .levels
                .get(*name)
                .cloned()
                .unwrap_or_else(|| Arc::new(Level::new(name)));
            level.configure(overflow(object), allowance(object, seats, all_shares));
            next.levels.insert(level.name.clone(), level);
        }
        let uid = |object: &Value| {
            text(&object["metadata"]["uid"])
                .parse()
                .unwrap_or(HeaderValue::from_static(""))
        };
        for (name, object) in with_defaults(schemas, flow_defaults::schemas()) {
            let spec = &object["spec"];
            let level = text(&spec["priorityLevelConfiguration"]["name"]);
            let Some((level, level_object)) = next.levels.get(level).zip(objects.get(level)) else {
                continue;
            };
            next.schemas.push(Arc::new(Schema {
                name: name.to_owned(),
                level: level.clone(),
                series: OnceLock::new(),
                precedence: number(&spec["matchingPrecedence"]),
                distinguisher_method: text(&spec["distinguisherMethod"]["type"]).to_owned(),
                rules: items(&spec["rules"]).iter().map(Rule::parse).collect(),
                uids: [uid(&object), uid(level_object)],
            }));
        }
        // The sort is stable, so names break ties.
        next.schemas.sort_by_key(|schema| schema.precedence);
        next
    }

    pub fn classify(&self, user: &UserInfo, info: &RequestInfo) -> Option<&Arc<Schema>> {
        let matching = self
            .schemas
            .iter()
            .find(|s| s.rules.iter().any(|rule| rule.matches(user, info)));
        matching.or_else(|| self.schemas.iter().find(|schema| schema.name == CATCH_ALL))
    }
}
