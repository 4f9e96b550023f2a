//! Why a container does not start, keeps ending, or is not ready.

use super::pods::Case;
use super::problem::word;
use super::{Problem, Subject, Survey, count, quote};
use crate::Result;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::collections::HashMap;

/// A container that has run so long is no longer in a loop. The kubelet forgets its back-off then too.
pub const RESTART_SECONDS: i64 = 600;
/// One that has run so long, and twice as long as the last time, has probably recovered.
const RECOVERED_SECONDS: i64 = 30;
const UNREADY_SECONDS_MIN: i64 = 10;
const INIT_SECONDS: i64 = 120;

fn statuses<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a Value> {
    items(&case.pod["status"]["initContainerStatuses"])
        .iter()
        .chain(items(&case.pod["status"]["containerStatuses"]))
}

fn ending(status: &Value, ended: &Value) -> String {
    let how = match text(&ended["reason"]) {
        "OOMKilled" => "was killed for lack of memory (OOMKilled)".into(),
        _ => format!("exited with code {}", count(&ended["exitCode"])),
    };
    let said = ended
        .get("message")
        .map_or(String::new(), |message| format!(": {}", quote(message)));
    format!("container {} {how}{said}", word(text(&status["name"])))
}

/// How the first failed container of a pod has ended.
pub fn failure(case: &Case<'_>) -> Option<String> {
    let failed = statuses(case).find(|status| count(&status["state"]["terminated"]["exitCode"]) != 0)?;
    Some(ending(failed, &failed["state"]["terminated"]))
}

impl Survey<'_> {
    pub(super) async fn containers(&mut self, case: &Case<'_>) -> Result<Option<Problem>> {
        let specs = HashMap::<_, _>::from_iter(case.containers().map(|spec| (text(&spec["name"]), spec)));
        let all =
            Vec::from_iter(statuses(case).filter_map(|status| Some((status, *specs.get(text(&status["name"]))?))));
        for &(status, spec) in &all {
            let (waiting, workload) = (&status["state"]["waiting"], case.workload);
            return Ok(Some(match text(&waiting["reason"]) {
                "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName"
                | "ImageInspectError" => self.image(case, spec, waiting).await?,
                "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" | "PostStartHookError" => {
                    cannot_start(workload, spec, &waiting["message"])
                }
                _ => match self.repeated_end(status) {
                    Some(ended) => self.crash(case, spec, status, ended).await?,
                    None => continue,
                },
            }));
        }
        for &(status, spec) in &all {
            if status["ready"] != true
                && let Some(problem) = self.unready(case, spec, status).await?
            {
                return Ok(Some(problem));
            }
        }
        Ok(None)
    }

    /// The last end of a container that keeps ending. Between two crashes it may look well.
    fn repeated_end<'a>(&self, status: &'a Value) -> Option<&'a Value> {
        let state = &status["state"];
        let ended = state.get("terminated").or(status["lastState"].get("terminated"))?;
        let (ago, restarts) = (self.age(&ended["finishedAt"]), count(&status["restartCount"]));
        let lasted = self.age(&ended["startedAt"]) - ago;
        let is_looping = match state.get("terminated") {
            _ if state["waiting"]["reason"] == "CrashLoopBackOff" => true,
            // An init container that has done its work counts as ready.
            Some(_) => status["ready"] != true && (restarts > 0 || ended["reason"] == "OOMKilled"),
            None if ended["reason"] == "OOMKilled" => ago < RESTART_SECONDS,
            None => {
                restarts > 1
                    && ended["reason"] != "Unknown"
                    && lasted < RESTART_SECONDS
                    && self.age(&state["running"]["startedAt"]) < RECOVERED_SECONDS.max(2 * lasted)
            }
        };
        is_looping.then_some(ended)
    }

    async fn image(&mut self, case: &Case<'_>, spec: &Value, waiting: &Value) -> Result<Problem> {
        let (workload, image) = (case.workload, quote(&spec["image"]));
        for secret in items(&case.pod["spec"]["imagePullSecrets"]) {
            if self
                .view
                .lacks("secrets", &workload.namespace, text(&secret["name"]))
                .await?
            {
                let what = format!("does not exist, so {workload} cannot pull the image {image}");
                return Ok(
                    Subject::new("Secret", &workload.namespace, text(&secret["name"])).warning(
                        "PullSecretMissing",
                        what,
                        "Create it with `kubectl create secret docker-registry`",
                    ),
                );
            }
        }
        let event = self.warning(workload, &case.pod, &["Failed to pull"]).await?;
        let what = format!(
            "cannot pull the image {image} ({}): {}",
            text(&waiting["reason"]),
            quote(&event.as_ref().unwrap_or(waiting)["message"])
        );
        let next = format!(
            "Check the image's name and tag, and the registry's login: {}",
            workload.kubectl("edit")
        );
        Ok(workload.warning("ImagePullFailing", what, next).caused_by(image))
    }

    async fn crash(&mut self, case: &Case<'_>, spec: &Value, status: &Value, ended: &Value) -> Result<Problem> {
        let (workload, name, how) = (case.workload, text(&spec["name"]), ending(status, ended));
        let has_probe = spec.get("livenessProbe").or(spec.get("startupProbe")).is_some();
        let problem = if ended["reason"] == "OOMKilled" {
            let limit = spec["resources"]["limits"]["memory"].as_str().unwrap_or("not set");
            workload.warning(
                "OOMKilled",
                format!("runs out of memory: {how}, and its limit is {limit}"),
                format!("Raise limits.memory, or find the leak: {}", workload.kubectl("edit")),
            )
        } else if ended["reason"] == "StartError" {
            cannot_start(workload, spec, &ended["message"])
        } else if has_probe
            && matches!(count(&ended["exitCode"]), 0 | 2 | 137 | 143)
            && let Some(event) = self
                .warning(workload, &case.pod, &["Liveness probe", "Startup probe"])
                .await?
        {
            let next = format!(
                "Correct the probe, or give the container more time: {}",
                workload.kubectl("edit")
            );
            workload.warning(
                "LivenessProbeFailing",
                format!("keeps restarting container {name}: {}", quote(&event["message"])),
                next,
            )
        } else {
            let init = if is_init(case, spec) { "init " } else { "" };
            let next = format!(
                "Read its log, {}, and see what has changed, {}",
                case.subject().keelson(&format!("logs -c {name}")),
                workload.keelson("history")
            );
            workload.warning("CrashLoopBackOff", format!("keeps crashing: {init}{how}"), next)
        };
        Ok(if workload.kind == "Pod" {
            problem.caused_by(format!("{}{}{}", spec["image"], spec["command"], spec["args"]))
        } else {
            problem
        })
    }

    async fn unready(&mut self, case: &Case<'_>, spec: &Value, status: &Value) -> Result<Option<Problem>> {
        let (workload, name, running) = (
            case.workload,
            text(&spec["name"]),
            self.age(&status["state"]["running"]["startedAt"]),
        );
        let log = || case.subject().keelson(&format!("logs -c {name}"));
        if running > INIT_SECONDS && spec["restartPolicy"] != "Always" && is_init(case, spec) {
            return Ok(Some(workload.warning(
                "InitContainerWaiting",
                format!("has waited over two minutes for init container {name}"),
                format!("Read its log: {}", log()),
            )));
        }
        let probe = &spec["readinessProbe"];
        let allowed =
            count(&probe["initialDelaySeconds"]) + count(&probe["failureThreshold"]) * count(&probe["periodSeconds"]);
        if probe.is_null()
            || status["started"] == false
            || running <= allowed.clamp(UNREADY_SECONDS_MIN, RESTART_SECONDS)
        {
            return Ok(None);
        }
        let event = self.warning(workload, &case.pod, &["Readiness probe"]).await?;
        let why = event.map_or("its readiness probe fails".into(), |event| quote(&event["message"]));
        let next = format!("Check the probe's path and port, and read the log: {}", log());
        Ok(Some(workload.warning(
            "ReadinessProbeFailing",
            format!("runs container {name}, but it is not ready: {why}"),
            next,
        )))
    }
}

fn is_init(case: &Case<'_>, spec: &Value) -> bool {
    items(&case.pod["spec"]["initContainers"])
        .iter()
        .any(|init| init["name"] == spec["name"])
}

fn cannot_start(workload: &Subject, spec: &Value, message: &Value) -> Problem {
    let what = format!("cannot start container {}: {}", text(&spec["name"]), quote(message));
    let next = if text(message).contains("not supported by the container runtime") {
        "Upgrade the node's container runtime, or move the pod to a node with a newer one: `kubectl get nodes -o wide`"
            .into()
    } else {
        format!("Correct its command or configuration: {}", workload.kubectl("edit"))
    };
    workload.warning("ContainerCannotStart", what, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_runtime_is_not_blamed_on_the_pod() {
        let message = "image volumes are not supported by the container runtime (containerd 1.6.20)".into();
        let problem = cannot_start(&Subject::new("Pod", "default", "web"), &Value::Null, &message);
        assert!(problem.next_step.starts_with("Upgrade the node's container runtime"));
    }
}
