//! Workloads that lack pods for a reason that no pod shows, and the objects that govern them.

use super::{PATIENCE_SECONDS, Problem, Subject, Survey, count, quote, selector};
use crate::Result;
use crate::view::condition;
use keelson_machinery::meta;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::{entries, items, text};
use serde_json::Value;

const JOB_SECONDS: i64 = 12 * 3600;
/// A rollout that has made no new pod for so long is stuck.
const ROLLOUT_SECONDS: i64 = 900;
const QUOTA_SHARE: f64 = 0.9;

/// The object, or the Deployment or CronJob that has made it.
fn owner(object: &Value) -> Subject {
    let owners = items(&object["metadata"]["ownerReferences"]);
    let found = owners
        .iter()
        .find(|owner| matches!(text(&owner["kind"]), "Deployment" | "CronJob"));
    found.map_or_else(
        || Subject::from_object(object),
        |owner| Subject::new(text(&owner["kind"]), meta::namespace(object), text(&owner["name"])),
    )
}

impl Survey<'_> {
    pub(super) async fn workloads(&mut self) -> Result<()> {
        for plural in [
            "replicasets",
            "replicationcontrollers",
            "deployments",
            "statefulsets",
            "daemonsets",
            "jobs",
            "cronjobs",
            "horizontalpodautoscalers",
            "poddisruptionbudgets",
            "resourcequotas",
        ] {
            for object in self.suspects(plural).await? {
                let subject = owner(&object);
                let problem = match plural {
                    _ if self.explained.contains(&subject) || meta::deletion_timestamp(&object).is_some() => None,
                    "replicasets" | "replicationcontrollers" => self.refusal(
                        &subject,
                        condition(&object, "ReplicaFailure"),
                        count(&object["status"]["readyReplicas"]),
                    ),
                    "deployments" => self.deployment(&subject, &object),
                    "statefulsets" | "daemonsets" => self.set(&subject, &object).await?,
                    "jobs" => self.job(&subject, &object).await?,
                    "cronjobs" => self.cron_job(&subject, &object).await?,
                    "horizontalpodautoscalers" => self.autoscaler(&subject, &object).await?,
                    "poddisruptionbudgets" => self.budget(&subject, &object).await,
                    _ => quota(&subject, &object),
                };
                if let Some(problem) = problem {
                    self.explained.extend([problem.subject.clone(), subject.clone()]);
                    self.add(problem).affects(&subject, 0);
                }
            }
        }
        Ok(())
    }

    /// The API server refuses its pods, as the message of a condition or an Event says.
    fn refusal(&self, subject: &Subject, report: &Value, ready: i64) -> Option<Problem> {
        let message = report["message"].as_str()?;
        if let Some((_, webhook)) = self.dead_webhooks.iter().find(|(name, _)| message.contains(*name)) {
            return Some(webhook.clone());
        }
        let why = quote(
            &message
                .split_once("is forbidden: ")
                .map_or(message, |(_, why)| why)
                .into(),
        );
        let problem = if let Some((name, figures)) = why
            .strip_prefix("exceeded quota: ")
            .and_then(|rest| rest.split_once(", "))
        {
            let quota = Subject::new("ResourceQuota", &subject.namespace, name);
            quota.warning(
                "QuotaExceeded",
                format!("is exceeded, so {subject} cannot create pods: {figures}"),
                format!("Lower the requests, or raise the quota: {}", quota.kubectl("edit")),
            )
        } else {
            let (reason, remedy) = match &why {
                why if why.contains("service account") => (
                    "ServiceAccountMissing",
                    "Create the ServiceAccount, or correct its name",
                ),
                why if why.contains("violates PodSecurity") => ("PodSecurityViolation", "Set the fields that it names"),
                _ => ("PodsRefused", "Correct its template"),
            };
            subject
                .warning(
                    reason,
                    format!("cannot create pods: {why}"),
                    format!("{remedy}: {}", subject.kubectl("edit")),
                )
                .caused_by(why)
        };
        Some(problem.critical_if(ready == 0))
    }

    fn deployment(&self, subject: &Subject, deployment: &Value) -> Option<Problem> {
        let (wanted, ready) = (
            count(&deployment["spec"]["replicas"]),
            count(&deployment["status"]["availableReplicas"]),
        );
        let available = condition(deployment, "Available");
        let next = format!("See its pods and Events: {}", subject.kubectl("describe"));
        let problem = if let Some(refusal) = self.refusal(subject, condition(deployment, "ReplicaFailure"), ready) {
            refusal
        } else if deployment["spec"]["paused"] == true {
            subject.info(
                "RolloutPaused",
                "is paused before the end of its rollout",
                format!("Go on with {}", subject.kubectl("rollout resume")),
            )
        } else if condition(deployment, "Progressing")["status"] == "False" {
            subject.warning(
                "RolloutStuck",
                format!(
                    "does not finish its rollout: {}",
                    quote(&condition(deployment, "Progressing")["message"])
                ),
                next,
            )
        } else if available["status"] == "False" && self.age(&available["lastTransitionTime"]) > ROLLOUT_SECONDS {
            subject.warning(
                "ReplicasMissing",
                format!("has {ready} of {wanted} pods available"),
                next,
            )
        } else if count(&deployment["status"]["observedGeneration"]) == 0
            && self.lifetime(deployment) > PATIENCE_SECONDS
        {
            subject
                .warning(
                    "NoController",
                    "has not been taken up by the controller manager",
                    "Run `keelson status` on the masters",
                )
                .caused_by("")
        } else {
            return None;
        };
        Some(problem.critical_if(ready == 0))
    }

    /// A StatefulSet or a DaemonSet.
    async fn set(&mut self, subject: &Subject, set: &Value) -> Result<Option<Problem>> {
        let (spec, status) = (&set["spec"], &set["status"]);
        let [wanted, present, ready] = match &*subject.kind {
            "DaemonSet" => [
                &status["desiredNumberScheduled"],
                &status["currentNumberScheduled"],
                &status["numberReady"],
            ],
            _ => [&spec["replicas"], &status["replicas"], &status["readyReplicas"]],
        }
        .map(count);
        if (present < wanted || present == 0)
            && let Some(event) = self.warning(subject, set, &["FailedCreate"]).await?
        {
            return Ok(self.refusal(subject, &event, ready).filter(|_| spec["replicas"] != 0));
        }
        let service = text(&spec["serviceName"]);
        Ok(if self.view.lacks("services", &subject.namespace, service).await? {
            Some(subject.warning(
                "ServiceMissing",
                format!("names the Service {service:.253}, which does not exist, so its pods have no DNS names"),
                "Create a headless Service of that name",
            ))
        } else if let misplaced @ 1.. = count(&status["numberMisscheduled"])
            && self.lost_nodes.is_empty()
        {
            Some(subject.info(
                "DaemonSetMisscheduled",
                format!("runs on {misplaced} nodes that it no longer fits"),
                "Tolerate their taints, or delete those pods",
            ))
        } else {
            None
        })
    }

    async fn job(&mut self, subject: &Subject, job: &Value) -> Result<Option<Problem>> {
        let (status, failed) = (&job["status"], condition(job, "Failed"));
        if subject.kind == "CronJob" {
            let schedule = self
                .view
                .get("cronjobs", &subject.namespace, &subject.name)
                .await?
                .into_tree();
            if failed["status"] == "True"
                && text(&schedule["status"]["lastSuccessfulTime"]) > text(&job["metadata"]["creationTimestamp"])
            {
                return Ok(None);
            }
        }
        let cause = self
            .job_failures
            .get(&(subject.namespace.clone(), meta::name(job).into()))
            .cloned();
        let next = format!("Read its log: {}", subject.keelson("logs"));
        Ok(Some(if failed["status"] == "True" {
            let why = cause
                .filter(|_| failed["reason"] != "DeadlineExceeded")
                .unwrap_or_else(|| quote(&failed["message"]));
            subject.warning(
                "JobFailed",
                format!("has failed ({}): {why}", quote(&failed["reason"])),
                next,
            )
        } else if job["spec"]["suspend"] == true {
            suspended(&Subject::from_object(job))
        } else if let Some(cause) = cause {
            subject.warning("JobFailed", format!("has failed, and tries again: {cause}"), next)
        } else if count(&status["active"]) == 0 {
            return Ok(self
                .warning(subject, job, &["FailedCreate"])
                .await?
                .and_then(|event| self.refusal(subject, &event, 0)));
        } else if self.age(&status["startTime"]) > JOB_SECONDS {
            subject.info("JobNotCompleted", "has run for over twelve hours", next)
        } else {
            return Ok(None);
        }))
    }

    async fn cron_job(&mut self, subject: &Subject, cron_job: &Value) -> Result<Option<Problem>> {
        if cron_job["spec"]["suspend"] == true {
            return Ok(Some(suspended(subject)));
        }
        let event = self
            .warning(
                subject,
                cron_job,
                &[
                    "FailedCreate",
                    "UnparseableSchedule",
                    "InvalidSchedule",
                    "UnknownTimeZone",
                ],
            )
            .await?;
        let event = event.filter(|event| text(&event["lastTimestamp"]) > text(&cron_job["status"]["lastScheduleTime"]));
        Ok(event.map(|event| {
            subject.warning(
                "CronJobNotScheduled",
                format!("starts no Job: {}", quote(&event["message"])),
                format!("Correct it: {}", subject.kubectl("edit")),
            )
        }))
    }

    async fn autoscaler(&self, subject: &Subject, autoscaler: &Value) -> Result<Option<Problem>> {
        let [kind, name] = ["kind", "name"].map(|field| text(&autoscaler["spec"]["scaleTargetRef"][field]));
        let (target, edit) = (Subject::new(kind, &subject.namespace, name), subject.kubectl("edit"));
        let (active, limited) = (
            condition(autoscaler, "ScalingActive"),
            condition(autoscaler, "ScalingLimited"),
        );
        let is_built_in = matches!(kind, "Deployment" | "StatefulSet" | "ReplicaSet");
        Ok(Some(if self.explained.contains(&target) {
            return Ok(None);
        } else if condition(autoscaler, "AbleToScale")["reason"] == "FailedGetScale"
            || (is_built_in
                && self
                    .view
                    .lacks(&(kind.to_lowercase() + "s"), &subject.namespace, name)
                    .await?)
        {
            subject.warning(
                "AutoscalerTargetMissing",
                format!("cannot find its target, {target}"),
                format!("Correct scaleTargetRef: {edit}"),
            )
        } else if text(&active["message"]).contains("missing request") {
            subject.warning(
                "AutoscalerWithoutRequests",
                format!("cannot scale: {}", quote(&active["message"])),
                format!("Give every container that request: {}", target.kubectl("edit")),
            )
        } else if active["status"] == "False"
            && active["reason"] != "ScalingDisabled"
            && self.age(&active["lastTransitionTime"]) > 2 * PATIENCE_SECONDS
        {
            subject.warning(
                "AutoscalerWithoutMetrics",
                format!("cannot scale: {}", quote(&active["message"])),
                format!("Check its metrics and their server: {edit}"),
            )
        } else if limited["reason"] == "TooManyReplicas" {
            subject.warning(
                "AutoscalerMaxedOut",
                format!("needs more than its {} replicas", autoscaler["spec"]["maxReplicas"]),
                format!("Raise maxReplicas: {edit}"),
            )
        } else {
            return Ok(None);
        }))
    }

    async fn budget(&self, subject: &Subject, budget: &Value) -> Option<Problem> {
        let [healthy, needed, expected] =
            ["currentHealthy", "desiredHealthy", "expectedPods"].map(|field| count(&budget["status"][field]));
        let edit = subject.kubectl("edit");
        if expected == 0 {
            let is_idle = self
                .selected_pods(&subject.namespace, &selector(&budget["spec"]["selector"])?)
                .await?
                .is_empty();
            return is_idle.then(|| {
                subject.info(
                    "BudgetSelectsNothing",
                    "selects no pod",
                    format!("Correct its selector: {edit}"),
                )
            });
        }
        // Pods that are not healthy have problems of their own.
        (needed > expected).then(|| {
            subject.warning(
                "BudgetNotMet",
                format!("needs {needed} healthy pods and has {healthy}, so their nodes cannot be drained"),
                format!("Add replicas, or lower it: {edit}"),
            )
        })
    }
}

fn suspended(subject: &Subject) -> Problem {
    subject.info(
        "Suspended",
        "is suspended",
        format!("If it should run, set suspend to false: {}", subject.kubectl("edit")),
    )
}

fn quota(subject: &Subject, quota: &Value) -> Option<Problem> {
    let amount = |value: &Value| Quantity::parse(text(value)).map_or(0.0, Quantity::as_f64);
    let used = &quota["status"]["used"];
    let (resource, hard) = entries(&quota["status"]["hard"])
        .find(|(resource, hard)| amount(&used[resource]) > amount(hard) * QUOTA_SHARE)?;
    let what = format!("has {} of its {} {resource} in use", text(&used[resource]), text(hard));
    Some(subject.info(
        "QuotaNearlyUsed",
        what,
        format!("Raise it before it refuses something: {}", subject.kubectl("edit")),
    ))
}
