//! Our kube-controller-manager and the stock one (`$KUBE_CONTROLLER_MANAGER`) take turns in the middle of rollouts.
use crate::world::{World, until};
use k8s_openapi::api::apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use keelson_client::api::Object;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use tokio::process::{Child, Command};
use tokio_util::sync::CancellationToken;

const REPLICAS: usize = 3;
const KINDS: usize = 3;

/// Creates the pods' ServiceAccount, and lets the managers act as it with all rights.
async fn write_kubeconfig(w: &World, path: &Path) {
    let accounts = w.objects::<ServiceAccount>();
    accounts.create(json!({"metadata": {"name": "default"}})).await;
    let binding = json!({"metadata": {"name": "managers"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "default"}]});
    w.objects_in::<ClusterRoleBinding>("").create(binding).await;
    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}});
    let issued: Value = accounts
        .0
        .create_subresource("default", "token", &request)
        .await
        .unwrap();
    let server = format!("https://{}", w.server.local_addr());
    let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "t",
        "clusters": [{"name": "t", "cluster": {"server": server, "insecure-skip-tls-verify": true}}],
        "users": [{"name": "t", "user": {"token": issued["status"]["token"]}}],
        "contexts": [{"name": "t", "context": {"cluster": "t", "user": "t"}}]});
    std::fs::write(path, config.to_string()).unwrap();
}

/// Turns alternate between ours and the stock one.
fn manager(turn: usize, kubeconfig: &Path) -> Child {
    let mut command = if turn.is_multiple_of(2) {
        let mut ours = Command::new(env!("CARGO_BIN_EXE_keelson"));
        ours.arg("kube-controller-manager");
        ours
    } else {
        Command::new(std::env::var_os("KUBE_CONTROLLER_MANAGER").unwrap_or("kube-controller-manager".into()))
    };
    command
        .arg(format!("--kubeconfig={}", kubeconfig.display()))
        .args(["--secure-port=0", "--leader-elect=false"])
        .arg("--controllers=deployment,replicaset,statefulset,daemonset")
        .stderr(std::fs::File::create(kubeconfig.with_file_name("manager.log")).unwrap())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// Go escapes `&`, `<` and `>` in revisions. Pods after version 1 stay unready until the test releases them.
fn template(version: usize) -> Value {
    json!({"metadata": {"labels": {"version": version.to_string()},
            "annotations": (version > 1).then(|| json!({"test.keelson.io/behavior": "never-ready"}))},
        "spec": {"tolerations": [{"operator": "Exists"}], "containers": [{"name": "c", "image": "app",
            "command": ["sh", "-c", "a <in && b >out"], "ports": [{"containerPort": 80}]}]}})
}

async fn create<K: Object>(w: &World, mut spec: Value) {
    spec["selector"] = json!({"matchLabels": {"kind": K::KIND}});
    spec["template"] = template(1);
    spec["template"]["metadata"]["labels"]["kind"] = K::KIND.into();
    let object = json!({"metadata": {"name": K::KIND.to_lowercase()}, "spec": spec});
    w.objects::<K>().create(object).await;
}

/// Changes the spec, and waits until the manager has acted on it.
async fn change<K: Object>(w: &World, spec: &Value) {
    let (api, name) = (w.objects::<K>(), K::KIND.to_lowercase());
    api.merge(&name, json!({"spec": spec})).await;
    until(&format!("the {name} is reconciled with {spec}"), || async {
        let object = json!(api.get(&name).await);
        (object["status"]["observedGeneration"] == object["metadata"]["generation"]).then_some(())
    })
    .await;
}

async fn change_all(w: &World, spec: Value) {
    change::<Deployment>(w, &spec).await;
    change::<StatefulSet>(w, &spec).await;
    change::<DaemonSet>(w, &spec).await;
}

async fn list<K: Object>(w: &World) -> Vec<Value> {
    let items = w.objects::<K>().list().await;
    items.iter().map(|object| json!(object)).collect()
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|c| c["type"] == "Ready" && c["status"] == "True")
}

/// Waits until each workload has all its pods, `updated` of them at `version`. Returns the pods.
async fn progress(w: &World, version: usize, updated: usize) -> Vec<Value> {
    let version = version.to_string();
    until(
        &format!("{updated} pods of each workload at version {version}"),
        || async {
            let pods = list::<Pod>(w).await;
            let new = pods
                .iter()
                .filter(|pod| pod["metadata"]["labels"]["version"] == version)
                .count();
            let run = pods.iter().all(|pod| pod["status"]["phase"] == "Running");
            (run && pods.len() == KINDS * REPLICAS && new == KINDS * updated).then_some(pods)
        },
    )
    .await
}

/// The identity and number of every pod, ReplicaSet and ControllerRevision that is not being deleted.
async fn inventory(w: &World) -> BTreeSet<String> {
    let all = [
        list::<Pod>(w).await,
        list::<ReplicaSet>(w).await,
        list::<ControllerRevision>(w).await,
    ];
    let living = all
        .iter()
        .flatten()
        .filter(|o| o["metadata"]["deletionTimestamp"].is_null());
    living
        .map(|o| format!("{} {} {}", o["metadata"]["name"], o["metadata"]["uid"], o["revision"]))
        .collect()
}

/// Shows the log of the last manager if the test fails.
struct ShowLog<'a>(&'a Path);

impl Drop for ShowLog<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            tracing::error!(
                "{}",
                std::fs::read_to_string(self.0.with_file_name("manager.log")).unwrap_or_default()
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-controller-manager")]
async fn a_handover_restarts_no_pod_and_adds_no_revision() {
    let w = World::without_components().await;
    let stop = CancellationToken::new();
    tokio::spawn(keelson_scheduler::run(
        Default::default(),
        w.admin.clone(),
        stop.clone(),
    ));
    for node in ["n1", "n2", "n3"] {
        w.node(node).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let kubeconfig = dir.path().join("kubeconfig");
    write_kubeconfig(&w, &kubeconfig).await;
    let _log = ShowLog(&kubeconfig);
    let one_by_one = json!({"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}});
    create::<Deployment>(&w, json!({"replicas": REPLICAS, "strategy": one_by_one})).await;
    create::<StatefulSet>(&w, json!({"replicas": REPLICAS})).await;
    create::<DaemonSet>(&w, json!({})).await;
    let mut turn = 0;
    let mut running = manager(turn, &kubeconfig);
    progress(&w, 1, REPLICAS).await;
    let mut ever = inventory(&w).await;

    // Ours begins the first rollout, and the stock one the second. Every step has a handover.
    for version in [2, 3] {
        change_all(&w, json!({"template": template(version)})).await;
        for updated in 1..=REPLICAS {
            let pods = progress(&w, version, updated).await;
            let before = inventory(&w).await;
            running.kill().await.unwrap();
            turn += 1;
            running = manager(turn, &kubeconfig);
            change_all(&w, json!({"revisionHistoryLimit": 10 + turn})).await;
            assert_eq!(inventory(&w).await, before, "turn {turn}");
            ever.extend(before);
            let ready = json!({"metadata": {"annotations": {"test.keelson.io/behavior": null}}});
            for pod in pods.iter().filter(|pod| !is_ready(pod)) {
                let name = pod["metadata"]["name"].as_str().unwrap();
                w.objects::<Pod>().merge(name, ready.clone()).await;
            }
        }
    }
    // Three versions, each with its pods and one ReplicaSet or ControllerRevision per workload.
    assert_eq!(ever.len(), 3 * KINDS * (REPLICAS + 1), "{ever:#?}");
    running.kill().await.unwrap();
    stop.cancel();
    w.stop().await;
}
