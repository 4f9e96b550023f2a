//! The Faults of a test cluster: which requests they select, and how often they were met. `endpoints::faults` acts on them.

use super::GROUP;
use crate::catalogue::Catalogue;
use crate::registry::{Base, Registry, WriteRequest};
use bytes::Bytes;
use keelson_api_common::RequestInfo;
use keelson_kinds::Kind;
use keelson_machinery::meta;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::{items, text};
use keelson_storage::{Error, Guarded};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// The longest delay or lag.
const DELAY_MAX: Duration = Duration::from_secs(3600);

/// The response that a Fault gives.
#[derive(Clone, Copy, PartialEq)]
pub enum Answer {
    /// The request fails with this status code.
    Status(u16),
    /// The request is carried out, but its client does not learn that.
    Lost,
}

/// What a Fault does.
#[derive(Clone, Copy)]
pub struct Effect {
    pub answer: Option<Answer>,
    pub delay: Option<Duration>,
    pub lag: Option<Duration>,
}

impl Effect {
    fn from_spec(spec: &Value) -> Result<Effect, FieldError> {
        let duration = |field: &str| {
            let parse = |text| {
                let duration = keelson_stdx::duration::parse(text)
                    .ok()
                    .filter(|duration| *duration <= DELAY_MAX);
                duration.ok_or_else(|| {
                    FieldError::invalid(
                        format!("spec.{field}"),
                        &spec[field],
                        "must be a duration of at most 1h, such as 2s",
                    )
                })
            };
            spec[field].as_str().map(parse).transpose()
        };
        let answer = &spec["answer"];
        let answer = match answer.as_u64().or_else(|| text(answer).parse().ok()) {
            Some(code @ 400..=599) => Some(Answer::Status(code as u16)),
            _ if answer == "lost" => Some(Answer::Lost),
            _ if answer.is_null() => None,
            _ => {
                return Err(FieldError::invalid(
                    "spec.answer",
                    answer,
                    "must be a status code from 400 to 599, or lost",
                ));
            }
        };
        Ok(Effect {
            answer,
            delay: duration("delay")?,
            lag: duration("lag")?,
        })
    }
}

/// An entry of `spec.resources`.
struct ResourcePattern<'a> {
    plural: &'a str,
    group: Option<&'a str>,
    subresource: &'a str,
}

impl<'a> ResourcePattern<'a> {
    fn parse(pattern: &'a str) -> Self {
        let (resource, subresource) = pattern.split_once('/').unwrap_or((pattern, ""));
        let mut parts = resource.splitn(2, '.');
        ResourcePattern {
            plural: parts.next().unwrap_or_default(),
            group: parts.next(),
            subresource,
        }
    }

    fn matches(&self, group: &str, plural: &str, subresource: &str) -> bool {
        self.plural == plural && self.group.is_none_or(|own| own == group) && self.subresource == subresource
    }

    /// Returns whether a request can match. With `is_namespaced`, it must be one in a namespace.
    fn is_served(&self, catalogue: &Catalogue, is_namespaced: bool) -> bool {
        let is_of_kind = |kind: &Arc<Kind>| {
            let mut subresources = kind.subresources.iter().map(|subresource| subresource.name).chain([""]);
            // A request for a Namespace counts as one in that namespace.
            let has_scope = !is_namespaced || kind.namespaced || kind.is("", "namespaces");
            kind.group != GROUP
                && has_scope
                && subresources.any(|subresource| self.matches(&kind.group, &kind.plural, subresource))
        };
        catalogue.kinds().any(is_of_kind) || catalogue.remotes().any(|remote| self.group == Some(&remote.group))
    }
}

/// Refuses a Fault that could never be met: a test would pass without having seen it.
pub(super) fn validate(spec: &Value, catalogue: &Catalogue) -> Result<(), FieldError> {
    let effect = Effect::from_spec(spec)?;
    let verbs = items(&spec["verbs"]);
    let acts_on_requests = effect.answer.is_some() || effect.delay.is_some();
    if effect.lag.is_none() && !acts_on_requests {
        return Err(FieldError::required("spec", "must have answer, delay or lag"));
    }
    if effect.lag.is_some() && (acts_on_requests || verbs.iter().any(|verb| verb != "watch")) {
        return Err(FieldError::forbidden(
            "spec.lag",
            "applies only to the verb watch, without answer and delay",
        ));
    }
    let resources = items(&spec["resources"]);
    let has_subresource = resources.iter().any(|pattern| text(pattern).contains('/'));
    if spec["object"].is_string() && verbs.iter().any(|verb| verb == "create") && !has_subresource {
        return Err(FieldError::forbidden(
            "spec.object",
            "cannot select the verb create, whose path has no name",
        ));
    }
    for (index, resource) in resources.iter().enumerate() {
        let pattern = ResourcePattern::parse(text(resource));
        let rule = if !pattern.is_served(catalogue, false) {
            "must be a resource of this cluster, in the form PLURAL[.GROUP][/SUBRESOURCE]; `kubectl api-resources` lists them"
        } else if !pattern.is_served(catalogue, !text(&spec["namespace"]).is_empty()) {
            "has no namespace, so remove spec.namespace"
        } else {
            continue;
        };
        return Err(FieldError::invalid(format!("spec.resources[{index}]"), resource, rule));
    }
    Ok(())
}

/// A request, as far as Faults select it.
pub struct Candidate {
    pub info: Arc<RequestInfo>,
    pub user: String,
    /// Whether one of the cluster's own components has sent it.
    pub is_from_component: bool,
}

impl Candidate {
    fn is_selected_by(&self, spec: &Value) -> bool {
        let info = &self.info;
        let any = |field: &str, matches: &dyn Fn(&str) -> bool| {
            let listed = items(&spec[field]);
            listed.is_empty() || listed.iter().map(text).any(matches)
        };
        !(self.is_from_component && items(&spec["users"]).is_empty())
            && any("users", &|user| user == self.user)
            && any("verbs", &|verb| verb == info.verb)
            && any("resources", &|pattern| {
                ResourcePattern::parse(pattern).matches(&info.group, &info.resource, &info.subresource)
            })
            && ["", &info.namespace].contains(&text(&spec["namespace"]))
            && ["", &info.name].contains(&text(&spec["object"]))
    }
}

fn hits(fault: &Value) -> u64 {
    fault["status"]["hits"].as_u64().unwrap_or(0)
}

/// A copy of the stored Faults, by name.
pub type FaultTable = BTreeMap<String, (Value, Effect)>;

/// The Faults of a cluster.
pub struct Faults {
    pub(super) kind: Arc<Kind>,
    table: watch::Sender<FaultTable>,
    /// Keeps the changes of the table in the order of the store's.
    storing: Mutex<()>,
    /// Keeps concurrent requests from losing the race for one counter again and again.
    counting: Mutex<()>,
}

impl Faults {
    pub(super) fn new(kind: Arc<Kind>) -> Faults {
        Faults {
            kind,
            table: watch::Sender::default(),
            storing: Mutex::default(),
            counting: Mutex::default(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.table.borrow().len()
    }

    /// Returns a receiver that is notified whenever a Fault changes.
    pub fn changes(&self) -> watch::Receiver<FaultTable> {
        self.table.subscribe()
    }

    /// Stores or deletes a Fault, and makes that take effect.
    pub(super) async fn store(
        &self,
        registry: &Registry,
        request: &WriteRequest,
        base: Base,
        new: Option<Bytes>,
    ) -> Result<Guarded, Error> {
        let _turn = self.storing.lock().await;
        let fault = new
            .as_deref()
            .and_then(|bytes| serde_json::from_slice::<Value>(bytes).ok());
        let outcome = registry.store(request, base, new).await?;
        if matches!(outcome, Guarded::Done(_)) {
            self.table.send_modify(|table| {
                table.remove(&request.name);
                if let Some(fault) = fault
                    && let Ok(effect) = Effect::from_spec(&fault["spec"])
                {
                    table.insert(request.name.clone(), (fault, effect));
                }
            });
        }
        Ok(outcome)
    }

    fn find(&self, candidate: &Candidate, is_wanted: fn(&Effect) -> bool) -> Option<(String, Effect)> {
        let table = self.table.borrow();
        let (fault, effect) = table.values().find(|(fault, effect)| {
            let has_hits_left = fault["spec"]["times"].as_u64().is_none_or(|times| hits(fault) < times);
            has_hits_left && is_wanted(effect) && candidate.is_selected_by(&fault["spec"])
        })?;
        Some((meta::name(fault).to_owned(), *effect))
    }

    /// Returns the name and the effect of the first Fault that selects a request, and counts the hit.
    pub async fn meet(
        &self,
        registry: &Registry,
        candidate: &Candidate,
        is_wanted: fn(&Effect) -> bool,
    ) -> Option<(String, Effect)> {
        self.find(candidate, is_wanted)?;
        let _turn = self.counting.lock().await;
        loop {
            let (name, effect) = self.find(candidate, is_wanted)?;
            match Box::pin(self.count_hit(registry, &name)).await {
                Ok(()) => return Some((name, effect)),
                Err(error) if error.code == 409 => {}
                Err(error) => {
                    tracing::debug!(name, %error, "a Fault is skipped, because its hit cannot be counted");
                    return None;
                }
            }
        }
    }

    async fn count_hit(&self, registry: &Registry, name: &str) -> Result<(), ApiError> {
        let mut request = Registry::internal(&self.kind, "", name);
        let mut fault = registry.get(&request).await?;
        fault["status"] = json!({"hits": hits(&fault).saturating_add(1)});
        request.subresource = "status".into();
        registry.update(&request, fault).await.map(drop)
    }
}
