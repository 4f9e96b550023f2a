//! Why a pod is not ready, as far as that is outside its containers.

use super::containers::{self, RESTART_SECONDS};
use super::problem::Onset;
use super::{Action, Evidence, Layer, NextStep, PATIENCE_SECONDS, Problem, Subject, Survey, count, decoder, quote};
use crate::Result;
use crate::view::{self, condition};
use jiff::{SignedDuration, Timestamp};
use keelson_kinds::stored::Object;
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, items, text};
use keelson_machinery::well_known::SELECTED_NODE;
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// A failed pod that its controller has replaced is of interest for so long.
const REPLACED_SECONDS: i64 = 3600;
/// A pod may be so late with its end, and a scheduler with its verdict.
pub const LATE_SECONDS: i64 = 20;
/// An image may be large.
const START_SECONDS: i64 = 600;
/// The longest pause between two restarts of a container.
const BACKOFF_SECONDS_MAX: i64 = 300;
/// The number of objects that a pod uses whose changes are looked for.
const USES_MAX: usize = 20;
/// The Events that say why the volumes of a pod are not there.
const VOLUME_FAILURES: [&str; 3] = ["FailedMount", "FailedMapVolume", "FailedAttachVolume"];
/// The Events that say why a pod has no sandbox. `FailedCreatePod` begins two reasons.
const SANDBOX_FAILURES: [&str; 4] = [
    "FailedCreatePod",
    "NetworkNotReady",
    "FailedPrepareDynamicResources",
    "WaitingForDevices",
];

pub fn workload(pod: &Object) -> Subject {
    let (kind, name) = view::workload(pod);
    Subject::new(&kind, &pod.meta.namespace, &name)
}

/// A pod under examination.
pub struct Case<'a> {
    pub object: &'a Object,
    pub pod: Value,
    pub workload: &'a Subject,
}

impl Case<'_> {
    pub fn subject(&self) -> Subject {
        Subject::from_object(&self.pod)
    }

    /// Init containers first.
    pub fn containers(&self) -> impl Iterator<Item = &Value> {
        items(&self.pod["spec"]["initContainers"])
            .iter()
            .chain(items(&self.pod["spec"]["containers"]))
    }

    /// Returns the period in which the pod has stopped being ready, if it ever was.
    fn onset(&self) -> Option<Onset> {
        let created: Timestamp = text(&self.pod["metadata"]["creationTimestamp"]).parse().ok()?;
        let ready = condition(&self.pod, "Ready");
        let latest = match text(&ready["lastTransitionTime"]).parse() {
            Ok(time) if ready["status"] != "True" => created.max(time),
            Ok(_) => Timestamp::now(),
            Err(_) => created,
        };
        // A container without a probe is ready for a moment after each restart.
        let latest = containers::statuses(self)
            .filter_map(containers::start_of_repeated_crash)
            .fold(latest, Timestamp::min);
        let restarts = containers::statuses(self)
            .map(|status| count(&status["restartCount"]))
            .max();
        let looping = SignedDuration::from_secs(restarts.unwrap_or(0).saturating_mul(BACKOFF_SECONDS_MAX));
        let earliest = latest.checked_sub(looping).unwrap_or(created).max(created);
        Some(Onset { earliest, latest })
    }
}

/// An object that a pod spec names.
struct Reference<'a> {
    kind: &'static str,
    name: &'a str,
    is_optional: bool,
}

/// Returns the ConfigMaps, Secrets and claims that the containers of a pod spec get.
fn references(spec: &Value) -> Vec<Reference<'_>> {
    let volumes = items(&spec["volumes"]);
    let projected = volumes.iter().flat_map(|volume| items(&volume["projected"]["sources"]));
    let containers = items(&spec["initContainers"]).iter().chain(items(&spec["containers"]));
    let variables = containers.flat_map(|container| {
        let single = items(&container["env"]).iter().map(|variable| &variable["valueFrom"]);
        single.chain(items(&container["envFrom"]))
    });
    let mut all = Vec::new();
    for (field, source) in volumes.iter().chain(projected).chain(variables).flat_map(entries) {
        let (kind, name) = match field.as_str() {
            "configMap" | "configMapRef" | "configMapKeyRef" => ("ConfigMap", &source["name"]),
            "secret" | "secretRef" | "secretKeyRef" => ("Secret", source.get("secretName").unwrap_or(&source["name"])),
            "persistentVolumeClaim" => ("PersistentVolumeClaim", &source["claimName"]),
            _ => continue,
        };
        all.push(Reference {
            kind,
            name: text(name),
            is_optional: source["optional"] == true,
        });
    }
    all
}

/// Returns the first objects whose change can break the pods with this spec.
pub fn used_objects(namespace: &str, spec: &Value) -> Vec<Subject> {
    let named = references(spec)
        .into_iter()
        .map(|reference| (reference.kind, reference.name));
    let pull_secrets = items(&spec["imagePullSecrets"]).iter();
    let pull_secrets = pull_secrets.map(|secret| ("Secret", text(&secret["name"])));
    let account = ("ServiceAccount", text(&spec["serviceAccountName"]));
    let mut seen = HashSet::new();
    let distinct = named
        .chain(pull_secrets)
        .chain([account])
        .filter(|used| seen.insert(*used));
    distinct
        .take(USES_MAX)
        .map(|(kind, name)| Subject::new(kind, namespace, name))
        .collect()
}

impl Survey<'_> {
    pub(super) async fn check_pods(&mut self) -> Result<()> {
        let (pods, mut suspects) = (self.pods.clone(), Vec::new());
        for pod in pods.iter() {
            let is_steady =
                pod.digest.is_well && i64::from(pod.digest.restarted_at) < self.now.as_second() - RESTART_SECONDS;
            let is_fine =
                pod.digest.phase() == "Succeeded" || (is_steady && !self.lost_nodes.contains_key(view::node_name(pod)));
            if (!is_fine || pod.meta.deletion_timestamp) && self.is_readable("Pod", pod) {
                suspects.push((&**pod, workload(pod)));
            }
        }
        let decode = decoder(
            "pods",
            "metadata(uid,creationTimestamp,deletionTimestamp,finalizers),spec(*,-tolerations,-affinity),status",
        )?;
        let mut serving = HashMap::new();
        for (object, workload) in &suspects {
            let problem = match self.lost_nodes.get(view::node_name(object)) {
                Some(lost) => Some(lost.clone()),
                None => {
                    let case = Case {
                        object,
                        pod: decode(object),
                        workload,
                    };
                    match self.diagnose(&case).await? {
                        Some(problem) => Some(self.with_context(problem, &case).await?),
                        None => None,
                    }
                }
            };
            let Some(problem) = problem else { continue };
            let is_wanted = !object.meta.deletion_timestamp && object.digest.phase() != "Failed";
            let is_down = is_wanted && !*serving.entry(workload).or_insert_with(|| self.has_ready_pod(workload));
            if is_wanted && !self.explained.contains_key(workload) {
                self.explained.insert(workload.clone(), problem.identity.clone());
            }
            self.add(problem.critical_if(is_down)).affects(workload, 1);
        }
        Ok(())
    }

    /// Adds to a new problem what its first pod says about the time and the possible causes.
    async fn with_context(&self, mut problem: Problem, case: &Case<'_>) -> Result<Problem> {
        if self.problems.contains_key(&problem.identity) {
            return Ok(problem);
        }
        let workload = case.workload;
        problem.pod = Some(case.subject());
        problem.onset = case.onset().filter(|_| !case.object.meta.deletion_timestamp);
        problem.uses = used_objects(&workload.namespace, &case.pod["spec"]);
        if case.object.meta.deletion_timestamp || problem.subject != *workload {
            return Ok(problem);
        }
        for mistake in self.mistakes(case, problem.log.is_some()).await? {
            problem.message += &format!(" {mistake}");
        }
        if workload.kind == "StatefulSet" {
            let set = self
                .view
                .get("statefulsets", &workload.namespace, &workload.name)
                .await?;
            let newest = set.into_tree()["status"]["updateRevision"].as_str().map(String::from);
            if newest.is_some() && newest.as_deref() != case.object.label("controller-revision-hash") {
                problem.message +=
                    " The pod still has an earlier revision of the template, and the rollout waits for it.";
                let mut next_step =
                    NextStep::new("If the template is right now, delete the pod", case.subject().delete());
                next_step.append(problem.next_step);
                problem.next_step = next_step;
            }
        }
        if workload.kind == "CronJob"
            && let Some(job) = self.outdated_job(case).await?
        {
            problem.message += &format!(" That is in {job}, which was started with an earlier template.");
            let mut next_step = NextStep::new("If the template is right now, delete that Job", job.delete());
            next_step.append(problem.next_step);
            problem.next_step = next_step;
        }
        Ok(problem)
    }

    /// Returns the Job of a CronJob's pod, if the CronJob's template has changed since it was created.
    async fn outdated_job(&self, case: &Case<'_>) -> Result<Option<Subject>> {
        let namespace = &case.workload.namespace;
        let Some((_, job_name)) = &view::controller(case.object) else {
            return Ok(None);
        };
        let job = self.view.get("jobs", namespace, job_name).await?.into_tree();
        let cron_job = self.view.get("cronjobs", namespace, &case.workload.name).await?;
        let cron_job = cron_job.into_tree();
        let started = &job["spec"]["template"]["spec"];
        let current = &cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"];
        let is_outdated = started.is_object() && current.is_object() && started != current;
        Ok(is_outdated.then(|| Subject::new("Job", namespace, job_name)))
    }

    /// The names of a workload's pods begin with its own, so they are neighbours.
    fn has_ready_pod(&self, subject: &Subject) -> bool {
        let prefix = format!("/registry/pods/{}/{:.50}", subject.namespace, subject.name);
        let start = self.pods.partition_point(|pod| *pod.key < *prefix.as_bytes());
        let mut near = self.pods[start..]
            .iter()
            .take_while(|pod| pod.key.starts_with(prefix.as_bytes()));
        near.any(|pod| pod.digest.is_well && workload(pod) == *subject)
    }

    async fn diagnose(&mut self, case: &Case<'_>) -> Result<Option<Problem>> {
        if case.object.meta.deletion_timestamp {
            return Ok((self.age(&case.pod["metadata"]["deletionTimestamp"]) > LATE_SECONDS).then(|| stuck(case)));
        }
        if case.object.digest.phase() == "Failed" {
            return Ok(self.failed(case));
        }
        if self.lifetime(&case.pod) < self.settle_seconds {
            return Ok(None);
        }
        if case.object.digest.phase() == "Pending"
            && let Some(problem) = self.unmet_requirement(case).await?
        {
            return Ok(Some(problem));
        }
        if view::node_name(case.object).is_empty() {
            return self.unscheduled(case);
        }
        match self.containers(case).await? {
            None if !case.object.digest.is_well => self.not_started(case).await,
            found => Ok(found.map(|problem| Problem {
                is_of_container: true,
                ..problem
            })),
        }
    }

    fn failed(&mut self, case: &Case<'_>) -> Option<Problem> {
        let (status, Case { workload, object, .. }) = (&case.pod["status"], case);
        let failure = containers::failure(case);
        if let Some((_, job)) = view::controller(object).filter(|(kind, _)| kind == "Job") {
            self.job_failures
                .insert((object.meta.namespace.to_string(), job.into()), failure);
            return None;
        }
        let ended = items(&status["conditions"])
            .iter()
            .map(|condition| self.age(&condition["lastTransitionTime"]))
            .min();
        let is_expected = status["reason"] != "Evicted" && condition(&case.pod, "DisruptionTarget")["status"] == "True";
        if workload.kind != "Pod" && (is_expected || ended.unwrap_or(self.lifetime(&case.pod)) > REPLACED_SECONDS) {
            return None;
        }
        let why = match failure.text {
            text if text.is_empty() => "its status gives no reason".into(),
            text => text,
        };
        if status["reason"] != "Evicted" {
            let next_step = match &failure.log {
                Some(log) => NextStep::new("Read its log", log.object.logs(&log.container)),
                None => NextStep::new("See its Events", case.subject().describe()),
            };
            let problem = Problem {
                log: failure.log,
                ..workload.warning("PodFailed", format!("has failed: {why}"), next_step)
            };
            return Some(problem.caused_by(why));
        }
        let advice = "Give it the resource that it ran out of, and delete the evicted pod";
        let next = NextStep::new(advice, case.subject().delete());
        Some(
            self.pressed_nodes
                .get(view::node_name(object))
                .cloned()
                .unwrap_or_else(|| workload.warning("PodEvicted", format!("was evicted: {why}"), next)),
        )
    }

    async fn unmet_requirement(&self, case: &Case<'_>) -> Result<Option<Problem>> {
        let namespace = meta::namespace(&case.pod);
        let mut seen = HashSet::new();
        for Reference {
            kind,
            name,
            is_optional,
        } in references(&case.pod["spec"])
        {
            let plural = kind.to_lowercase() + "s";
            if is_optional || !seen.insert((kind, name)) || !self.view.lacks(&plural, namespace, name).await? {
                continue;
            }
            let reason = match kind {
                "ConfigMap" => "ConfigMapMissing",
                "Secret" => "SecretMissing",
                _ => "ClaimMissing",
            };
            let missing = Subject::new(kind, namespace, name);
            let advice = "Create it, or correct its name. If it was deleted, the history says by whom";
            let predicate = format!("does not exist, so {} cannot start", case.workload);
            let problem = missing.warning(reason, predicate, NextStep::new(advice, missing.history()));
            return Ok(Some(problem.at(Layer::Storage)));
        }
        for volume in items(&case.pod["spec"]["volumes"]) {
            let Some(claim) = super::storage::claim_name(meta::name(&case.pod), volume) else {
                continue;
            };
            if let Some(problem) = self.unbound_claims.get(&(namespace.into(), claim.clone())) {
                return Ok(Some(problem.clone()));
            }
            if let Some(problem) = self.bypassed_scheduler(case, &claim).await? {
                return Ok(Some(problem));
            }
        }
        Ok(None)
    }

    /// Finds a pod with a fixed node whose claim waits for the scheduler's choice.
    async fn bypassed_scheduler(&self, case: &Case<'_>, name: &str) -> Result<Option<Problem>> {
        let workload = case.workload;
        if view::node_name(case.object).is_empty() {
            return Ok(None);
        }
        let claim = self
            .view
            .get("persistentvolumeclaims", &workload.namespace, name)
            .await?;
        let claim = claim.into_tree();
        if claim["status"]["phase"] != "Pending" || meta::annotation(&claim, SELECTED_NODE).is_some() {
            return Ok(None);
        }
        let class = self
            .view
            .get("storageclasses", "", text(&claim["spec"]["storageClassName"]))
            .await?;
        if class.into_tree()["volumeBindingMode"] != "WaitForFirstConsumer" {
            return Ok(None);
        }
        let predicate = format!(
            "sets nodeName, which bypasses the scheduler, but its claim {name} is bound only when the scheduler chooses a \
             node (WaitForFirstConsumer)"
        );
        let next_step = workload.correct_pods("Use a nodeSelector on kubernetes.io/hostname in place of nodeName");
        Ok(Some(workload.warning("ClaimPending", predicate, next_step)))
    }

    async fn not_started(&mut self, case: &Case<'_>) -> Result<Option<Problem>> {
        let Case { pod, workload, .. } = case;
        let node = view::node_name(case.object);
        let next = NextStep::new("See its Events", case.subject().describe());
        let ready = condition(pod, "Ready");
        if ready["reason"] == "ReadinessGatesNotReady" {
            let predicate = format!("is not ready: {}", quote(&ready["message"]));
            let problem = workload.warning("PodNotReady", predicate, next);
            let is_late = self.age(&ready["lastTransitionTime"]) > PATIENCE_SECONDS;
            return Ok(is_late.then(|| problem.shown_by(Evidence::from_condition(ready))));
        }
        if condition(pod, "ContainersReady")["status"] == "True" {
            let predicate = format!("is on node {node}, which has stopped reporting");
            let advice = "Tell the cluster's administrator; a controller replaces its pods after five minutes";
            return Ok(Some(
                workload.warning("NodeUnreachable", predicate, advice).caused_by(node),
            ));
        }
        if case.object.digest.phase() != "Pending" {
            return Ok(None);
        }
        let reasons = [&VOLUME_FAILURES[..], &SANDBOX_FAILURES].concat();
        let event = self.warning(workload, pod, &reasons).await?;
        if let Some(event) = event.filter(|_| condition(pod, "PodReadyToStartContainers")["status"] != "True") {
            let reason = if VOLUME_FAILURES.contains(&text(&event["reason"])) {
                "MountFailing"
            } else {
                "SandboxFailing"
            };
            let problem = workload.warning(reason, format!("cannot start: {}", quote(&event["message"])), next);
            return Ok(Some(problem.shown_by(Evidence::from_event(&event))));
        }
        let waited = condition(pod, "PodScheduled")
            .get("lastTransitionTime")
            .map_or(self.lifetime(pod), |bound| self.age(bound));
        if self.view.lacks("nodes", "", node).await? {
            let predicate = format!("has the nodeName {node}, but there is no such node");
            let next_step = workload.correct_pods("Correct or remove nodeName");
            return Ok(Some(workload.warning("PodNotStarting", predicate, next_step)));
        }
        let (what, patience) = if pod["status"]["startTime"].is_string() {
            ("has been starting for over ten minutes on", START_SECONDS)
        } else {
            ("has not been taken up by", PATIENCE_SECONDS)
        };
        Ok((waited > patience).then(|| workload.warning("PodNotStarting", format!("{what} node {node}"), next)))
    }
}

fn stuck(case: &Case<'_>) -> Problem {
    let subject = case.subject();
    let node = view::node_name(case.object);
    if let Some(finalizer) = meta::finalizers(&case.pod).first() {
        return super::deletions::held_by_finalizer("PodStuckTerminating", &subject, 0, finalizer);
    }
    let predicate = format!("has not ended on node {node} within its grace period");
    let next_step = NextStep::new("Read the log of that node", Action::on_node("logs"));
    subject
        .warning("PodStuckTerminating", predicate, next_step)
        .caused_by(node)
}
