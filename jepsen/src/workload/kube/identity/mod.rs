//! `kube-identity`: StatefulSets that are scaled and rolled, and lose Pods, under two controller managers.
//!
//! Clients record `scale` and `roll` (the key is the set, the value the patch) and `evict` (the key is the Pod). The
//! simulated kubelets record, in one sequence:
//! - `start` `{"pod", "uid", "hostname", "claim"}`: the containers of a Pod begin to run.
//! - `stop` `{"pod", "uid"}`: they have ended. Only then does the kubelet remove the Pod from the API.
//!
//! After healing, `settle` null → `{"wanted", "running"}` has the Pods that the sets ask for and those that run, each
//! as a map from name to image.

mod kubelets;

use super::client::{Call, Client, Values};
use super::setup::{self, Patience, access};
use crate::history::Kind;
use crate::workload::{Env, Profile, Worker, Workload};
use futures::future::BoxFuture;
use http::Method;
use kubelets::Kubelets;
use rand::Rng;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The name of the workload, and of its namespace.
pub const NAME: &str = "kube-identity";
const SETS_PATH: &str = "/apis/apps/v1/namespaces/kube-identity/statefulsets";
const PODS_PATH: &str = "/api/v1/namespaces/kube-identity/pods";
const MERGE_PATCH: &str = "application/merge-patch+json";
/// The sets, with their `podManagementPolicy`.
const SETS: [(&str, &str); 2] = [("ordered", "OrderedReady"), ("parallel", "Parallel")];
const REPLICAS_MAX: u32 = 4;
/// There are few templates, so that many updates are rollbacks.
const VERSIONS: u32 = 3;
/// How often the kubelets read the Pods.
const SYNC_PERIOD: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct KubeIdentity {
    values: Values,
    kubelets: Arc<Mutex<Kubelets>>,
}

impl Workload for KubeIdentity {
    fn profile(&self) -> Profile {
        Profile {
            name: NAME,
            about: "StatefulSets that are scaled and rolled by two controller managers",
            clients: 2,
            rate: 4.0,
        }
    }

    fn setup<'a>(&'a self, env: &'a Env) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let access = access(env)?;
            setup::namespace(&access, NAME).await?;
            for (name, policy) in SETS {
                setup::create(&access, SETS_PATH, &stateful_set(name, policy)).await?;
            }
            let mut client = Client::new(env, &access, NAME, usize::MAX, &self.values);
            let state = self.settle(&mut client).await?;
            if state["wanted"] != state["running"] {
                return Err(format!("the controller managers did not start the Pods: {state}"));
            }
            Ok(())
        })
    }

    fn workers(&self, env: &Env) -> Vec<Worker> {
        let Ok(access) = access(env) else {
            return Vec::new();
        };
        let client = |number| Client::new(env, &access, NAME, number, &self.values);
        let mut workers: Vec<Worker> = (0..env.settings.clients)
            .map(|n| -> Worker { Box::pin(work(client(n))) })
            .collect();
        let (mut client, kubelets) = (client(env.settings.clients), self.kubelets.clone());
        workers.push(Box::pin(async move {
            while !client.env.stopped() {
                kubelets.lock().await.sync(&mut client).await;
                client.env.rest(SYNC_PERIOD).await;
            }
        }));
        workers
    }

    fn finals<'a>(&'a self, env: &'a Env) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let access = access(env)?;
            // A template that no Pod has had: only a controller that has come back can reach it.
            for (name, _) in SETS {
                setup::patch(&access, &format!("{SETS_PATH}/{name}"), &roll(VERSIONS)).await?;
            }
            let mut client = Client::new(env, &access, NAME, usize::MAX, &self.values);
            let state = self.settle(&mut client).await?;
            client.line(Kind::Invoke, 1, "settle", Value::Null, None);
            client.line(Kind::Ok, 1, "settle", state, None);
            Ok(())
        })
    }
}

impl KubeIdentity {
    /// Runs the kubelets until just the wanted Pods run or the time is over, and returns the last state.
    async fn settle(&self, client: &mut Client) -> Result<Value, String> {
        let (access, patience) = (access(&client.env)?, Patience::new("run the Pods of the sets"));
        let mut kubelets = self.kubelets.lock().await;
        loop {
            kubelets.sync(client).await;
            let (wanted, running) = (wanted(&setup::get(&access, SETS_PATH).await?), kubelets.images());
            if wanted == running || patience.again().await.is_err() {
                return Ok(json!({"wanted": wanted, "running": running}));
            }
        }
    }
}

/// The images of the Pods that a list of sets asks for, by name.
fn wanted(sets: &Value) -> Map<String, Value> {
    let mut images = Map::new();
    for set in sets["items"].as_array().into_iter().flatten() {
        let (name, spec) = (set["metadata"]["name"].as_str().unwrap_or_default(), &set["spec"]);
        for ordinal in 0..spec["replicas"].as_u64().unwrap_or(0) {
            images.insert(
                format!("{name}-{ordinal}"),
                spec["template"]["spec"]["containers"][0]["image"].clone(),
            );
        }
    }
    images
}

/// The Pods name a node of their own, so they take no room from those of `kube-bind`.
fn pod_spec(version: u32) -> Value {
    json!({
        "nodeName": format!("identity-{version}"), "automountServiceAccountToken": false,
        "containers": [{"name": "c", "image": format!("none.invalid/none:{version}")}],
    })
}

fn roll(version: u32) -> Value {
    json!({"spec": {"template": {"spec": pod_spec(version)}}})
}

fn stateful_set(name: &str, policy: &str) -> Value {
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name},
        "spec": {
            "replicas": 2, "podManagementPolicy": policy, "selector": {"matchLabels": {"set": name}},
            "template": {"metadata": {"labels": {"set": name}}, "spec": pod_spec(0)},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
        },
    })
}

async fn work(mut client: Client) {
    while client.next().await {
        let (set, _) = SETS[client.rng.random_range(0..SETS.len())];
        let ordinal = client.rng.random_range(0..REPLICAS_MAX);
        let pod = format!("{set}-{ordinal}");
        let (set_path, pod_path) = (format!("{SETS_PATH}/{set}"), format!("{PODS_PATH}/{pod}"));
        let call = match client.rng.random_range(0..3) {
            0 => patch("scale", set, set_path, json!({"spec": {"replicas": ordinal + 1}})),
            1 => patch("roll", set, set_path, roll(client.rng.random_range(0..VERSIONS))),
            _ => Call::new("evict", Some(&pod), Value::Null, Method::DELETE, pod_path),
        };
        send(&mut client, call).await;
    }
}

fn patch<'a>(f: &'a str, key: &'a str, path: String, patch: Value) -> Call<'a> {
    Call::new(f, Some(key), patch.clone(), Method::PATCH, path).sending(MERGE_PATCH, patch)
}

/// Asks any API server. A failure stands in the history.
async fn send(client: &mut Client, call: Call<'_>) -> Option<Value> {
    let server = client.any();
    client.act(server, call, |_| Some((Value::Null, None))).await.ok()
}
