//! Moves the pods off a node, like `kubectl drain --ignore-daemonsets --delete-emptydir-data --force`.

use crate::host::api::{self, NODES};
use keelson_client::Client;
use keelson_machinery::meta;
use keelson_machinery::tree::items;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(250);

/// Pods of DaemonSets and static pods would come back at once.
fn must_go(pod: &Value) -> bool {
    let metadata = &pod["metadata"];
    metadata["annotations"]["kubernetes.io/config.mirror"].is_null()
        && !items(&metadata["ownerReferences"])
            .iter()
            .any(|owner| owner["kind"] == "DaemonSet")
}

fn pod_path(pod: &Value) -> String {
    format!("/api/v1/namespaces/{}/pods/{}", meta::namespace(pod), meta::name(pod))
}

/// Cordons the node, and evicts its pods as their disruption budgets allow. Returns when they have ended.
pub async fn drain(client: &Client, node: &str, timeout: Duration) -> Result<()> {
    api::patch(
        client,
        &format!("{NODES}/{node}"),
        &json!({"spec": {"unschedulable": true}}),
    )
    .await?;
    let began = Instant::now();
    let on_node = format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{node}");
    let list = api::get(client, &on_node).await?;
    // Only these: the replacement of a pod that tolerates the cordon may come here again.
    let uids: Vec<&Value> = items(&list["items"])
        .iter()
        .filter(|pod| must_go(pod))
        .map(|pod| &pod["metadata"]["uid"])
        .collect();
    loop {
        let pods = api::get(client, &on_node).await?;
        let mut waiting = Vec::new();
        for pod in items(&pods["items"])
            .iter()
            .filter(|pod| uids.contains(&&pod["metadata"]["uid"]))
        {
            waiting.push(evict(client, pod).await?);
        }
        if waiting.is_empty() {
            return Ok(());
        }
        if began.elapsed() > timeout {
            return Err(Failure::new(format!(
                "{}; the node stays cordoned until `kubectl uncordon {node}`",
                waiting.join("; ")
            )));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns why the pod is still there.
async fn evict(client: &Client, pod: &Value) -> Result<String> {
    let metadata = &pod["metadata"];
    let name = format!("pod {}/{}", meta::namespace(pod), meta::name(pod));
    if metadata["deletionTimestamp"].is_null() {
        let eviction = json!({
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": metadata["name"]},
            "deleteOptions": {"preconditions": {"uid": metadata["uid"]}},
        });
        match api::send(
            client,
            http::Method::POST,
            &format!("{}/eviction", pod_path(pod)),
            Some(&eviction),
        )
        .await
        {
            Ok(_) => println!("evicting {name}"),
            Err(error) if matches!(error.code(), 404 | 409 | 429) => return Ok(format!("{name}: {error}")),
            Err(error) => return Err(error).context(|| format!("evict {name}")),
        }
    }
    Ok(format!("{name} is still terminating"))
}
