//! The socket on which the running cluster tells its health: whoever connects is sent one JSON document.

use crate::state::State;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest answer read, bytes.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// Where the datastore is served, and the files that a client needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EtcdAccess {
    pub endpoint: String,
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub name: String,
    pub ready: bool,
    /// Whether the process runs an optimized binary. Earlier releases do not report it, and were optimized.
    #[serde(default = "yes")]
    pub optimized: bool,
    pub kubeconfig: PathBuf,
    pub server: String,
    /// A worker has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<EtcdAccess>,
    /// The masters, as this one sees them. Empty on a worker.
    #[serde(default)]
    pub members: Vec<Member>,
    /// `None` on a worker, and while the datastore does not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreReport>,
    /// Process id by component: components of one process share one.
    pub pids: BTreeMap<String, i32>,
    pub components: BTreeMap<String, ComponentReport>,
}

fn yes() -> bool {
    true
}

/// The room in a master's datastore.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreReport {
    pub size_bytes: u64,
    pub quota_bytes: u64,
    /// Whether new data is refused.
    pub full: bool,
    /// Whether a file is damaged, or the log has lost its end.
    #[serde(default)]
    pub damaged: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ComponentReport {
    pub healthy: bool,
    #[serde(default)]
    pub restarts: u32,
    #[serde(default)]
    pub message: String,
    /// How many objects it cannot read.
    #[serde(default)]
    pub unreadable_count: usize,
    /// The first of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<UnreadableObject>,
}

/// An object that a component cannot read. The component goes on with its last readable version, or without it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnreadableObject {
    /// Such as `deployments.apps`.
    pub resource: String,
    /// Empty for a cluster-scoped object.
    pub namespace: String,
    pub name: String,
    pub error: String,
}

/// Serves `report` until the stop.
pub async fn serve(layout: &Layout, stop: CancellationToken, report: impl Fn() -> Report) -> Result<()> {
    let path = layout.control_socket();
    crate::state::data::delete::scratch(&path)?;
    let listener = UnixListener::bind(&path).context(|| format!("listen on {}", path.display()))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600))
        .context(|| format!("set mode of {}", path.display()))?;
    while let Some((mut stream, _)) = stop
        .run_until_cancelled(keelson_net::accept(|| listener.accept()))
        .await
    {
        let bytes = serde_json::to_vec(&report()).context(|| "encode the status")?;
        // One answer at a time: it is small, and a reader that stalls is cut off.
        let _ = tokio::time::timeout(ANSWER_TIMEOUT, stream.write_all(&bytes)).await;
    }
    Ok(())
}

/// Asks the running cluster; `None` when nothing answers.
pub fn ask(layout: &Layout) -> Result<Option<Report>> {
    let Ok(stream) = std::os::unix::net::UnixStream::connect(layout.control_socket()) else {
        return Ok(None);
    };
    stream
        .set_read_timeout(Some(ANSWER_TIMEOUT))
        .context(|| "set a timeout")?;
    let mut bytes = Vec::new();
    stream
        .take(ANSWER_BYTES_MAX)
        .read_to_end(&mut bytes)
        .context(|| "the cluster's process does not answer; `keelson logs` may say why, and `keelson restart` replaces it while containers run")?;
    // It has just stopped.
    if bytes.is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|e| Failure::new(format!("the cluster's status does not parse: {e}")))
}

/// A member of the datastore, as this node sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    /// The address of its peer port. It is empty for a node that has always been alone.
    pub address: String,
    /// Its role: `leader`, `voter` or `learner`.
    pub role: String,
    pub reachable: bool,
}

/// Returns whether the datastore has several members and no leader.
pub fn lacks_leader(members: &[Member]) -> bool {
    members.len() > 1 && members.iter().all(|m| m.role != "leader")
}

/// Returns where the cluster's datastore is served, whether it is running or not.
pub fn etcd_access(layout: &Layout, state: &State) -> EtcdAccess {
    let pki = layout.pki();
    EtcdAccess {
        endpoint: format!("https://127.0.0.1:{}", state.etcd_port),
        ca: pki.join("etcd-ca.crt"),
        cert: pki.join("etcd-client.crt"),
        key: pki.join("etcd-client.key"),
    }
}
