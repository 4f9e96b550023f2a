//! What is broken now, worst first.
//!
//! The checks run from causes to effects. Each leaves a note of what it has explained, and later ones pass over that: a
//! lost node is one problem, and its pods, their Deployments and their Services are none.

mod action;
mod budgets;
mod containers;
mod control_plane;
mod custom;
mod deletions;
mod details;
mod event_index;
mod evidence;
mod images;
mod ingresses;
mod mistakes;
mod network;
mod nodes;
mod pods;
mod policies;
mod problem;
#[cfg(test)]
mod reasons;
mod reported;
mod scheduling;
mod services;
mod storage;
mod workloads;

pub use event_index::EventIndex;
pub use problem::{Problem, Severity};

use crate::account::Charge;
use crate::history::Journal;
use crate::view::{View, built_in};
use crate::{Insight, List, Request, Result, excerpt, fingerprint};
use action::{Action, NextStep};
use evidence::{Evidence, LogSource};
use jiff::Timestamp;
use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::codec::{Projection, WITHOUT_MANAGED_FIELDS};
use keelson_machinery::labels::Selector;
use keelson_machinery::tree::text;
use keelson_machinery::{meta, work};
use problem::{Layer, Subject};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// The problems in a response, and those that a survey keeps of one namespace.
const PROBLEMS_MAX: usize = 1000;
/// The objects of one manifest arrive one by one, and controllers take a moment. Nothing younger is judged.
const SETTLE_SECONDS: i64 = 5;
/// How long something may be under way without a sign of what holds it up.
const PATIENCE_SECONDS: i64 = 60;
/// Reads of Events in one survey, and the Events in one read.
const EVENT_READS_MAX: usize = 200;
const EVENTS_MAX: u64 = 100;
/// The Events of type Normal that tell of trouble.
const TELLING_NORMAL_REASONS: [&str; 3] = ["Killing", "Started", "JobAlreadyActive"];
/// How long the cache of a kind may take to load. That of a custom kind can hang on its conversion webhook.
const CACHE_WAIT: Duration = Duration::from_secs(1);

/// The objects of a kind that are being deleted, or are custom and have a false condition.
type Unsettled = (Arc<Kind>, Vec<Arc<Object>>);

/// One evaluation.
struct Survey<'a> {
    view: &'a View,
    now: Timestamp,
    /// [`SETTLE_SECONDS`], or 0 in a test cluster, which may not live that long.
    settle_seconds: i64,
    /// In the order of their keys.
    pods: Arc<[Arc<Object>]>,
    kinds: Vec<Arc<Kind>>,
    unsettled: Arc<[Unsettled]>,
    /// By [`Problem::identity`].
    problems: BTreeMap<String, Problem>,
    problem_bytes: usize,
    /// The number of problems that were found in each namespace, including those that are not kept.
    problem_counts: HashMap<String, usize>,
    /// The last problem that was not kept.
    discarded: Option<Problem>,
    charge: Charge,
    /// The problem of each node that is lost, and of each that is under pressure.
    lost_nodes: HashMap<String, Problem>,
    pressed_nodes: HashMap<String, Problem>,
    has_usable_node: bool,
    cordoned_nodes: HashSet<String>,
    /// By namespace and name.
    unbound_claims: HashMap<(String, String), Problem>,
    /// By the name that errors give them.
    dead_webhooks: HashMap<String, Problem>,
    /// The Services that the API server calls in vain, each with the identity of that problem.
    called_services: Vec<(Subject, String)>,
    /// How a pod of each Job has failed, by namespace and name.
    job_failures: HashMap<(String, String), containers::Failure>,
    /// The objects whose trouble has its problem already, each with that problem's identity.
    explained: HashMap<Subject, String>,
    /// The same for the owners of those workloads, by uid.
    explained_owners: HashMap<String, String>,
    /// The telling Events of one object of each workload, the newest first.
    warnings: HashMap<Subject, Vec<Value>>,
}

/// All problems in a view, worst first.
pub async fn survey(view: &View, events: &EventIndex, journal: Option<&Journal>) -> Result<Vec<Problem>> {
    let mut pods = view.list(built_in("pods")?).await?;
    if !view.may_list("", "pods", &view.namespace).await {
        pods.sort_by(|a, b| a.key.cmp(&b.key));
    }
    let kinds = view.kinds();
    let mut survey = Survey {
        view,
        now: Timestamp::now(),
        settle_seconds: if view.unchecked().is_for_tests() {
            0
        } else {
            SETTLE_SECONDS
        },
        pods: pods.into(),
        unsettled: unsettled(view, &kinds).await.into(),
        kinds,
        problems: BTreeMap::new(),
        problem_bytes: 0,
        problem_counts: HashMap::new(),
        discarded: None,
        charge: view.charge(),
        lost_nodes: HashMap::new(),
        pressed_nodes: HashMap::new(),
        has_usable_node: false,
        unbound_claims: HashMap::new(),
        dead_webhooks: HashMap::new(),
        job_failures: HashMap::new(),
        cordoned_nodes: HashSet::new(),
        called_services: Vec::new(),
        explained: HashMap::new(),
        explained_owners: HashMap::new(),
        warnings: HashMap::new(),
    };
    Box::pin(survey.control_plane()).await?;
    Box::pin(survey.nodes()).await?;
    Box::pin(survey.storage()).await?;
    survey.charge_problems()?;
    Box::pin(survey.check_pods()).await?;
    survey.charge_problems()?;
    Box::pin(survey.workloads()).await?;
    survey.charge_problems()?;
    Box::pin(survey.budgets()).await?;
    Box::pin(survey.network()).await?;
    survey.charge_problems()?;
    Box::pin(survey.custom_objects()).await?;
    Box::pin(survey.deletions()).await?;
    Box::pin(survey.reported(events)).await?;
    survey.charge_problems()?;
    for (namespace, count) in &survey.problem_counts {
        if *count > PROBLEMS_MAX {
            view.warn(format!(
                "namespace {namespace} has more than {PROBLEMS_MAX} problems, and some are left out"
            ));
        }
    }
    let mut problems = Vec::from_iter(survey.problems.into_values());
    problems.retain(|problem| {
        let subject = &problem.subject;
        let is_own_namespace = |other: &Subject| other.kind == "Namespace" && other.name == view.namespace;
        view.namespace.is_empty()
            || subject.namespace == view.namespace
            || !problem.affected.is_empty()
            || problem.consequences.iter().chain([subject]).any(is_own_namespace)
    });
    if let Some(journal) = journal {
        Box::pin(details::remove_edited(journal, view, &mut problems)).await?;
    }
    problems.sort_by_key(|problem| (problem.severity, problem.layer, std::cmp::Reverse(problem.pod_count)));
    Ok(problems)
}

/// Returns the unsettled objects that the reader may list.
///
/// The right is checked only where there is such an object. There are hundreds of kinds, and thousands of namespaces.
async fn unsettled(view: &View, kinds: &[Arc<Kind>]) -> Vec<Unsettled> {
    let read = |kind: Arc<Kind>| async move {
        let namespace = if kind.namespaced { view.namespace.as_str() } else { "" };
        let loading = tokio::time::timeout(CACHE_WAIT, view.unchecked().objects(&kind, namespace, ""));
        let mut visible = Vec::new();
        if let Ok(Ok(objects)) = loading.await {
            work::step(objects.len() / 8);
            for object in objects {
                let is_unsettled =
                    object.meta.deletion_timestamp || (kind.custom().is_some() && !object.digest.is_well);
                if is_unsettled && view.may_list(&kind.group, &kind.plural, &object.meta.namespace).await {
                    visible.push(object);
                }
            }
        } else if view.may_list(&kind.group, &kind.plural, namespace).await {
            view.warn(format!("{} cannot be read now, and are not checked", kind.plural));
        }
        (kind, visible)
    };
    let is_checked =
        |kind: &&Arc<Kind>| !(kind.is("", "pods") || kind.is("", "events") || kind.is("coordination.k8s.io", "leases"));
    let reads: Vec<_> = kinds.iter().filter(is_checked).cloned().map(read).collect();
    futures::future::join_all(reads).await
}

pub async fn list(insight: &Insight, view: &View, request: &Request) -> Result<List> {
    let mut problems = survey(view, &insight.events, insight.journal.as_deref()).await?;
    problems.retain(|problem| request.name.is_empty() || request.name == fingerprint(&problem.identity));
    if problems.len() > PROBLEMS_MAX {
        view.warn(format!(
            "these are {PROBLEMS_MAX} of {} problems: the worst of each namespace",
            problems.len()
        ));
    }
    if !view.namespace.is_empty() && !view.may_list("", "pods", &view.namespace).await {
        view.warn("you may not list pods in this namespace, so their problems are not shown".into());
    }
    if view.unchecked().is_for_tests() {
        view.warn("the nodes are simulated: pods have no logs, and fail as --pods or their annotation says".into());
    }
    let mut shown: Vec<Problem> = worst_of_each_namespace(&problems).into_iter().cloned().collect();
    drop(problems);
    Box::pin(details::add(insight, view, &mut shown)).await?;
    shown.iter().map(|problem| view.keep(problem.item())).collect()
}

/// Returns at most [`PROBLEMS_MAX`] problems in their order. The namespaces that have the most lose their last ones.
fn worst_of_each_namespace(problems: &[Problem]) -> Vec<&Problem> {
    let mut counts = HashMap::<&str, usize>::new();
    let mut ranked = Vec::new();
    for (position, problem) in problems.iter().enumerate() {
        let rank = counts.entry(&problem.subject.namespace).or_default();
        *rank += 1;
        ranked.push((*rank, position));
    }
    ranked.sort_unstable();
    ranked.truncate(PROBLEMS_MAX);
    ranked.sort_unstable_by_key(|(_, position)| *position);
    ranked.into_iter().map(|(_, position)| &problems[position]).collect()
}

/// What a component has said, as the end of a sentence.
fn quote(message: &Value) -> String {
    excerpt(text(message).trim_end().trim_end_matches('.'), 400)
}

fn count(number: &Value) -> i64 {
    number.as_i64().unwrap_or(0)
}

/// From a LabelSelector.
fn selector(structured: &Value) -> Option<Selector> {
    Selector::from_structured(&serde_json::from_value(structured.clone()).ok()?).ok()
}

/// Decodes an object of a built-in kind.
fn decoder(plural: &str, fields: &str) -> Result<impl Fn(&Object) -> Value + Send + Sync + use<>> {
    let kind = built_in(plural)?;
    let fields = kind.type_id().and_then(|id| Projection::parse(id, fields).ok());
    let fields =
        fields.ok_or_else(|| keelson_machinery::status::ApiError::internal(format!("bad projection of {plural}")))?;
    Ok(move |object: &Object| {
        work::step(object.value.len() / 8);
        let mut tree = object.project(kind, &fields).unwrap_or_default();
        tree["kind"] = (*kind.kind).into();
        tree
    })
}

impl Survey<'_> {
    /// Adds a problem, or finds the one with the same cause.
    fn add(&mut self, problem: Problem) -> &mut Problem {
        let severity = problem.severity;
        let namespace = &problem.subject.namespace;
        if !self.problems.contains_key(&problem.identity) {
            let count = self.problem_counts.entry(namespace.clone()).or_default();
            *count += usize::from(!namespace.is_empty());
            if *count > PROBLEMS_MAX {
                return self.discarded.insert(problem);
            }
            self.problem_bytes += problem.size_bytes();
        }
        let known = self.problems.entry(problem.identity.clone()).or_insert(problem);
        known.severity = known.severity.min(severity);
        known
    }

    /// Notes that `other` fails because of the problem with this identity.
    fn add_consequence(&mut self, cause: &str, other: Subject) {
        if let Some(problem) = self.problems.get_mut(cause) {
            problem.causes(other);
        }
    }

    /// Makes the problem with the identity `effect` a part of the one that causes it.
    fn fold(&mut self, effect: &str, cause: &str) {
        if effect != cause
            && self.problems.contains_key(cause)
            && let Some(effect) = self.problems.remove(effect)
            && let Some(cause) = self.problems.get_mut(cause)
        {
            cause.absorb(effect);
        }
    }

    /// Charges the problems that were found so far to the reader's tenant.
    fn charge_problems(&mut self) -> Result<()> {
        self.charge.set(self.problem_bytes)
    }

    /// Seconds since a time; 0 if there is none.
    fn age(&self, time: &Value) -> i64 {
        text(time)
            .parse()
            .map_or(0, |time| self.now.duration_since(time).as_secs())
    }

    fn lifetime(&self, object: &Value) -> i64 {
        self.age(&object["metadata"]["creationTimestamp"])
    }

    /// The objects of a kind that are not known to be well, decoded one at a time.
    async fn suspects(&mut self, plural: &str) -> Result<impl Iterator<Item = Value> + Send + use<>> {
        self.suspects_by(plural, &|object| !object.digest.is_well).await
    }

    async fn suspects_by(
        &mut self,
        plural: &str,
        is_suspect: &(dyn Fn(&Object) -> bool + Sync),
    ) -> Result<impl Iterator<Item = Value> + Send + use<>> {
        let (kind, decode, now) = (built_in(plural)?, decoder(plural, WITHOUT_MANAGED_FIELDS)?, self.now);
        let mut objects = self.view.list(kind).await?;
        objects.retain(|object| self.is_readable(&kind.kind, object) && is_suspect(object));
        let settle_seconds = self.settle_seconds;
        let has_settled = move |object: &Value| {
            let created = text(&object["metadata"]["creationTimestamp"]).parse();
            created.is_ok_and(|created| now.duration_since(created).as_secs().abs() >= settle_seconds)
        };
        Ok(objects
            .into_iter()
            .map(move |object| decode(&object))
            .filter(has_settled))
    }

    fn is_readable(&mut self, kind: &str, object: &Object) -> bool {
        if object.is_damaged {
            let subject = Subject::new(kind, &object.meta.namespace, &object.meta.name);
            let next = NextStep::new("Restore a backup, or delete it", subject.delete());
            self.add(
                subject
                    .critical("ObjectDamaged", "cannot be read from the datastore", next)
                    .at(Layer::ControlPlane),
            );
        }
        !object.is_damaged
    }

    /// Returns the pods of a namespace that the reader may list.
    fn pods_in<'s>(&'s self, namespace: &'s str) -> impl Iterator<Item = &'s Object> {
        let start = self.pods.partition_point(|pod| {
            pod.meta
                .namespace
                .bytes()
                .chain(*b"/")
                .lt(namespace.bytes().chain(*b"/"))
        });
        let later = self.pods[start..].iter().map(|pod| &**pod);
        later.take_while(move |pod| *pod.meta.namespace == *namespace)
    }

    /// The pods of a namespace that have not ended and match; `None` if the user may not list them.
    async fn selected_pods<'s>(&'s self, namespace: &'s str, selector: &Selector) -> Option<Vec<&'s Object>> {
        self.view.may_list("", "pods", namespace).await.then_some(())?;
        let pods = self
            .pods_in(namespace)
            .inspect(|_| work::step(selector.requirements.len()));
        Some(
            pods.filter(|pod| {
                !matches!(pod.digest.phase(), "Succeeded" | "Failed") && selector.matches(|key| pod.label(key))
            })
            .collect(),
        )
    }

    /// Returns the newest Warning of `object` whose reason or message begins with one of `starts`.
    async fn warning(&mut self, group: &Subject, object: &Value, starts: &[&str]) -> Result<Option<Value>> {
        let fits = |event: &&Value| {
            let begins =
                |start| text(&event["reason"]).starts_with(start) || text(&event["message"]).starts_with(start);
            event["type"] == "Warning" && starts.iter().any(begins)
        };
        Ok(self.events(group, object).await?.iter().find(fits).cloned())
    }

    /// Returns the telling Events of `object`, the newest first. All objects of one `group` get those of the first.
    async fn events(&mut self, group: &Subject, object: &Value) -> Result<&[Value]> {
        if !self.warnings.contains_key(group) && self.warnings.len() < EVENT_READS_MAX {
            let events = self
                .view
                .events(
                    meta::namespace(object),
                    &format!("{}.", meta::name(object)),
                    None,
                    EVENTS_MAX,
                )
                .await?;
            let decode = decoder(
                "events",
                "involvedObject(kind,name,uid,fieldPath),type,reason,message,lastTimestamp,eventTime",
            )?;
            // Admission judges a worker's Event by the kind and the name in it, so the uid alone proves nothing.
            let is_about_object = |subject: &Value| {
                subject["uid"] == meta::uid(object)
                    && subject["name"] == meta::name(object)
                    && subject["kind"] == object["kind"]
            };
            let is_telling =
                |event: &Value| event["type"] == "Warning" || TELLING_NORMAL_REASONS.contains(&text(&event["reason"]));
            let own = events
                .iter()
                .map(decode)
                .filter(|event| is_telling(event) && is_about_object(&event["involvedObject"]));
            let shortened = |event: Value| {
                let mut times = [&event["lastTimestamp"], &event["eventTime"]].into_iter();
                // A field path has the form `spec.containers{NAME}`.
                let container = text(&event["involvedObject"]["fieldPath"]).split(['{', '}']).nth(1);
                let event = json!({
                    "type": quote(&event["type"]), "reason": quote(&event["reason"]), "message": quote(&event["message"]),
                    "lastTimestamp": times.find(|time| time.is_string()), "container": container.map(problem::word),
                });
                self.view.keep(event)
            };
            let mut own = own.map(shortened).collect::<Result<Vec<_>>>()?;
            own.sort_by_key(|event| self.age(&event["lastTimestamp"]));
            self.warnings.insert(group.clone(), own);
        }
        Ok(self.warnings.get(group).map_or(&[], Vec::as_slice))
    }
}
