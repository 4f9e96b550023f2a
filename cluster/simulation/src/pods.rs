//! Writes the status of the pods on simulated nodes, and removes those that are deleted.

use crate::addresses::{AddressPool, SPARE_POD_RANGE};
use crate::pod_status::{self, Obstacle, Situation, Stage};
use crate::{Behavior, Outcome, Simulation, WORKERS, delete_now, is_manual, nodes, patch_version, references};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, Pod};
use keelson_client::events::object_ref;
use keelson_client::informer::{InformerHandle, key_of};
use keelson_client::{Client, Error, Event, EventRecorder, ListParams, ObjectExt, Store};
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, same, text};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

const BY_NODE: &str = "node";
/// The shortest and the longest time between two checks for a missing ConfigMap or Secret.
const RECHECK_MIN: Duration = Duration::from_millis(50);
const RECHECK_MAX: Duration = Duration::from_secs(2);

struct Pods {
    simulation: Simulation,
    store: Store<Pod>,
    nodes: Store<Node>,
    addresses: AddressPool,
    /// When the containers of each pod last changed their state. The status has only whole seconds.
    state_changes: Mutex<HashMap<String, Instant>>,
    events: EventRecorder,
}

fn node_name(pod: &Pod) -> &str {
    pod.spec
        .as_ref()
        .and_then(|spec| spec.node_name.as_deref())
        .unwrap_or_default()
}

pub async fn run(simulation: &Simulation, nodes: &InformerHandle<Node>) {
    let (informer, queue) = simulation.watch::<Pod>(ListParams::fields("spec.nodeName!=")).await;
    let store = informer.store();
    store.add_index(BY_NODE, |pod| vec![node_name(pod).to_owned()]);
    let addresses = AddressPool::default();
    for pod in store.list() {
        let address = pod.status.as_ref().and_then(|status| status.pod_ip.as_deref());
        addresses.adopt(&key_of(&*pod), address.unwrap_or_default());
    }
    let resumed = queue.clone();
    nodes.on_later_event(move |event| {
        if !matches!(event, Event::Updated(previous, _) if nodes::is_running(previous)) {
            for pod in store.by_index(BY_NODE, event.object().name()) {
                resumed.add(key_of(&*pod));
            }
        }
    });
    let pods = Arc::new(Pods {
        simulation: simulation.clone(),
        store: informer.store(),
        nodes: nodes.store(),
        addresses,
        state_changes: Mutex::default(),
        events: EventRecorder::new(simulation.client.clone(), "simulated-kubelet", ""),
    });
    queue.run(WORKERS, move |key| pods.clone().reconcile(key)).await;
}

/// A pod on a running node.
struct Assignment<'a> {
    key: &'a str,
    path: String,
    typed: &'a Pod,
    pod: Value,
    node: &'a Node,
    client: Client,
}

impl Pods {
    async fn reconcile(self: Arc<Self>, key: String) -> Outcome {
        let Some(typed) = self.store.get(&key) else {
            self.forget(&key);
            return Ok(None);
        };
        let Some(node) = self.nodes.get(node_name(&typed)).filter(|node| nodes::is_running(node)) else {
            return Ok(None);
        };
        let pod = json!(typed);
        let assignment = Assignment {
            key: &key,
            path: format!("/api/v1/namespaces/{}/pods/{}", meta::namespace(&pod), meta::name(&pod)),
            typed: &typed,
            pod,
            node: &node,
            client: self.simulation.node_client(node.name()),
        };
        let Assignment { pod, client, path, .. } = &assignment;
        let behavior = self.simulation.options.rules.behavior_of(pod);
        let has_ended = matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed");
        if has_ended {
            self.forget(&key);
        } else if !is_manual(pod) && !behavior.as_ref().is_ok_and(|behavior| behavior.manual) {
            return self.write_status(&assignment, behavior).await;
        }
        if typed.metadata.deletion_grace_period_seconds > Some(0) {
            delete_now(client, path, pod).await?;
        }
        Ok(None)
    }

    fn forget(&self, key: &str) {
        self.addresses.release(key);
        self.state_changes.lock().remove(key);
    }

    async fn write_status(&self, assignment: &Assignment<'_>, behavior: Result<Behavior, String>) -> Outcome {
        let Assignment {
            key, pod, client, path, ..
        } = assignment;
        let obstacle = match &behavior {
            Err(reason) if pod_status::has_started(pod) => {
                self.events.event(
                    &object_ref(assignment.typed),
                    "Warning",
                    "Failed",
                    format!("Error: {reason}"),
                );
                None
            }
            Err(reason) => Some(Obstacle::Configuration(reason.clone())),
            Ok(_) if pod_status::has_started(pod) => None,
            Ok(_) => references::first_missing(client, pod).await?,
        };
        let time_in_state = self
            .state_changes
            .lock()
            .entry((*key).to_owned())
            .or_insert_with(Instant::now)
            .elapsed();
        let recheck = obstacle
            .as_ref()
            .map(|_| (time_in_state / 10).clamp(RECHECK_MIN, RECHECK_MAX));
        let pod_address = match obstacle {
            Some(Obstacle::Volume(_)) => None,
            _ => self.address(assignment)?,
        };
        let situation = Situation {
            behavior: behavior.unwrap_or_default(),
            obstacle,
            host_address: nodes::address(assignment.node),
            pod_address: pod_address.as_deref(),
            now: Timestamp::now(),
            time_in_state,
            restart_delay: self.simulation.options.restart_delay,
        };
        let report = pod_status::report(pod, &situation);
        if entries(&report.status).all(|(field, value)| same(value, &pod["status"][field])) {
            return Ok(recheck.or(report.next_change));
        }
        let is_written =
            patch_version(client, &format!("{path}/status"), pod, json!({"status": report.status})).await?;
        if is_written
            && report.status["containerStatuses"][0]["state"] != pod["status"]["containerStatuses"][0]["state"]
        {
            self.state_changes.lock().insert((*key).to_owned(), Instant::now());
            self.record_event(assignment.typed, report.stage);
        }
        // The write's event usually comes first. But there is none if a webhook has undone the change.
        Ok(recheck.or(report.next_change).map(|time| time.max(RECHECK_MIN)))
    }

    fn address(&self, Assignment { key, pod, node, .. }: &Assignment<'_>) -> Result<Option<String>, Error> {
        if pod["spec"]["hostNetwork"] == true {
            return Ok(nodes::address(node).map(str::to_owned));
        }
        if let Some(address) = pod["status"]["podIP"].as_str() {
            self.addresses.adopt(key, address);
            return Ok(Some(address.to_owned()));
        }
        let node_range = node.spec.as_ref().and_then(|spec| spec.pod_cidr.as_ref()?.parse().ok());
        let mut ranges = node_range.into_iter().chain([SPARE_POD_RANGE]);
        match ranges.find_map(|range| self.addresses.assign(key, meta::uid(pod), range)) {
            Some(address) => Ok(Some(address.to_string())),
            None => Err(Error::Config("no address is left for a simulated pod".into())),
        }
    }

    fn record_event(&self, pod: &Pod, stage: Stage) {
        let (kind, reason, message) = match stage {
            Stage::Running { .. } => ("Normal", "Started", "Simulated containers started".into()),
            Stage::BackingOff(..) => (
                "Warning",
                "BackOff",
                "Back-off restarting failed simulated containers".into(),
            ),
            Stage::Waiting(Obstacle::Image) => {
                ("Warning", "Failed", "Failed to pull image: simulated pull error".into())
            }
            Stage::Waiting(Obstacle::Volume(reason)) => {
                ("Warning", "FailedMount", format!("MountVolume.SetUp failed: {reason}"))
            }
            Stage::Waiting(Obstacle::Configuration(reason)) => ("Warning", "Failed", format!("Error: {reason}")),
            Stage::Ended(_) => return,
        };
        self.events.event(&object_ref(pod), kind, reason, message);
    }
}
