//! Adds what is costly to the problems of a response: log lines, recent changes, and the reader's rights to the actions.

use super::action::{Action, ActionType, NextStep};
use super::evidence::{Evidence, LogSource};
use super::problem::{Problem, Subject};
use crate::history::{self, Journal, Suspect};
use crate::view::{View, built_in};
use crate::{Insight, Result, excerpt, logs};
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use keelson_kinds::Kind;
use keelson_machinery::tree::text;
use keelson_reports::logs::Query;
use keelson_storage::Revision;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// The number of problems in one response that get log lines and changes.
const DETAILED_MAX: usize = 20;
const LOG_LINES: usize = 5;
const LINE_CHARS_MAX: usize = 400;
/// How long the nodes may take to send the lines.
const LOG_WAIT: Duration = Duration::from_secs(1);
const CHANGES_MAX: usize = 3;
/// The longest time between a suspected change and the start of a pod's trouble.
const SHORTLY_BEFORE: SignedDuration = SignedDuration::from_hours(1);
/// The age up to which the changes of an object are suspected if nothing says when its trouble began.
const RECENT: SignedDuration = SignedDuration::from_hours(24);
/// Times in a status are rounded down to seconds, and come from another clock.
const CLOCK_SLACK: SignedDuration = SignedDuration::from_secs(2);

pub async fn add(insight: &Insight, view: &View, problems: &mut [Problem]) -> Result<()> {
    let count = problems.len().min(DETAILED_MAX);
    let detailed = &mut problems[..count];
    join_all(detailed.iter_mut().map(|problem| add_log(insight, view, problem))).await;
    add_changes(insight, view, detailed).await?;
    let kinds = view.kinds();
    for problem in problems {
        for action in std::mem::take(&mut problem.next_step.actions) {
            if is_allowed(view, &kinds, &action).await {
                problem.next_step.actions.push(action);
            } else {
                problem.next_step.mark_forbidden(&action);
            }
        }
    }
    Ok(())
}

/// Removes the problems that only an Event shows, if the history has a later edit of their object.
///
/// An edit that only removes fields leaves no time in `managedFields`, so the object itself does not show it.
pub async fn remove_edited(journal: &Journal, view: &View, problems: &mut Vec<Problem>) -> Result<()> {
    let own_edits = |problem: &Problem| -> Vec<Suspect> {
        let own = problem
            .reported_revision
            .and_then(|_| suspects(problem, Revision::MAX).into_iter().next());
        own.into_iter().collect()
    };
    let lists: Vec<Vec<Suspect>> = problems.iter().map(own_edits).collect();
    let mut edits = history::recent_edits(journal, view, &lists, 1).await?.into_iter();
    problems.retain(|problem| {
        let last_edit = edits.next().and_then(|edits| edits.first()?["revision"].as_u64());
        last_edit <= problem.reported_revision
    });
    Ok(())
}

/// A log that is forbidden or out of reach only costs the evidence.
async fn add_log(insight: &Insight, view: &View, problem: &mut Problem) {
    let Some(LogSource {
        object,
        container,
        since,
    }) = problem.log.clone()
    else {
        return;
    };
    let query = Query {
        namespace: object.namespace,
        kind: object.kind,
        name: object.name,
        container,
        since,
        tail: Some(LOG_LINES),
        ..Query::default()
    };
    let reading = tokio::time::timeout(LOG_WAIT, logs::last_lines(insight, view, query));
    let Ok(Ok(lines)) = reading.await else { return };
    let Some(last) = lines.last() else { return };
    let of_same_run = lines
        .iter()
        .filter(|line| line.pod == last.pod && line.container == last.container);
    problem.evidence.push(Evidence::Log {
        pod: last.pod.clone(),
        container: last.container.clone(),
        lines: of_same_run.map(|line| excerpt(&line.message, LINE_CHARS_MAX)).collect(),
    });
}

async fn add_changes(insight: &Insight, view: &View, problems: &mut [Problem]) -> Result<()> {
    let Some(journal) = &insight.journal else { return Ok(()) };
    let mut lists = Vec::new();
    for problem in &*problems {
        let pod_revision = match &problem.pod {
            Some(pod) => {
                view.first_revision(built_in("pods")?, &pod.namespace, &pod.name)
                    .await?
            }
            None => Revision::MAX,
        };
        lists.push(suspects(problem, pod_revision));
    }
    let changes = history::recent_edits(journal, view, &lists, CHANGES_MAX).await?;
    let followers: Vec<Vec<Suspect>> = problems.iter().zip(&changes).map(later_configuration).collect();
    let newest_edits = history::recent_edits(journal, view, &followers, 1).await?;
    for ((problem, changes), newest) in problems.iter_mut().zip(changes).zip(newest_edits) {
        let revision = |edits: &[Value]| edits.first().and_then(|edit| edit["revision"].as_u64());
        if let Some(cause) = changes.first().filter(|cause| is_configuration(cause)) {
            let configuration = subject_of(cause);
            problem.next_step.replace(configuration.history());
            if revision(&newest) > revision(&changes) {
                let advice = await_next_start(problem, &configuration);
                problem.next_step.append(advice);
                problem.changes = changes;
                continue;
            }
        }
        // Nothing of an object can be undone while it is being deleted.
        let is_held = ["DeletionStuck", "NamespaceStuck", "ClaimInUse"].contains(&problem.reason);
        let is_possible = |change: &&Value| {
            !is_held && (change["summary"] != history::TERMINATING || problem.reason.ends_with("Missing"))
        };
        if let Some(undo) = changes.first().filter(is_possible).and_then(undo) {
            problem.next_step.actions.push(undo);
        }
        problem.changes = changes;
    }
    Ok(())
}

fn is_configuration(change: &Value) -> bool {
    matches!(text(&change["object"]["kind"]), "ConfigMap" | "Secret")
}

/// Returns the ConfigMap or Secret that is blamed for the trouble of a container, to find its later edits.
fn later_configuration((problem, changes): (&Problem, &Vec<Value>)) -> Vec<Suspect> {
    let cause = changes
        .first()
        .filter(|cause| problem.is_of_container && is_configuration(cause));
    let suspect = |cause: &Value| {
        let subject = subject_of(cause);
        Some(Suspect {
            kind: subject.kind,
            namespace: subject.namespace,
            name: subject.name,
            from: text(&cause["time"]).parse().ok()?,
            until: Timestamp::now(),
            is_template_only: false,
            pod_revision: Revision::MAX,
        })
    };
    cause.and_then(suspect).into_iter().collect()
}

/// Returns the advice for a container whose configuration may be repaired already. Its back-off can last five minutes.
fn await_next_start(problem: &Problem, configuration: &Subject) -> NextStep {
    let news = format!(
        "{} {} has been changed again, which the container gets at its next start",
        configuration.kind, configuration.name
    );
    // Nothing replaces a bare pod, and a Job counts a deleted one as failed.
    let is_replaced = !matches!(problem.subject.kind.as_str(), "Pod" | "Job" | "CronJob");
    match problem.pod.as_ref().filter(|_| is_replaced) {
        Some(pod) => NextStep::new(format!("{news}. To start it now"), pod.delete()),
        None => NextStep {
            text: format!("{news}."),
            actions: Vec::new(),
        },
    }
}

/// Returns the objects whose changes may have caused a problem, beginning with its subject.
fn suspects(problem: &Problem, pod_revision: Revision) -> Vec<Suspect> {
    let now = Timestamp::now();
    let earlier = |time: Timestamp, span| time.checked_sub(span).unwrap_or(time);
    let (from, until) = match problem.onset {
        Some(onset) => (earlier(onset.earliest, SHORTLY_BEFORE), onset.latest),
        None => (earlier(now, RECENT), now),
    };
    let until = until.checked_add(CLOCK_SLACK).unwrap_or(until);
    let suspect = |subject: &Subject| Suspect {
        kind: subject.kind.clone(),
        namespace: subject.namespace.clone(),
        name: subject.name.clone(),
        from,
        until,
        is_template_only: problem.is_of_container,
        pod_revision,
    };
    let mut own = suspect(&problem.subject);
    // An object may have been deleted long before a new pod misses it.
    if !problem.affected.contains(&problem.subject) {
        own.from = from.min(earlier(now, RECENT));
    }
    // The workloads on a lost node have not caused its loss, and only a StatefulSet has a say in its claims.
    let may_be_cause = |workload: &&Subject| match problem.subject.kind.as_str() {
        "PersistentVolumeClaim" if problem.pod.is_none() => workload.kind == "StatefulSet",
        _ => !problem.subject.namespace.is_empty(),
    };
    let workloads = problem.affected.iter().filter(may_be_cause);
    let others = workloads.chain(&problem.uses).map(suspect);
    std::iter::once(own).chain(others).collect()
}

/// Returns the object that a change was made to.
fn subject_of(change: &Value) -> Subject {
    let object = &change["object"];
    let subject = Subject::new(text(&object["kind"]), text(&object["namespace"]), text(&object["name"]));
    match text(&object["group"]) {
        group if group.contains('.') => subject.in_group(group),
        _ => subject,
    }
}

/// Returns the action that undoes a change, if the history has the version before it.
fn undo(change: &Value) -> Option<Action> {
    let subject = subject_of(change);
    let has_earlier_version = change["action"] != "create" && change["diff"] != "" && subject.kind != "Secret";
    let action = Action {
        description: "Undo the likely cause".into(),
        ..subject.undo(change["revision"].as_u64()?, change["previousRevision"].as_u64()?)
    };
    has_earlier_version.then_some(action)
}

/// A right to single names is not looked for, since a response has thousands of them.
async fn is_allowed(view: &View, kinds: &[Arc<Kind>], action: &Action) -> bool {
    let Some(object) = &action.object else {
        // Whoever administers the machines can change their Nodes.
        return view.may("patch", "", "nodes", "", "").await;
    };
    if action.action_type == ActionType::Logs {
        return view.may("get", "", "pods/log", &object.namespace, "").await;
    }
    let is_its_kind =
        |kind: &&Arc<Kind>| kind.kind == *object.kind && (object.group.is_empty() || kind.group == *object.group);
    match kinds.iter().find(is_its_kind) {
        Some(kind) => {
            view.may(action.verb(), &kind.group, &kind.plural, &object.namespace, "")
                .await
        }
        None => false,
    }
}
