//! Why a pod is not ready, as far as that is outside its containers.

use super::containers::{self, RESTART_SECONDS};
use super::problem::word;
use super::{Layer, PATIENCE_SECONDS, Problem, Subject, Survey, decoder, quote};
use crate::Result;
use crate::view::{self, condition};
use keelson_kinds::stored::Object;
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// A failed pod that its controller has replaced is of interest for so long.
const REPLACED_SECONDS: i64 = 3600;
/// A pod may be so late with its end, and a scheduler with its verdict.
const LATE_SECONDS: i64 = 20;
/// An image may be large.
const START_SECONDS: i64 = 600;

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

    /// The kinds and names of what it cannot start without.
    fn requirements(&self) -> Vec<(&'static str, &Value)> {
        let (mut all, volumes) = (Vec::new(), items(&self.pod["spec"]["volumes"]));
        let projected = volumes.iter().flat_map(|volume| items(&volume["projected"]["sources"]));
        let variables = self.containers().flat_map(|c| {
            items(&c["env"])
                .iter()
                .map(|variable| &variable["valueFrom"])
                .chain(items(&c["envFrom"]))
        });
        for (field, reference) in volumes
            .iter()
            .chain(projected)
            .chain(variables)
            .flat_map(keelson_machinery::tree::entries)
        {
            match &**field {
                _ if reference["optional"] == true => {}
                "configMap" | "configMapRef" | "configMapKeyRef" => all.push(("ConfigMap", &reference["name"])),
                "secret" | "secretRef" | "secretKeyRef" => {
                    all.push(("Secret", reference.get("secretName").unwrap_or(&reference["name"])))
                }
                "persistentVolumeClaim" => all.push(("PersistentVolumeClaim", &reference["claimName"])),
                _ => {}
            }
        }
        all
    }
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
                    self.diagnose(&Case {
                        object,
                        pod: decode(object),
                        workload,
                    })
                    .await?
                }
            };
            let Some(problem) = problem else { continue };
            let is_wanted = !object.meta.deletion_timestamp && object.digest.phase() != "Failed";
            let is_down = is_wanted && !*serving.entry(workload).or_insert_with(|| self.has_ready_pod(workload));
            self.add(problem.critical_if(is_down)).affects(workload, 1);
            self.explained.extend(is_wanted.then(|| workload.clone()));
        }
        Ok(())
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
            return Ok(self.unscheduled(case));
        }
        match self.containers(case).await? {
            None if !case.object.digest.is_well => self.not_started(case).await,
            found => Ok(found),
        }
    }

    fn failed(&mut self, case: &Case<'_>) -> Option<Problem> {
        let (status, Case { workload, object, .. }) = (&case.pod["status"], case);
        let why = containers::failure(case)
            .filter(|_| status["message"].is_null())
            .unwrap_or_else(|| quote(&status["message"]));
        if let Some((_, job)) = view::controller(object).filter(|(kind, _)| kind == "Job") {
            self.job_failures
                .insert((object.meta.namespace.clone(), job.into()), why);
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
        if status["reason"] != "Evicted" {
            return Some(
                workload
                    .warning(
                        "PodFailed",
                        format!("has failed: {why}"),
                        format!("Read its log: {}", workload.keelson("logs")),
                    )
                    .caused_by(why),
            );
        }
        let next = format!(
            "Give it the resource that it ran out of, and delete the evicted pod: {}",
            case.subject().kubectl("delete")
        );
        Some(
            self.pressed_nodes
                .get(view::node_name(object))
                .cloned()
                .unwrap_or_else(|| workload.warning("PodEvicted", format!("was evicted: {why}"), next)),
        )
    }

    async fn unmet_requirement(&self, case: &Case<'_>) -> Result<Option<Problem>> {
        let (namespace, mut seen) = (meta::namespace(&case.pod), HashSet::new());
        for (kind, name) in case.requirements() {
            if seen.insert((kind, text(name)))
                && self
                    .view
                    .lacks(&(kind.to_lowercase() + "s"), namespace, text(name))
                    .await?
            {
                let reason = match kind {
                    "ConfigMap" => "ConfigMapMissing",
                    "Secret" => "SecretMissing",
                    _ => "ClaimMissing",
                };
                let missing = Subject::new(kind, namespace, text(name));
                let next = format!(
                    "Create it, or correct its name; if it was deleted, {} says by whom",
                    missing.keelson("history")
                );
                return Ok(Some(
                    missing
                        .warning(
                            reason,
                            format!("does not exist, so {} cannot start", case.workload),
                            next,
                        )
                        .at(Layer::Storage),
                ));
            }
        }
        let mut claims = items(&case.pod["spec"]["volumes"])
            .iter()
            .filter_map(|volume| super::storage::claim_name(meta::name(&case.pod), volume));
        Ok(claims.find_map(|claim| self.unbound_claims.get(&(namespace.into(), claim)).cloned()))
    }

    fn unscheduled(&self, case: &Case<'_>) -> Option<Problem> {
        let (Case { pod, workload, .. }, scheduled) = (case, condition(&case.pod, "PodScheduled"));
        if let Some(gate) = pod["spec"]["schedulingGates"][0]["name"].as_str() {
            return Some(
                workload
                    .info(
                        "SchedulingGated",
                        format!("waits at the scheduling gate {gate}"),
                        "Start the controller that removes this gate",
                    )
                    .caused_by(gate),
            );
        }
        if scheduled.is_null() {
            let scheduler = word(text(&pod["spec"]["schedulerName"]));
            let problem = workload.warning(
                "NoScheduler",
                format!("is pending, and the scheduler {scheduler} has not looked at it"),
                "Start that scheduler, or correct schedulerName",
            );
            return (self.lifetime(pod) > LATE_SECONDS).then(|| problem.caused_by(scheduler));
        }
        if pod["status"]["nominatedNodeName"].is_string() && self.lifetime(pod) < PATIENCE_SECONDS {
            return None;
        }
        if !self.has_usable_node
            && let Some((_, node)) = self
                .lost_nodes
                .iter()
                .chain(&self.pressed_nodes)
                .min_by_key(|(name, _)| *name)
        {
            return Some(node.clone());
        }
        let message = text(&scheduled["message"]);
        let why = quote(&message.split(". ").next().into());
        let remedies = [
            ("Insufficient", "Lower its requests, or add a node"),
            ("Too many pods", "Add a node"),
            ("free ports", "Choose another hostPort, or add a node"),
            ("anti-affinity", "Relax its anti-affinity, or add a node"),
            (
                "node affinity/selector",
                "Correct its nodeSelector or affinity, or label a node",
            ),
            ("were unschedulable", "Uncordon a node"),
            ("taint", "Tolerate the taint, or remove it"),
        ];
        let remedy = remedies
            .iter()
            .find(|(sign, _)| why.contains(sign))
            .map_or("Relax its constraints", |(_, remedy)| remedy);
        let next = format!(
            "{remedy}. Node by node: `keelson explain pod {} -n {}`",
            meta::name(pod),
            meta::namespace(pod)
        );
        // The counts of nodes change while the cause stays.
        let cause = why.replace(|c: char| c.is_ascii_digit(), "") + &pod["spec"]["nodeSelector"].to_string();
        Some(
            workload
                .warning("Unschedulable", format!("cannot be scheduled: {why}"), next)
                .caused_by(cause),
        )
    }

    async fn not_started(&mut self, case: &Case<'_>) -> Result<Option<Problem>> {
        let (Case { pod, workload, .. }, node) = (case, view::node_name(case.object));
        let (next, ready) = (
            format!("See its Events: {}", case.subject().kubectl("describe")),
            condition(pod, "Ready"),
        );
        if condition(pod, "ContainersReady")["status"] == "True" {
            return Ok(match ready["reason"] == "ReadinessGatesNotReady" {
                true => (self.age(&ready["lastTransitionTime"]) > PATIENCE_SECONDS).then(|| {
                    workload.warning(
                        "PodNotReady",
                        format!("is not ready: {}", quote(&ready["message"])),
                        next,
                    )
                }),
                false => Some(
                    workload
                        .warning(
                            "NodeUnreachable",
                            format!("is on node {node}, which has stopped reporting"),
                            "Tell the cluster's administrator; a controller replaces its pods after five minutes",
                        )
                        .caused_by(node),
                ),
            });
        }
        if case.object.digest.phase() != "Pending" {
            return Ok(None);
        }
        let event = self
            .warning(
                workload,
                pod,
                &[
                    "FailedMount",
                    "FailedMapVolume",
                    "FailedAttachVolume",
                    "FailedCreatePod",
                    "NetworkNotReady",
                ],
            )
            .await?;
        if let Some(event) = event.filter(|_| condition(pod, "PodReadyToStartContainers")["status"] != "True") {
            let reason = if ["Mount", "Volume"]
                .iter()
                .any(|end| text(&event["reason"]).ends_with(end))
            {
                "MountFailing"
            } else {
                "SandboxFailing"
            };
            return Ok(Some(workload.warning(
                reason,
                format!("cannot start: {}", quote(&event["message"])),
                next,
            )));
        }
        let has_status = pod["status"]["startTime"].is_string();
        let waited = condition(pod, "PodScheduled")
            .get("lastTransitionTime")
            .map_or(self.lifetime(pod), |bound| self.age(bound));
        let what = if has_status {
            "has been starting for over ten minutes on"
        } else {
            "has not been taken up by"
        };
        Ok((waited > if has_status { START_SECONDS } else { PATIENCE_SECONDS })
            .then(|| workload.warning("PodNotStarting", format!("{what} node {node}"), next)))
    }
}

fn stuck(case: &Case<'_>) -> Problem {
    let (subject, node) = (case.subject(), view::node_name(case.object));
    match meta::finalizers(&case.pod).first() {
        Some(finalizer) => {
            let next = format!(
                "Start that finalizer's controller, or remove it: {}",
                subject.kubectl("edit")
            );
            subject
                .warning(
                    "PodStuckTerminating",
                    format!("cannot be deleted, because it has the finalizer {finalizer}"),
                    next,
                )
                .caused_by(finalizer)
        }
        None => subject
            .warning(
                "PodStuckTerminating",
                format!("has not ended on node {node} within its grace period"),
                "Read `keelson logs` on that node",
            )
            .caused_by(node),
    }
}
