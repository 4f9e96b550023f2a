//! Simulated kubelets. Each Pod runs as if on a node of its own: nothing here keeps two of one name apart.

use super::{Call, Client, PODS_PATH, patch, send};
use crate::history::Kind;
use http::Method;
use rand::Rng;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long containers take to end. A successor that comes too early starts within this time.
const SHUTDOWN_MS: std::ops::Range<u64> = 100..600;

/// The containers of one Pod.
struct Running {
    pod: String,
    image: Value,
    /// When they end, once the Pod is deleted.
    ends: Option<Instant>,
}

/// What runs, by the uid of its Pod.
#[derive(Default)]
pub(super) struct Kubelets(BTreeMap<String, Running>);

impl Kubelets {
    /// The images of the Pods that run, by name.
    pub(super) fn images(&self) -> Map<String, Value> {
        self.0.values().map(|r| (r.pod.clone(), r.image.clone())).collect()
    }

    /// Reads the Pods, starts and stops them, and reports that. The next call repeats what fails.
    pub(super) async fn sync(&mut self, client: &mut Client) {
        let call = Call::new("pods", None, Value::Null, Method::GET, PODS_PATH.to_owned());
        let list = send(client, call).await;
        let Some(pods) = list.as_ref().and_then(|list| list["items"].as_array()) else {
            return;
        };
        self.stop_deleted(client, pods);
        for pod in pods {
            let (name, uid) = (meta(pod, "name"), meta(pod, "uid"));
            if !is_deleted(pod) {
                self.start(client, pod).await;
            } else if !self.0.contains_key(uid) {
                let server = client.any();
                // A failure stands in the history.
                let _ = client
                    .delete(server, format!("{PODS_PATH}/{name}"), name, "", uid)
                    .await;
            }
        }
    }

    fn stop_deleted(&mut self, client: &mut Client, pods: &[Value]) {
        let now = Instant::now();
        self.0.retain(|uid, running| {
            if pods.iter().any(|pod| meta(pod, "uid") == uid && !is_deleted(pod)) {
                return true;
            }
            let shutdown = Duration::from_millis(client.rng.random_range(SHUTDOWN_MS));
            let ended = *running.ends.get_or_insert(now + shutdown) <= now;
            if ended {
                record(client, "stop", json!({"pod": running.pod, "uid": uid}));
            }
            !ended
        });
    }

    async fn start(&mut self, client: &mut Client, pod: &Value) {
        let (name, uid, spec) = (meta(pod, "name"), meta(pod, "uid"), &pod["spec"]);
        self.0.entry(uid.to_owned()).or_insert_with(|| {
            let claim = &spec["volumes"][0]["persistentVolumeClaim"]["claimName"];
            record(
                client,
                "start",
                json!({"pod": name, "uid": uid, "hostname": spec["hostname"], "claim": claim}),
            );
            Running {
                pod: name.to_owned(),
                image: spec["containers"][0]["image"].clone(),
                ends: None,
            }
        });
        if pod["status"]["phase"] != "Running" {
            let ready = json!({
                "metadata": {"resourceVersion": meta(pod, "resourceVersion")},
                "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
            });
            send(
                client,
                patch("ready", name, format!("{PODS_PATH}/{name}/status"), ready),
            )
            .await;
        }
    }
}

fn meta<'a>(pod: &'a Value, field: &str) -> &'a str {
    pod["metadata"][field].as_str().unwrap_or_default()
}

fn is_deleted(pod: &Value) -> bool {
    !meta(pod, "deletionTimestamp").is_empty()
}

fn record(client: &mut Client, f: &str, value: Value) {
    client.line(Kind::Invoke, 1, f, value, None);
    client.line(Kind::Ok, 1, f, Value::Null, None);
}
