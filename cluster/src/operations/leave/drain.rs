//! Moves the pods off a node, like `kubectl drain --ignore-daemonsets --delete-emptydir-data --force`.

use crate::host::api::NODES;
use keelson_client::{Client, ListParams, await_condition, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::items;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The pause before a refused eviction is tried again. A node may not watch the disruption budgets that refuse it.
const EVICTION_RETRY: Duration = Duration::from_millis(250);

/// What became of the attempt to evict a pod.
enum Eviction {
    /// The pod is terminating.
    Accepted,
    Refused(keelson_client::Error),
}

/// Returns whether a drain evicts the pod. Pods of DaemonSets and static pods would come back at once.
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
    untyped::patch(
        client,
        &format!("{NODES}/{node}"),
        &json!({"spec": {"unschedulable": true}}),
    )
    .await?;
    let began = Instant::now();
    let on_node = format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{node}");
    let list = untyped::get(client, &on_node).await?;
    // Only these pods are evicted: the replacement of a pod that tolerates the cordon may be scheduled here again.
    let uids: Vec<&Value> = items(&list["items"])
        .iter()
        .filter(|pod| must_go(pod))
        .map(|pod| &pod["metadata"]["uid"])
        .collect();
    let is_drained = |pod: &&Value| uids.contains(&&pod["metadata"]["uid"]);
    loop {
        let pods = untyped::get(client, &on_node).await?;
        let mut waiting = Vec::new();
        let mut must_retry = false;
        for pod in items(&pods["items"]).iter().filter(is_drained) {
            let name = display_name(pod);
            match evict(client, pod).await? {
                Eviction::Accepted => waiting.push(format!("{name} is still terminating")),
                Eviction::Refused(error) => {
                    waiting.push(format!("{name}: {error}"));
                    must_retry = true;
                }
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }
        let Some(time_left) = timeout.checked_sub(began.elapsed()) else {
            return Err(Failure::new(format!(
                "{}; the node stays cordoned until `kubectl uncordon {node}`",
                waiting.join("; ")
            )));
        };
        if must_retry {
            tokio::time::sleep(EVICTION_RETRY).await;
            continue;
        }
        let of_node = ListParams::fields(format!("spec.nodeName={node}"));
        let all_gone = await_condition(client, "/api/v1/pods", of_node, |pods| {
            (!pods.iter().any(is_drained)).then_some(())
        });
        // After a timeout, the next round names the pods that are left.
        if tokio::time::timeout(time_left, all_gone).await.is_ok() {
            return Ok(());
        }
    }
}

fn display_name(pod: &Value) -> String {
    format!("pod {}/{}", meta::namespace(pod), meta::name(pod))
}

/// Requests the eviction of a pod, unless it is terminating already.
async fn evict(client: &Client, pod: &Value) -> Result<Eviction> {
    let metadata = &pod["metadata"];
    let name = display_name(pod);
    if metadata["deletionTimestamp"].is_null() {
        let eviction = json!({
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": metadata["name"]},
            "deleteOptions": {"preconditions": {"uid": metadata["uid"]}},
        });
        match untyped::send(
            client,
            http::Method::POST,
            &format!("{}/eviction", pod_path(pod)),
            Some(&eviction),
        )
        .await
        {
            Ok(_) => println!("evicting {name}"),
            Err(error) if matches!(error.code(), 404 | 409 | 429) => return Ok(Eviction::Refused(error)),
            Err(error) => return Err(error).context(|| format!("evict {name}")),
        }
    }
    Ok(Eviction::Accepted)
}
