//! The workloads: each prepares its objects, and measures from one request until the controllers have done.

use crate::hollow;
use crate::manager::{Manager, Sample};
use keelson_bench_apiserver::client::{Client, MERGE_PATCH, Method, Request, Target};
use keelson_bench_apiserver::load::{Plan, Until, run};
use keelson_bench_apiserver::objects::{self, WORK, ensure, post};
use keelson_bench_apiserver::work::Creates;
use serde_json::{Value, json};
use std::io;
use std::time::{Duration, Instant};

const WAIT_MAX: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(20);

/// Reads `path` until `is_done` accepts the answer; what is not found is null.
fn wait(client: &mut Client, path: String, is_done: impl Fn(&Value) -> bool) -> io::Result<()> {
    let (request, begin) = (Request::get(path), Instant::now());
    loop {
        let answer = match client.call(&request) {
            Err(e) if e.to_string().contains("NotFound") => Value::Null,
            answer => serde_json::from_slice(&answer?)?,
        };
        if is_done(&answer) {
            return Ok(());
        }
        if begin.elapsed() > WAIT_MAX {
            return Err(io::Error::other(format!("{} stays at {answer}", request.path)));
        }
        std::thread::sleep(POLL);
    }
}

fn delete(client: &mut Client, path: String) -> io::Result<()> {
    client.call(&Request::new(Method::Delete, path)).map(drop)
}

fn core(plural: &str) -> String {
    format!("/api/v1/namespaces/{WORK}/{plural}")
}

/// Creates the namespace; its ServiceAccount shows that the controllers run.
fn prepare(server: &Target) -> io::Result<Client> {
    let mut client = Client::open(server)?;
    ensure(&mut client, "/api/v1/namespaces", &json!({"metadata": {"name": WORK}}))?;
    wait(&mut client, core("serviceaccounts/default"), Value::is_object)?;
    Ok(client)
}

fn fill(server: &Target, count: u64, owners: &Value) -> io::Result<()> {
    let plan = Plan {
        connections: 2,
        slots: 16,
        until: Until::Calls(count),
    };
    let object =
        |name: &str| json!({"metadata": {"name": name, "ownerReferences": owners}, "data": {"key": "x".repeat(256)}});
    run(server, plan, |_| Creates::of(core("configmaps"), "filled", object))?
        .succeeded()
        .map(drop)
}

pub fn rollout(server: &Target, manager: &Manager, pods: u64) -> io::Result<Sample> {
    let mut client = prepare(server)?;
    ensure(&mut client, "/api/v1/nodes", &json!({"metadata": {"name": "hollow"}}))?;
    let target = server.clone();
    let kubelet = std::thread::spawn(move || hollow::run(&target, &core("pods")));
    let mut spec = objects::pod(WORK, "")["spec"].take();
    spec["nodeName"] = "hollow".into();
    spec["terminationGracePeriodSeconds"] = 0.into();
    let deployments = format!("/apis/apps/v1/namespaces/{WORK}/deployments");
    let deployment = json!({"metadata": {"name": "web"}, "spec": {
        "replicas": pods, "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": spec},
    }});
    let path = format!("{deployments}/web");
    let is_over = |d: &Value| {
        let counts = ["replicas", "updatedReplicas", "availableReplicas"];
        let is_current = d["status"]["observedGeneration"] == d["metadata"]["generation"];
        kubelet.is_finished() || is_current && counts.iter().all(|count| d["status"][count] == pods)
    };
    ensure(&mut client, &deployments, &deployment)?;
    wait(&mut client, path.clone(), is_over)?;
    spec["containers"][0]["image"] = "registry.example.com/team/web:1.5.0".into();
    let change = post(&path, &json!({"spec": {"template": {"spec": spec}}}));
    let sample = manager.measure(|| {
        client.call(&Request {
            method: Method::Patch,
            content_type: MERGE_PATCH,
            ..change
        })?;
        wait(&mut client, path, is_over)
    });
    if kubelet.is_finished() {
        return Err(io::Error::other(format!(
            "the hollow kubelet ended: {:?}",
            kubelet.join()
        )));
    }
    sample
}

pub fn namespace(server: &Target, manager: &Manager, objects: u64) -> io::Result<Sample> {
    let mut client = prepare(server)?;
    fill(server, objects, &json!([]))?;
    let path = format!("/api/v1/namespaces/{WORK}");
    manager.measure(|| {
        delete(&mut client, path.clone())?;
        wait(&mut client, path, Value::is_null)
    })
}

pub fn dependents(server: &Target, manager: &Manager, objects: u64) -> io::Result<Sample> {
    let mut client = prepare(server)?;
    let owner = client.call(&post(&core("serviceaccounts"), &json!({"metadata": {"name": "owner"}})))?;
    let uid = serde_json::from_slice::<Value>(&owner)?["metadata"]["uid"].take();
    fill(
        server,
        objects,
        &json!([{"apiVersion": "v1", "kind": "ServiceAccount", "name": "owner", "uid": uid}]),
    )?;
    manager.measure(|| {
        delete(&mut client, core("serviceaccounts/owner"))?;
        let left = core("configmaps?limit=1&fieldSelector=metadata.name!%3Dkube-root-ca.crt");
        wait(&mut client, left, |list| list["items"] == json!([]))
    })
}
