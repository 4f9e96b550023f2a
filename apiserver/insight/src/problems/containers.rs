//! Why a container does not start, keeps ending, or is not ready.

use super::evidence::describe_probe;
use super::images::is_of_container;
use super::pods::Case;
use super::problem::word;
use super::{Action, Evidence, LogSource, NextStep, PATIENCE_SECONDS, Problem, Subject, Survey, count, quote};
use crate::Result;
use jiff::Timestamp;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::collections::HashMap;

/// A container that has run so long is no longer in a loop. The kubelet forgets its back-off then too.
pub const RESTART_SECONDS: i64 = 600;
/// One that has run so long, and twice as long as the last time, has probably recovered.
const RECOVERED_SECONDS: i64 = 30;
const UNREADY_SECONDS_MIN: i64 = 10;
const INIT_SECONDS: i64 = 120;
/// The reasons for which a container waits in the normal course. Any other is a problem.
const NORMAL_WAITS: [&str; 4] = ["", "ContainerCreating", "PodInitializing", "RestartingAllContainers"];
const IMAGE_WAITS: [&str; 7] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "ImageInspectError",
    "RegistryUnavailable",
    "SignatureValidationFailed",
];

/// How a pod has failed.
#[derive(Clone)]
pub struct Failure {
    pub text: String,
    /// There is none if no container has run.
    pub log: Option<LogSource>,
}

pub fn statuses<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a Value> {
    items(&case.pod["status"]["initContainerStatuses"])
        .iter()
        .chain(items(&case.pod["status"]["containerStatuses"]))
}

fn ending(status: &Value, ended: &Value) -> String {
    let how = match (text(&ended["reason"]), count(&ended["exitCode"])) {
        ("OOMKilled", _) => "was killed for lack of memory (OOMKilled)".into(),
        (_, 126) => "exited with code 126 (a command is not executable)".into(),
        (_, 127) => "exited with code 127 (a command was not found)".into(),
        (_, 139) => "exited with code 139 (a segmentation fault)".into(),
        (_, code) => format!("exited with code {code}"),
    };
    let said = ended
        .get("message")
        .map_or(String::new(), |message| format!(": {}", quote(message)));
    format!("container {} {how}{said}", word(text(&status["name"])))
}

/// Returns the log of a container's run. `run` is its state while it is running or after its end.
fn log_of(case: &Case<'_>, container: &str, run: &Value) -> Option<LogSource> {
    Some(LogSource {
        object: case.subject(),
        container: word(container),
        since: text(&run["startedAt"]).parse().ok(),
    })
}

/// Returns the start of a container's last run, if that was short and not its first. The cause was there by then.
pub fn start_of_repeated_crash(status: &Value) -> Option<Timestamp> {
    let ended = status["state"]
        .get("terminated")
        .or(status["lastState"].get("terminated"))?;
    let started: Timestamp = text(&ended["startedAt"]).parse().ok()?;
    let finished: Timestamp = text(&ended["finishedAt"]).parse().ok()?;
    let was_short = finished.duration_since(started).as_secs() < RECOVERED_SECONDS;
    (was_short && status["ready"] != true && count(&status["restartCount"]) > 0).then_some(started)
}

/// Returns how a pod in the phase Failed has ended.
pub fn failure(case: &Case<'_>) -> Failure {
    let pod_status = &case.pod["status"];
    let has_failed = |status: &&Value| count(&status["state"]["terminated"]["exitCode"]) != 0;
    let failed = statuses(case).find(has_failed);
    let text = match failed {
        Some(status) if pod_status["message"].is_null() => ending(status, &status["state"]["terminated"]),
        _ => quote(&pod_status["message"]),
    };
    let log = failed.and_then(|status| {
        let ended = &status["state"]["terminated"];
        let has_run = !matches!(ended["reason"].as_str(), Some("StartError" | "ContainerStatusUnknown"));
        log_of(case, status["name"].as_str().filter(|_| has_run)?, ended)
    });
    Failure { text, log }
}

impl Survey<'_> {
    pub(super) async fn containers(&mut self, case: &Case<'_>) -> Result<Option<Problem>> {
        let specs = HashMap::<_, _>::from_iter(case.containers().map(|spec| (text(&spec["name"]), spec)));
        let all =
            Vec::from_iter(statuses(case).filter_map(|status| Some((status, *specs.get(text(&status["name"]))?))));
        for &(status, spec) in &all {
            let waiting = &status["state"]["waiting"];
            return Ok(Some(match text(&waiting["reason"]) {
                reason if IMAGE_WAITS.contains(&reason) => self.image(case, spec, waiting).await?,
                "PostStartHookError" => failing_hook(case.workload, spec, Some(&waiting["message"])),
                reason if reason == "CrashLoopBackOff" || NORMAL_WAITS.contains(&reason) => {
                    match self.repeated_end(status) {
                        Some(ended) => self.crash(case, spec, status, ended).await?,
                        None => continue,
                    }
                }
                _ => cannot_start(
                    case.workload,
                    spec,
                    waiting.get("message").unwrap_or(&waiting["reason"]),
                ),
            }));
        }
        for &(status, spec) in &all {
            if let Some(problem) = self.hanging_hook(case, spec, status).await? {
                return Ok(Some(problem));
            }
            if status["ready"] != true
                && let Some(problem) = self.unready(case, spec, status).await?
            {
                return Ok(Some(problem));
            }
        }
        Ok(self.lingering_sidecar(case))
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

    /// Returns the newest Event about a container whose reason or message begins with one of `starts`.
    async fn container_event(&mut self, case: &Case<'_>, name: &str, starts: &[&str]) -> Result<Option<Value>> {
        let fits = |event: &&Value| {
            let begins =
                |start| text(&event["reason"]).starts_with(start) || text(&event["message"]).starts_with(start);
            is_of_container(event, name) && starts.iter().any(begins)
        };
        Ok(self.events(case.workload, &case.pod).await?.iter().find(fits).cloned())
    }

    /// Returns the probe for which the kubelet keeps ending a container, and its last failure.
    async fn killing_probe<'a>(
        &mut self,
        case: &Case<'_>,
        spec: &'a Value,
        ended: &Value,
    ) -> Result<Option<(&'a Value, Value)>> {
        if spec.get("livenessProbe").or(spec.get("startupProbe")).is_none() {
            return Ok(None);
        }
        let name = text(&spec["name"]);
        let Some(failure) = self
            .container_event(case, name, &["Liveness probe", "Startup probe"])
            .await?
        else {
            return Ok(None);
        };
        // A probe also fails on a container that is crashing by itself.
        let kill = self
            .container_event(case, name, &[&format!("Container {name} failed")])
            .await?;
        let was_killed = matches!(count(&ended["exitCode"]), 0 | 2 | 137 | 143)
            || kill.is_some_and(|kill| text(&kill["lastTimestamp"]) >= text(&ended["startedAt"]));
        let field = if text(&failure["message"]).starts_with("Startup") {
            "startupProbe"
        } else {
            "livenessProbe"
        };
        Ok(was_killed.then(|| (&spec[field], failure)))
    }

    async fn crash(&mut self, case: &Case<'_>, spec: &Value, status: &Value, ended: &Value) -> Result<Problem> {
        let workload = case.workload;
        let name = text(&spec["name"]);
        let how = ending(status, ended);
        let mut problem = if ended["reason"] == "OOMKilled" {
            let limit = spec["resources"]["limits"]["memory"].as_str().unwrap_or("not set");
            workload.warning(
                "OOMKilled",
                format!("runs out of memory: {how}, and its limit is {limit}"),
                workload.correct_pods("Raise limits.memory, or find the leak"),
            )
        } else if ended["reason"] == "StartError" {
            cannot_start(workload, spec, &ended["message"])
        } else if spec["lifecycle"]["postStart"].is_object()
            && let Some(event) = self.container_event(case, name, &["FailedPostStartHook"]).await?
        {
            failing_hook(workload, spec, None).shown_by(Evidence::from_event(&event))
        } else if let Some((probe, event)) = self.killing_probe(case, spec, ended).await? {
            let request = describe_probe(probe);
            let predicate = format!(
                "keeps restarting container {name}: {} ({request})",
                quote(&event["message"])
            );
            let next_step = workload.correct_pods("Correct the probe, or give the container more time");
            workload
                .warning("LivenessProbeFailing", predicate, next_step)
                .shown_by(Evidence::from_probe(name, probe, &event))
        } else if count(&ended["exitCode"]) == 0 {
            let predicate = format!(
                "keeps restarting: {how}. Its command completes, but a container with restartPolicy Always has to keep running"
            );
            let next_step = workload.correct_pods("Run its server in the foreground, or use a Job for work that ends");
            workload.warning(
                "CrashLoopBackOff",
                predicate,
                next_step.and("Read its log", case.subject().logs(name)),
            )
        } else {
            let init = if is_init(case, spec) { "init " } else { "" };
            let next_step = NextStep::new("Read its log", case.subject().logs(name))
                .and("See what has changed", workload.history());
            workload.warning("CrashLoopBackOff", format!("keeps crashing: {init}{how}"), next_step)
        };
        if ended["reason"] != "StartError" {
            problem.log = log_of(case, name, ended);
        }
        Ok(if workload.kind == "Pod" {
            problem.caused_by(format!("{}{}{}", spec["image"], spec["command"], spec["args"]))
        } else {
            problem
        })
    }

    async fn unready(&mut self, case: &Case<'_>, spec: &Value, status: &Value) -> Result<Option<Problem>> {
        let workload = case.workload;
        let name = text(&spec["name"]);
        let run = &status["state"]["running"];
        let running = self.age(&run["startedAt"]);
        let probe = &spec["readinessProbe"];
        let allowed =
            count(&probe["initialDelaySeconds"]) + count(&probe["failureThreshold"]) * count(&probe["periodSeconds"]);
        let mut problem = if running > INIT_SECONDS && spec["restartPolicy"] != "Always" && is_init(case, spec) {
            let predicate = format!("has waited over two minutes for init container {name}");
            let next_step = NextStep::new("Read its log", case.subject().logs(name));
            workload.warning("InitContainerWaiting", predicate, next_step)
        } else if status["started"] == false && running > INIT_SECONDS {
            let Some(event) = self.container_event(case, name, &["Startup probe"]).await? else {
                return Ok(None);
            };
            let predicate = format!(
                "has waited over two minutes for container {name}: {}",
                quote(&event["message"])
            );
            let next_step = NextStep::new("Check the probe, and read the log", case.subject().logs(name));
            workload
                .warning("StartupProbeFailing", predicate, next_step)
                .shown_by(Evidence::from_probe(name, &spec["startupProbe"], &event))
        } else if probe.is_null()
            || status["started"] == false
            || running <= allowed.clamp(UNREADY_SECONDS_MIN, RESTART_SECONDS)
        {
            return Ok(None);
        } else {
            let event = self.container_event(case, name, &["Readiness probe"]).await?;
            let why = event
                .as_ref()
                .map_or("its readiness probe fails".into(), |event| quote(&event["message"]));
            let predicate = format!(
                "runs container {name}, but it is not ready: {why} ({})",
                describe_probe(probe)
            );
            let next_step = NextStep::new(
                "Check the probe's path and port, and read the log",
                case.subject().logs(name),
            );
            workload
                .warning("ReadinessProbeFailing", predicate, next_step)
                .shown_by(event.map(|event| Evidence::from_probe(name, probe, &event)))
        };
        problem.log = log_of(case, name, run);
        Ok(Some(problem))
    }

    /// Finds a container that was started long ago, and still does not count as running.
    async fn hanging_hook(&mut self, case: &Case<'_>, spec: &Value, status: &Value) -> Result<Option<Problem>> {
        let name = text(&spec["name"]);
        if spec["lifecycle"]["postStart"].is_null() || status["state"]["waiting"].is_null() {
            return Ok(None);
        }
        let started = self.container_event(case, name, &["Started"]).await?;
        let is_late = started.is_some_and(|event| self.age(&event["lastTimestamp"]) > PATIENCE_SECONDS);
        let predicate =
            format!("has waited over a minute for the postStart hook of container {name}, which has no time limit");
        let next_step = case.workload.correct_pods("Make the hook end");
        Ok(is_late.then(|| case.workload.warning("PostStartHookWaiting", predicate, next_step)))
    }

    /// Finds the pod of a Job whose first container has ended long ago, while another one keeps it running.
    fn lingering_sidecar(&self, case: &Case<'_>) -> Option<Problem> {
        let workload = case.workload;
        let all = items(&case.pod["status"]["containerStatuses"]);
        let main = case.pod["spec"]["containers"][0]["name"].as_str()?;
        let ended = &all.iter().find(|status| status["name"] == main)?["state"]["terminated"];
        let sidecar = text(&all.iter().find(|status| status["state"]["running"].is_object())?["name"]);
        if !matches!(workload.kind.as_str(), "Job" | "CronJob") || self.age(&ended["finishedAt"]) <= PATIENCE_SECONDS {
            return None;
        }
        let predicate = format!("does not complete: container {main} has ended, but container {sidecar} keeps running");
        let advice = "If that is a sidecar, make it an init container with restartPolicy Always";
        Some(workload.info("SidecarKeepsRunning", predicate, workload.correct_pods(advice)))
    }
}

fn is_init(case: &Case<'_>, spec: &Value) -> bool {
    items(&case.pod["spec"]["initContainers"])
        .iter()
        .any(|init| init["name"] == spec["name"])
}

/// The hook's error is in the status only until the back-off begins.
fn failing_hook(workload: &Subject, spec: &Value, error: Option<&Value>) -> Problem {
    let name = text(&spec["name"]);
    let error = error.map_or(String::new(), |error| format!(": {}", quote(error)));
    let predicate = format!("keeps restarting container {name}, because its postStart hook fails{error}");
    workload.warning(
        "PostStartHookFailing",
        predicate,
        workload.correct_pods("Correct the hook"),
    )
}

fn cannot_start(workload: &Subject, spec: &Value, message: &Value) -> Problem {
    let what = format!("cannot start container {}: {}", text(&spec["name"]), quote(message));
    let next = if text(message).contains("not supported by the container runtime") {
        let advice = "Upgrade the node's container runtime, or move the pod to a node with a newer one";
        NextStep::new(advice, Action::list("Node", "", "-o wide"))
    } else if what.contains("couldn't find key") {
        workload.correct_pods("Add that key to the Secret or ConfigMap, or correct the key's name")
    } else {
        workload.correct_pods("Correct its command or configuration")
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
        assert!(
            problem
                .next_step
                .text
                .starts_with("Upgrade the node's container runtime")
        );
    }
}
