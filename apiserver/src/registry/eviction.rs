//! `pods/eviction`: a deletion that asks the PodDisruptionBudget first
//! (upstream: pkg/registry/core/pod/storage/eviction.go).
//!
//! The disruption controller keeps a budget's status; an eviction spends one of `disruptionsAllowed` and leaves the
//! pod's name in `disruptedPods`, until the controller has seen the pod go.

use super::pods::set_condition;
use super::{Current, MODIFIED, RACE_RETRIES_MAX, Registry, WriteRequest, put};
use keelson_admission::Operation;
use keelson_api_common::DeleteOptions;

use crate::cacher::ListOptions;
use keelson_machinery::labels::Selector;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items};
use serde_json::{Value, json};

/// Evictions that the disruption controller has not confirmed yet (upstream: MaxDisruptedPodSize).
const DISRUPTED_PODS_MAX: usize = 2000;
const VIOLATES: &str = "Cannot evict pod as it would violate the pod's disruption budget.";

/// What a budget says to the eviction of a pod.
enum Verdict {
    Free,
    /// The pod is not ready, and does not count: it goes if it is still so.
    WhileUnready(String),
}

impl Registry {
    /// Deletes a pod unless a PodDisruptionBudget forbids it now.
    pub async fn evict(&self, ask: &WriteRequest, eviction: &Value) -> Result<(), ApiError> {
        let mut eviction = eviction.clone();
        self.mutate(ask, Operation::Create, &mut eviction, None).await?;
        if meta::name(&eviction) != ask.name {
            return Err(ApiError::bad_request(
                "name in URL does not match name in Eviction object",
            ));
        }
        let options = DeleteOptions::parse(&eviction["deleteOptions"])?;
        let dry_run = dry_run(ask, &eviction["deleteOptions"])?;
        self.admit(ask, Operation::Create, &eviction, None).await?;
        // What follows was admitted as an eviction.
        let ask = &WriteRequest {
            dry_run,
            internal: true,
            subresource: String::new(),
            ..ask.clone()
        };
        for _ in 0..RACE_RETRIES_MAX {
            let pod = self.current(ask).await?.ok_or_else(|| ask.not_found())?;
            if !has_ended(&pod.value) {
                return self.evict_guarded(ask, &options, pod).await;
            }
            let mut options = options.clone();
            let asked_for_version = options.resource_version.is_some();
            if !asked_for_version && pod.value["status"]["phase"] == "Pending" {
                // It must not become ready behind the budget's back.
                options.resource_version = Some(pod.revision.to_string());
            }
            match self.condition_and_delete(ask, &options).await {
                Err(e) if e.reason == "Conflict" && !asked_for_version => {}
                done => return done,
            }
        }
        Err(ask.conflict(MODIFIED))
    }

    async fn evict_guarded(&self, ask: &WriteRequest, options: &DeleteOptions, pod: Current) -> Result<(), ApiError> {
        match self.ask_budget(ask, &pod.value).await? {
            Verdict::Free => self.condition_and_delete(ask, options).await,
            Verdict::WhileUnready(budget) => {
                let at = DeleteOptions {
                    resource_version: Some(pod.revision.to_string()),
                    ..options.clone()
                };
                match self.condition_and_delete(ask, &at).await {
                    Err(e) if e.reason == "Conflict" && options.resource_version.is_none() => Err(in_work(&budget)),
                    done => done,
                }
            }
        }
    }

    /// Tells the pod's owner and its containers' judges why it goes, then deletes it.
    async fn condition_and_delete(&self, ask: &WriteRequest, options: &DeleteOptions) -> Result<(), ApiError> {
        let mut options = options.clone();
        let mut marked = ask.dry_run;
        for _ in 0..RACE_RETRIES_MAX {
            if marked {
                break;
            }
            let current = self.current(ask).await?.ok_or_else(|| ask.not_found())?;
            super::delete::check_preconditions(ask, &current, &options)?;
            let (base, mut pod) = (current.base(), current.value);
            set_condition(
                &mut pod,
                "DisruptionTarget",
                "EvictionByEvictionAPI",
                "Eviction API: evicting",
            );
            if let Some(written) = put(self, ask, &pod, base).await? {
                marked = true;
                if options.resource_version.is_some() {
                    options.resource_version = Some(meta::resource_version(&written).to_owned());
                }
            }
        }
        if !marked {
            return Err(ask.conflict(MODIFIED));
        }
        self.delete(ask, &options).await.map(drop)
    }

    async fn ask_budget(&self, ask: &WriteRequest, pod: &Value) -> Result<Verdict, ApiError> {
        let kind = keelson_kinds::require("policy", "v1", "poddisruptionbudgets")?;
        let labels = entries(&pod["metadata"]["labels"]);
        let labels = labels.map(|(k, v)| (k.clone(), v.as_str().unwrap_or_default().to_owned()));
        let labels = labels.collect();
        let options = ListOptions {
            namespace: ask.namespace.clone(),
            ..ListOptions::default()
        };
        let covers = |b: &Value| {
            serde_json::from_value(b["spec"]["selector"].clone())
                .ok()
                .and_then(|s| Selector::from_structured(&s).ok())
                .is_some_and(|s| s.matches_map(Some(&labels)))
        };
        // One at a time: together they could take any amount of memory.
        let mut covering = Vec::new();
        for object in self.cacher(kind)?.list(&options).await?.items {
            super::size::before_decoding(&object.value.unpack()).await?;
            covering.extend(Some(object.tree(kind)?).filter(covers));
            if covering.len() > 1 {
                break;
            }
        }
        let Some(budget) = covering.pop() else {
            return Ok(Verdict::Free);
        };
        if !covering.is_empty() {
            return Err(ApiError::new(
                500,
                "",
                "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.",
            ));
        }
        let one = WriteRequest {
            resource: kind.clone(),
            name: meta::name(&budget).to_owned(),
            ..ask.clone()
        };
        if !is_ready(pod) {
            let number = |field: &str| budget["status"][field].as_i64().unwrap_or(0);
            let healthy = number("currentHealthy") >= number("desiredHealthy") && number("desiredHealthy") > 0;
            if healthy || budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow" {
                return Ok(Verdict::WhileUnready(one.name));
            }
        }
        self.spend(&one, &ask.name).await.map(|()| Verdict::Free)
    }

    /// Takes one disruption off the budget.
    async fn spend(&self, budget: &WriteRequest, pod: &str) -> Result<(), ApiError> {
        for _ in 0..RACE_RETRIES_MAX {
            let current = self.current(budget).await?.ok_or_else(|| budget.not_found())?;
            let (base, mut new) = (current.base(), current.value);
            let left = allowed(&new)? - 1;
            if budget.dry_run {
                return Ok(());
            }
            new["status"]["disruptionsAllowed"] = left.into();
            if left == 0 {
                exhausted(&mut new);
            }
            if !new["status"]["disruptedPods"].is_object() {
                new["status"]["disruptedPods"] = json!({});
            }
            new["status"]["disruptedPods"][pod] = keelson_machinery::time::format(jiff::Timestamp::now()).into();
            if put(self, budget, &new, base).await?.is_some() {
                return Ok(());
            }
        }
        let name = &budget.name;
        let why = format!("Timeout: couldn't update PodDisruptionBudget {name:?} due to conflicts");
        Err(ApiError::timeout(why, 10))
    }
}

/// The request's query and the eviction's own options may each ask for a dry run; if both say something, the same.
fn dry_run(ask: &WriteRequest, options: &Value) -> Result<bool, ApiError> {
    match items(&options["dryRun"]) {
        [] => Ok(ask.dry_run),
        list if list.iter().all(|v| v == "All") => Ok(true),
        list => {
            let list: Vec<&str> = list.iter().filter_map(Value::as_str).collect();
            let e = keelson_machinery::status::FieldError::not_supported("dryRun", &json!(list), &["All"]);
            Err(ApiError::invalid("policy", "Eviction", &ask.name, &[e]))
        }
    }
}

/// Pods whose end disrupts nothing that a budget guards (upstream: canIgnorePDB).
fn has_ended(pod: &Value) -> bool {
    let phase = pod["status"]["phase"].as_str();
    matches!(phase, Some("Succeeded" | "Failed" | "Pending")) || meta::deletion_timestamp(pod).is_some()
}

fn is_ready(pod: &Value) -> bool {
    let conditions = items(&pod["status"]["conditions"]);
    conditions.iter().any(|c| c["type"] == "Ready" && c["status"] == "True")
}

fn too_many(retry_after_seconds: u32, cause: String) -> ApiError {
    let mut e = ApiError::too_many_requests(VIOLATES, retry_after_seconds);
    let mut details = json!({"causes": [{"reason": "DisruptionBudget", "message": cause}]});
    if retry_after_seconds > 0 {
        details["retryAfterSeconds"] = retry_after_seconds.into();
    }
    e.details = Some(details);
    e
}

/// The status is not of the budget as it is now: the controller has to look first.
fn in_work(budget: &str) -> ApiError {
    too_many(
        10,
        format!("The disruption budget {budget} is still being processed by the server."),
    )
}

/// How many disruptions the budget allows, at least one.
fn allowed(budget: &Value) -> Result<i64, ApiError> {
    let (name, status) = (meta::name(budget), &budget["status"]);
    let number = |field: &str| status[field].as_i64().unwrap_or(0);
    let forbidden = |why: &str| ApiError::forbidden("policy", "poddisruptionbudget", name, why);
    if number("observedGeneration") < meta::generation(budget) {
        return Err(in_work(name));
    }
    let allowed = number("disruptionsAllowed");
    if allowed < 0 {
        return Err(forbidden("pdb disruptions allowed is negative"));
    }
    if entries(&status["disruptedPods"]).count() > DISRUPTED_PODS_MAX {
        return Err(forbidden(
            "DisruptedPods map too big - too many evictions not confirmed by PDB controller",
        ));
    }
    if allowed > 0 {
        return Ok(allowed);
    }
    let (needs, has) = (number("desiredHealthy"), number("currentHealthy"));
    let condition = items(&status["conditions"]).iter().find(|c| {
        c["type"] == "DisruptionAllowed"
            && c["status"] == "False"
            && c["message"].as_str().is_some_and(|m| !m.is_empty())
    });
    let said = |field: &str| condition.and_then(|c| c[field].as_str()).unwrap_or_default();
    let cause = match said("reason") {
        "SyncFailed" => format!(
            "The disruption budget {name} does not allow evicting pods currently because it failed sync: {}",
            said("message")
        ),
        _ if has <= needs => format!("The disruption budget {name} needs {needs} healthy pods and has {has} currently"),
        "" => format!("The disruption budget {name} does not allow evicting pods currently"),
        reason => format!(
            "The disruption budget {name} does not allow evicting pods currently ({reason}): {}",
            said("message")
        ),
    };
    Err(too_many(0, cause))
}

/// The condition of a budget that allows nothing more (upstream: component-helpers, UpdateDisruptionAllowedCondition).
fn exhausted(budget: &mut Value) {
    let observed = budget["status"]["observedGeneration"].clone();
    let mut conditions = items(&budget["status"]["conditions"]).to_vec();
    let at = conditions.iter().position(|c| c["type"] == "DisruptionAllowed");
    let since = at.and_then(|i| conditions.get(i)).filter(|c| c["status"] == "False");
    let since = since.map_or_else(
        || keelson_machinery::time::format(jiff::Timestamp::now()).into(),
        |c| c["lastTransitionTime"].clone(),
    );
    let condition = json!({
        "type": "DisruptionAllowed", "status": "False", "reason": "InsufficientPods", "message": "",
        "lastTransitionTime": since, "observedGeneration": observed,
    });
    match at.and_then(|i| conditions.get_mut(i)) {
        Some(c) => *c = condition,
        None => conditions.push(condition),
    }
    budget["status"]["conditions"] = conditions.into();
}
