//! What `keelson status` tries itself, from outside the cluster's process, as a client would.

use crate::host::api::{self, NODES};
use crate::host::control::Report;
use crate::state::State;
use crate::state::data::{self, Disk};
use crate::state::layout::Layout;
use crate::state::pki::{self, Pki};
use http::Method;
use keelson_client::{Client, untyped};
use keelson_machinery::tree::{items, text};
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;

/// How long the API server may take.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Eviction begins here at the latest.
const DISK_LOW_BYTES: u64 = 1 << 30;
const DISK_LOW_PERCENT: u64 = 10;
/// The datastore needs this much for the next file of its log.
const DISK_FULL_BYTES: u64 = 64 << 20;
const STORE_LOW_PERCENT: u64 = 80;
/// Certificates are renewed long before.
const EXPIRY_NEAR_HOURS: i64 = 14 * 24;

/// How a check has gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Level {
    Ok,
    /// This machine serves, but something needs a person.
    Warning,
    /// This machine does not serve.
    Failed,
}

/// One check. Unless it is [`Level::Ok`], its message ends with the remedy.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    pub name: &'static str,
    pub level: Level,
    pub message: String,
}

/// A Node, as the API has it.
#[derive(Clone, Debug, Serialize)]
pub struct NodeState {
    pub name: String,
    pub ready: bool,
    /// Such as `DiskPressure`.
    pub problems: Vec<String>,
}

fn check(name: &'static str, level: Level, message: impl Into<String>) -> Check {
    let message = message.into();
    Check { name, level, message }
}

/// The worst of several findings on one thing, or `otherwise` if there is none.
fn worst(name: &'static str, findings: Vec<(Level, String)>, otherwise: String) -> Check {
    let (level, message) = findings
        .into_iter()
        .rev()
        .max_by_key(|(level, _)| *level)
        .unwrap_or((Level::Ok, otherwise));
    check(name, level, message)
}

fn size(bytes: u64) -> String {
    match bytes >> 30 {
        0 => format!("{} MiB", bytes >> 20),
        _ => format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30)),
    }
}

/// The checks that need no running cluster.
pub fn of_files(layout: &Layout, state: &State) -> Vec<Check> {
    let mut findings = Vec::new();
    if let Err(error) = data::survey::check_files(layout, state) {
        findings.push((Level::Failed, format!("the next start would stop: {error}")));
    }
    for point in data::mounts::missing(layout).iter().map(|point| point.display()) {
        findings.push((
            Level::Warning,
            format!("the disk in /etc/fstab for {point} is missing: run `mount {point}`"),
        ));
    }
    if let Some(why) = crate::operations::backup::last_failure(layout).filter(|_| state.snapshots.interval().is_some())
    {
        let remedy = "mend that, or turn snapshots off with `keelson up --snapshot-interval 0`";
        findings.push((
            Level::Warning,
            format!("the last snapshot has failed ({why}): {remedy}"),
        ));
    }
    let uploads = state.master.etcd_s3 && state.snapshots.interval().is_some();
    if let Some(why) = crate::operations::backup::last_upload_failure(layout).filter(|_| uploads) {
        let remedy = "check the bucket and the `etcd-s3` settings; the upload is tried again every five minutes";
        findings.push((
            Level::Warning,
            format!("the last snapshot is saved, but has not reached S3 ({why}): {remedy}"),
        ));
    }
    if let Some(why) = crate::operations::backup::last_pruning_failure(layout).filter(|_| state.master.etcd_s3) {
        let remedy = "allow that, or expire them with a lifecycle rule of the bucket";
        findings.push((
            Level::Warning,
            format!("backups reach S3, but old ones are not deleted ({why}): {remedy}"),
        ));
    }
    for path in data::store::kept_by_repairs(layout) {
        findings.push((
            Level::Warning,
            format!(
                "the datastore has set damaged files aside: check the disk, then delete {}",
                path.display()
            ),
        ));
    }
    for folder in crate::host::containerd::database::set_aside(layout) {
        let message = "containerd's database was damaged and is new: import your images again, then delete";
        findings.push((Level::Warning, format!("{message} {}", folder.display())));
    }
    let mut checks = vec![
        worst("files", findings, "whole".into()),
        certificates(layout, state),
        disks(layout),
    ];
    for obstacle in crate::host::standard_node::obstacles(layout) {
        let level = if obstacle.is_expected {
            Level::Ok
        } else {
            Level::Warning
        };
        checks.push(check("paths", level, obstacle.message));
    }
    checks
}

fn certificates(layout: &Layout, state: &State) -> Check {
    let (keys, now) = (Pki::of(layout), jiff::Timestamp::now());
    let remedy = if state.is_master() {
        "a running master renews it within a minute"
    } else {
        data::survey::JOIN_AGAIN
    };
    let finding = |path: std::path::PathBuf| {
        let file = path.display();
        match keelson_pki::Certificate::read(&path).map(|c| [c.not_before, c.not_after]) {
            Err(error) => Some((Level::Failed, format!("{error}: {remedy}"))),
            Ok([from, to]) if !(from..to).contains(&now) => Some((
                Level::Failed,
                format!("{file} is valid from {from} to {to}, and it is {now:.0}: set the clock; otherwise {remedy}"),
            )),
            Ok([_, to]) if to.duration_since(now).as_hours() < EXPIRY_NEAR_HOURS => Some((
                Level::Warning,
                format!("{file} expires at {to} and was not renewed: `keelson logs` says why"),
            )),
            Ok(_) => None,
        }
    };
    let mut findings: Vec<_> = keys.in_use(state.role).into_iter().filter_map(finding).collect();
    let shared = pki::SHARED_FILES.iter().filter(|_| state.is_master());
    for error in shared.filter_map(|name| keys.check_shared(name).err()) {
        findings.push((
            Level::Warning,
            format!("{error}: put it back before a certificate is to be signed"),
        ));
    }
    let until = keys
        .earliest_expiry(state.role)
        .map(|at| at.to_string())
        .unwrap_or_default();
    worst(
        "certificates",
        findings,
        format!("valid until {until}; renewed automatically"),
    )
}

fn disks(layout: &Layout) -> Check {
    let folders = [
        layout.data.clone(),
        layout.store(),
        layout.containerd_root(),
        layout.volumes(),
    ];
    let disks: Vec<_> = folders
        .iter()
        .filter_map(|folder| Some((folder, Disk::of(folder)?)))
        .collect();
    let finding = |(folder, disk): &(&std::path::PathBuf, Disk)| {
        let level = match disk.free_bytes {
            free if free < DISK_FULL_BYTES => Level::Failed,
            free if free < DISK_LOW_BYTES || free < disk.total_bytes / 100 * DISK_LOW_PERCENT => Level::Warning,
            _ => return None,
        };
        let (folder, free) = (folder.display(), size(disk.free_bytes));
        Some((
            level,
            format!("the disk of {folder} has {free} free: free some space, or enlarge it"),
        ))
    };
    let least = disks.iter().map(|(_, disk)| disk.free_bytes).min().unwrap_or(0);
    worst(
        "disk",
        disks.iter().filter_map(finding).collect(),
        format!("{} free", size(least)),
    )
}

/// The checks of what the running process says of its datastore.
pub fn of_report(report: &Report) -> Vec<Check> {
    let store = report.store.map(|store| {
        let used = format!("{} of {}", size(store.size_bytes), size(store.quota_bytes));
        let remedy = "delete objects, or raise the quota with `keelson up --quota-backend-bytes SIZE`";
        match store.size_bytes / (store.quota_bytes / 100).max(1) {
            _ if store.full => check(
                "store",
                Level::Failed,
                format!("full ({used}), so new data is refused: {remedy}"),
            ),
            _ if store.damaged => check("store", Level::Warning, format!("damaged ({used})")),
            STORE_LOW_PERCENT.. => check("store", Level::Warning, format!("nearly full ({used}): {remedy}")),
            _ => check("store", Level::Ok, used),
        }
    });
    let away: Vec<&str> = report
        .members
        .iter()
        .filter(|m| !m.reachable)
        .map(|m| m.name.as_str())
        .collect();
    let masters = (report.members.len() > 1).then(|| match &away[..] {
        _ if crate::host::control::lacks_leader(&report.members) => check(
            "masters",
            Level::Failed,
            "the datastore has no leader: start the other masters. If their addresses have changed, run `keelson reconnect`; \
             if they are lost, `keelson recover`",
        ),
        [] => check("masters", Level::Ok, format!("all {} are reachable", report.members.len())),
        [first, ..] => check(
            "masters",
            Level::Warning,
            format!("cannot reach {}: run `keelson status` there, or `kubectl delete node {first}` if it is lost", away.join(", ")),
        ),
    });
    store.into_iter().chain(masters).collect()
}

async fn send(
    client: &Client,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, keelson_client::Error> {
    let answer = tokio::time::timeout(TIMEOUT, untyped::send(client, method, path, body)).await;
    answer.unwrap_or_else(|_| {
        Err(keelson_client::Error::Config(format!(
            "no answer in {} s",
            TIMEOUT.as_secs()
        )))
    })
}

fn failed(name: &'static str, state: &State, error: &keelson_client::Error) -> Check {
    let remedy = match (state.is_master(), error.code()) {
        (false, 401 | 403 | 404) => data::survey::JOIN_AGAIN,
        (false, _) => {
            "run `keelson status` on the masters; if their addresses have changed, run `keelson reconnect` here"
        }
        (true, _) => "see the other checks, and `keelson logs`",
    };
    let error: String = error
        .to_string()
        .chars()
        .filter(|c| !c.is_control())
        .take(300)
        .collect();
    check(name, Level::Failed, format!("{error}: {remedy}"))
}

/// Writes through the API, and reads the Nodes: all on a master, its own on a worker.
pub async fn of_api(layout: &Layout, state: &State) -> (Vec<Check>, Vec<NodeState>) {
    let client = match api::local_client(layout, state) {
        Ok(client) => client,
        Err(error) => {
            return (
                vec![check(
                    "writes",
                    Level::Failed,
                    format!("{error}: run `keelson restart`"),
                )],
                Vec::new(),
            );
        }
    };
    let (written, nodes) = tokio::join!(write(&client, state), list_nodes(&client, state));
    let writes = written.map_or_else(
        |error| failed("writes", state, &error),
        |_| check("writes", Level::Ok, "work"),
    );
    match nodes {
        Ok(nodes) => (vec![writes, of_nodes(state, &nodes)], nodes),
        Err(error) => (vec![writes, failed("nodes", state, &error)], Vec::new()),
    }
}

/// A node may write its own Lease, and nobody watches that for annotations.
async fn write(client: &Client, state: &State) -> Result<Value, keelson_client::Error> {
    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    let annotations = json!({"keelson.io/status-checked": jiff::Timestamp::now().to_string()});
    let lease = json!({"metadata": {"name": state.node_name, "annotations": annotations}});
    let path = format!("{LEASES}/{}", state.node_name);
    let began = std::time::Instant::now();
    loop {
        match send(client, Method::PATCH, &path, Some(&lease)).await {
            // The kubelet creates it as the node becomes Ready.
            Err(error) if error.is_not_found() && began.elapsed() < TIMEOUT / 4 => {
                tokio::time::sleep(TIMEOUT / 100).await
            }
            answer => return answer,
        }
    }
}

async fn list_nodes(client: &Client, state: &State) -> Result<Vec<NodeState>, keelson_client::Error> {
    if !state.is_master() {
        let node = send(client, Method::GET, &format!("{NODES}/{}", state.node_name), None).await?;
        return Ok(vec![node_state(&node)]);
    }
    let (mut nodes, mut token) = (Vec::new(), String::new());
    loop {
        let page = send(
            client,
            Method::GET,
            &format!("{NODES}?limit=500&continue={token}"),
            None,
        )
        .await?;
        nodes.extend(items(&page["items"]).iter().map(node_state));
        token = text(&page["metadata"]["continue"]).into();
        if token.is_empty() {
            return Ok(nodes);
        }
    }
}

fn node_state(node: &Value) -> NodeState {
    const PROBLEMS: [&str; 4] = ["DiskPressure", "MemoryPressure", "PIDPressure", "NetworkUnavailable"];
    let conditions = items(&node["status"]["conditions"]);
    let holds = |kind: &str| conditions.iter().any(|c| c["type"] == kind && c["status"] == "True");
    NodeState {
        name: text(&node["metadata"]["name"]).into(),
        ready: holds("Ready"),
        problems: PROBLEMS
            .into_iter()
            .filter(|kind| holds(kind))
            .map(String::from)
            .collect(),
    }
}

fn of_nodes(state: &State, nodes: &[NodeState]) -> Check {
    let own = &state.node_name;
    if !nodes.iter().any(|node| node.name == *own && node.ready) {
        return check(
            "nodes",
            Level::Failed,
            format!("this node is not Ready: `kubectl describe node {own}` says why"),
        );
    }
    let ill: Vec<_> = nodes
        .iter()
        .filter(|node| !node.ready || !node.problems.is_empty())
        .collect();
    match ill.first() {
        None => check("nodes", Level::Ok, format!("{0} of {0} Ready", nodes.len())),
        Some(NodeState { name, .. }) => check(
            "nodes",
            Level::Warning,
            format!(
                "{} of {} not Ready or under pressure: see `kubectl describe node {name}`, and `keelson status` there",
                ill.len(),
                nodes.len()
            ),
        ),
    }
}
