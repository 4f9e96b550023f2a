//! This machine as a Node: registered, kept Ready, its Lease renewed (upstream: pkg/kubelet/kubelet_node_status.go).
//!
//! Idle cost: three CRI calls every ten seconds; a write every five minutes.
mod extended_resources;
mod follow;
mod lease;
pub mod machine;
mod settings;
mod status;

pub use settings::Registration;

use crate::agent::Agent;
use crate::cri::RuntimeHealth;
use crate::{Error, Result};
use k8s_openapi::api::core::v1::{Node, NodeStatus};
use keelson_client::{Api, Patch, PatchParams};
use keelson_upstream::{Gate, KubernetesVersion};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// While the node is not Ready: it should be so within moments of the runtime being so.
const RETRY_FIRST: Duration = Duration::from_millis(25);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// How long the fast retries last.
const RETRY_FAST_FOR: Duration = Duration::from_secs(20);

/// How long a start waits for the labels of an existing Node to be written.
const LABEL_WAIT: Duration = Duration::from_secs(2);
const LABEL_RETRY_MAX: Duration = Duration::from_secs(30);

/// Pauses that are short at first.
struct Pauses {
    since: Instant,
}
impl Pauses {
    fn new() -> Self {
        Pauses { since: Instant::now() }
    }
    fn next(&self) -> Duration {
        if self.since.elapsed() < RETRY_FAST_FOR {
            RETRY_FIRST
        } else {
            RETRY_MAX
        }
    }
}

/// Runs until the agent stops. `ready` becomes true when the Node was written as Ready, and false when no longer.
pub async fn run(agent: Arc<Agent>, ready: watch::Sender<Option<bool>>) {
    let stop = agent.stop.clone();
    let overwritten = AtomicBool::new(false);
    tokio::select! {
        () = stop.cancelled() => {}
        () = keep(agent.clone(), ready, &overwritten) => {}
        () = follow::run(&agent, &overwritten) => {}
    }
}

async fn keep(agent: Arc<Agent>, ready: watch::Sender<Option<bool>>, overwritten: &AtomicBool) {
    let settings = &agent.options.registration;
    let mut version = runtime_version(&agent).await;
    let mut node = register_until_done(&agent, &version).await;
    let lease = tokio::spawn(lease::keep(agent.clone()));
    let _end = tokio_util::task::AbortOnDropHandle::new(lease);
    let _labelling = (!has_labels(&agent, &node))
        .then(|| tokio_util::task::AbortOnDropHandle::new(tokio::spawn(label_until_done(agent.clone()))));
    agent.node_event("Normal", "Starting", "Starting kubelet.");
    let mut written: Option<(NodeStatus, Instant)> = None;
    let pauses = Pauses::new();
    loop {
        if overwritten.swap(false, Ordering::Relaxed) {
            (written, node.status) = (None, None);
        }
        let health = health(&agent).await;
        // The runtime may be upgraded under a running agent.
        version = current_version(&agent).await.unwrap_or(version);
        let have = node
            .status
            .as_ref()
            .and_then(|s| s.conditions.clone())
            .unwrap_or_default();
        let images = crate::images::collect::for_node_status(&agent.cri).await;
        let now = status::compute(&agent, &version, &health, &have, images);
        let due = match &written {
            None => true,
            Some((old, at)) => at.elapsed() >= settings.report_period || status::differs(old, &now),
        };
        if due {
            match write(&agent, &now).await {
                Ok(answer) => {
                    announce(&agent, &node, &answer);
                    node = answer;
                    written = Some((now, Instant::now()));
                    ready.send_replace(Some(health.ready()));
                }
                Err(Error::Api(e)) if e.is_not_found() => {
                    tracing::warn!("the Node is gone: registering it again");
                    node = register_until_done(&agent, &version).await;
                    written = None;
                    continue;
                }
                Err(e) => tracing::warn!(error = %e, "write the node's status"),
            }
        }
        let settled = health.ready() && written.is_some();
        tokio::select! {
            () = tokio::time::sleep(if settled { settings.update_period } else { pauses.next() }) => {}
            () = agent.node_changed.notified() => {}
        }
    }
}

async fn health(agent: &Agent) -> RuntimeHealth {
    match agent.cri.health().await {
        Ok(h) => h,
        Err(e) => RuntimeHealth {
            message: format!("container runtime is down: {e}"),
            ..Default::default()
        },
    }
}

/// `containerd://1.6.20`
async fn current_version(agent: &Agent) -> Result<String> {
    let v = agent.cri.version().await?;
    Ok(format!("{}://{}", v.runtime_name, v.runtime_version))
}

/// Waits for the runtime to answer at all.
async fn runtime_version(agent: &Agent) -> String {
    let pauses = Pauses::new();
    loop {
        match current_version(agent).await {
            Ok(version) => return version,
            Err(e) => tracing::debug!(error = %e, "waiting for the container runtime"),
        }
        tokio::time::sleep(pauses.next()).await;
    }
}

async fn register_until_done(agent: &Agent, version: &str) -> Node {
    let pauses = Pauses::new();
    let mut told = None;
    loop {
        let registered = async {
            let node = register(agent, version).await?;
            crate::volumes::node_registered(agent, &node).await.map(|()| node)
        };
        match registered.await {
            Ok(node) => {
                tracing::info!(node = agent.options.node_name, "registered the node");
                return node;
            }
            Err(e) => {
                let text = e.to_string();
                if told.as_ref() != Some(&text) {
                    tracing::info!(error = text, "waiting to register the node");
                    told = Some(text);
                }
            }
        }
        tokio::time::sleep(pauses.next()).await;
    }
}

/// Labels that every node has, and the user's.
pub fn labels(agent: &Agent) -> BTreeMap<String, String> {
    let arch = agent.machine.arch.to_owned();
    let mut labels = agent.options.labels.clone();
    labels.extend([
        ("kubernetes.io/hostname".to_owned(), agent.options.hostname()),
        ("kubernetes.io/os".to_owned(), "linux".to_owned()),
        ("kubernetes.io/arch".to_owned(), arch.clone()),
        ("beta.kubernetes.io/os".to_owned(), "linux".to_owned()),
        ("beta.kubernetes.io/arch".to_owned(), arch),
    ]);
    labels
}

fn has_labels(agent: &Agent, node: &Node) -> bool {
    let found = |key: &String| node.metadata.labels.as_ref()?.get(key);
    labels(agent).iter().all(|(key, value)| found(key) == Some(value))
}

async fn label_until_done(agent: Arc<Agent>) {
    let patch = Patch::Strategic(json!({"metadata": {"labels": labels(&agent)}}));
    let nodes = Api::<Node>::all(agent.client.clone());
    let mut backoff = keelson_stdx::Backoff::new(RETRY_MAX, LABEL_RETRY_MAX);
    while let Err(error) = nodes
        .patch(&agent.options.node_name, &PatchParams::default(), &patch)
        .await
    {
        tracing::warn!(%error, "label the Node; retrying");
        tokio::time::sleep(backoff.next_pause()).await;
    }
}

async fn register(agent: &Agent, version: &str) -> Result<Node> {
    let api = Api::<Node>::all(agent.client.clone());
    let options = &agent.options;
    let annotations = BTreeMap::from([(
        "volumes.kubernetes.io/controller-managed-attach-detach".to_owned(),
        "true".to_owned(),
    )]);
    let pod_cidrs = options.pod_cidrs();
    if let Some(node) = api.get_opt(&options.node_name).await? {
        // Someone's own labels and taints stay.
        let cidr = node.spec.as_ref().and_then(|s| s.pod_cidr.clone()).unwrap_or_default();
        let lacks_ranges = cidr.is_empty() && !options.pod_cidr.is_empty();
        if has_labels(agent, &node) && !lacks_ranges {
            return Ok(node);
        }
        let mut patch = json!({"metadata": {"labels": labels(agent), "annotations": annotations}});
        let params = PatchParams::default();
        if lacks_ranges {
            patch["spec"] = json!({"podCIDR": pod_cidrs.first(), "podCIDRs": pod_cidrs});
            return Ok(api.patch(&options.node_name, &params, &Patch::Strategic(patch)).await?);
        }
        // A webhook that is down can refuse the labels, and its pod may need this node. So they can wait.
        let patch = Patch::Strategic(patch);
        let patched = tokio::time::timeout(LABEL_WAIT, api.patch(&options.node_name, &params, &patch)).await;
        return Ok(patched.ok().and_then(std::result::Result::ok).unwrap_or(node));
    }
    let settings = &options.registration;
    if !settings.create {
        return Err(Error::Config(
            "the Node does not exist, and registerNode is false".into(),
        ));
    }
    let mut node = options.new_node();
    node.metadata.labels.get_or_insert_default().extend(labels(agent));
    node.metadata.annotations.get_or_insert_default().extend(annotations);
    let spec = node.spec.get_or_insert_default();
    spec.pod_cidr = pod_cidrs.first().cloned();
    spec.pod_cidrs = Some(pod_cidrs).filter(|ranges| !ranges.is_empty());
    node.status = Some(status::compute(
        agent,
        version,
        &RuntimeHealth::default(),
        &[],
        Vec::new(),
    ));
    Ok(api.create(&node).await?)
}

async fn write(agent: &Agent, status: &NodeStatus) -> Result<Node> {
    let api = Api::<Node>::all(agent.client.clone());
    let mut status =
        keelson_client::json::to_value(status).map_err(|e| Error::Config(format!("encode the node's status: {e}")))?;
    if agent.options.registration.has_cloud_provider
        && let Some(fields) = status.as_object_mut()
    {
        fields.remove("addresses");
    } else if let Some(addresses) = status["addresses"].as_array_mut() {
        // Addresses merge by type, which would fold the InternalIPs of two families into one.
        addresses.push(json!({"$patch": "replace"}));
    }
    // This removes the features of a later version, and is no unknown field to a server of an earlier one.
    if status["declaredFeatures"] == json!([]) {
        status["declaredFeatures"].take();
    }
    let features = &agent.options.features;
    let is_reported = features.has(Gate::KubeletInUserNamespace) && features.version() >= KubernetesVersion::V1_37;
    status["nodeInfo"]["runningInUserNamespace"] = is_reported.then_some(agent.machine.is_in_user_namespace).into();
    let patch = Patch::Strategic(json!({ "status": status }));
    Ok(api
        .patch_status(&agent.options.node_name, &PatchParams::default(), &patch)
        .await?)
}

fn announce(agent: &Agent, before: &Node, after: &Node) {
    let ready = |n: &Node| {
        let conditions = n.status.as_ref()?.conditions.as_ref()?;
        conditions
            .iter()
            .find(|c| c.type_ == "Ready")
            .map(|c| c.status == "True")
    };
    let name = &agent.options.node_name;
    match (ready(before), ready(after)) {
        (Some(true), Some(false)) => {
            agent.node_event(
                "Normal",
                "NodeNotReady",
                format!("Node {name} status is now: NodeNotReady"),
            );
        }
        (b, Some(true)) if b != Some(true) => {
            agent.node_event("Normal", "NodeReady", format!("Node {name} status is now: NodeReady"));
        }
        _ => {}
    }
}
