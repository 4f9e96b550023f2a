//! The statuses of a simulated pod's containers.

use super::Obstacle;
use super::stage::{COMPLETED, Exit, Stage};
use crate::identifier;
use keelson_machinery::meta;
use keelson_machinery::tree::{by_key, items, text};
use serde_json::{Value, json};

/// Returns the statuses of one list of containers: `container`, `initContainer` or `ephemeralContainer`.
/// `stage` is that of the main containers.
pub fn statuses(pod: &Value, list: &str, stage: &Stage, now: &str) -> Vec<Value> {
    let previous_statuses = by_key(&pod["status"][format!("{list}Statuses")], "name");
    let status_of = |spec: &Value| {
        let is_sidecar = spec["restartPolicy"] == "Always";
        let runs_once = list == "initContainer" && !is_sidecar;
        let own_stage = match stage {
            _ if list == "container" => stage,
            Stage::Waiting(_) => stage,
            Stage::Ended(_) => &Stage::Ended(COMPLETED),
            _ if runs_once => &Stage::Ended(COMPLETED),
            _ => &Stage::Running { is_ready: is_sidecar },
        };
        let previous = previous_statuses
            .get(text(&spec["name"]))
            .copied()
            .unwrap_or(&Value::Null);
        let mut status = Container {
            pod,
            spec,
            previous,
            now,
        }
        .status(own_stage);
        if runs_once && matches!(own_stage, Stage::Ended(_)) {
            status["ready"] = true.into();
        }
        status
    };
    items(&pod["spec"][format!("{list}s")]).iter().map(status_of).collect()
}

struct Container<'a> {
    pod: &'a Value,
    spec: &'a Value,
    /// Its present status, or null.
    previous: &'a Value,
    now: &'a str,
}

impl Container<'_> {
    fn status(&self, stage: &Stage) -> Value {
        let Container { spec, previous, .. } = self;
        let image = text(&spec["image"]);
        let was_running = previous["state"]["running"].is_object();
        let mut restart_count = previous["restartCount"].as_i64().unwrap_or(0);
        let mut last_state = previous["lastState"].clone();
        let state = match stage {
            Stage::Waiting(Obstacle::Volume(_)) => json!({"waiting": {"reason": "ContainerCreating"}}),
            Stage::Waiting(Obstacle::Configuration(message)) => waiting("CreateContainerConfigError", message),
            Stage::Waiting(Obstacle::Image) => waiting(
                "ImagePullBackOff",
                &format!("Back-off pulling image {image:?}: simulated pull error"),
            ),
            Stage::Running { .. } if was_running && previous["image"] == image => previous["state"].clone(),
            Stage::Running { .. } => {
                if was_running {
                    last_state = self.terminated(COMPLETED);
                }
                restart_count += i64::from(last_state["terminated"].is_object());
                json!({"running": {"startedAt": self.now}})
            }
            Stage::BackingOff(exit, pause) => {
                if was_running {
                    last_state = self.terminated(*exit);
                }
                let pause = keelson_stdx::duration::format(*pause);
                waiting(
                    "CrashLoopBackOff",
                    &format!(
                        "back-off {pause} restarting failed container={} (simulated)",
                        text(&spec["name"])
                    ),
                )
            }
            Stage::Ended(_) if previous["state"]["terminated"].is_object() => previous["state"].clone(),
            Stage::Ended(exit) => self.terminated(*exit),
        };
        let mut status = json!({
            "name": spec["name"], "image": image, "imageID": "",
            "state": state, "lastState": last_state, "restartCount": restart_count,
            "started": matches!(stage, Stage::Running { .. }),
            "ready": matches!(stage, Stage::Running { is_ready: true }),
            "volumeMounts": items(&spec["volumeMounts"]).iter().map(mount_status).collect::<Value>(),
        });
        if !matches!(stage, Stage::Waiting(_)) {
            status["containerID"] = self.id(restart_count).into();
            status["imageID"] = image_id(image).into();
            status["resources"] = spec["resources"].clone();
            status["allocatedResources"] = spec["resources"]["requests"].clone();
            status["user"] = self.user();
        }
        status
    }

    fn id(&self, restart_count: i64) -> String {
        let instance = format!("{} {} {restart_count}", meta::uid(self.pod), self.spec["name"]);
        format!("simulated://{}", identifier(&instance))
    }

    fn terminated(&self, exit: Exit) -> Value {
        json!({"terminated": {
            "exitCode": exit.code, "reason": exit.reason,
            "startedAt": self.previous["state"]["running"]["startedAt"].as_str().unwrap_or(self.now), "finishedAt": self.now,
            "containerID": self.id(self.previous["restartCount"].as_i64().unwrap_or(0)),
        }})
    }

    fn user(&self) -> Value {
        let contexts = [&self.spec["securityContext"], &self.pod["spec"]["securityContext"]];
        let id = |field: &str| contexts.iter().find_map(|context| context[field].as_i64()).unwrap_or(0);
        json!({"linux": {"uid": id("runAsUser"), "gid": id("runAsGroup"), "supplementalGroups": [id("runAsGroup")]}})
    }
}

fn waiting(reason: &str, message: &str) -> Value {
    json!({"waiting": {"reason": reason, "message": message}})
}

fn mount_status(mount: &Value) -> Value {
    let is_read_only = mount["readOnly"] == true;
    json!({"name": mount["name"], "mountPath": mount["mountPath"],
        "readOnly": is_read_only.then_some(true), "recursiveReadOnly": is_read_only.then_some("Disabled")})
}

fn image_id(image: &str) -> String {
    if image.contains('@') {
        return image.to_owned();
    }
    let without_tag = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    format!(
        "{}@sha256:{}",
        without_tag.map_or(image, |(repository, _)| repository),
        identifier(image)
    )
}
