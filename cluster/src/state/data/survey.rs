//! Looks at the data folder before a start, and changes nothing. Each failure names the file and the remedy.

use super::{entries, name, store};
use crate::state::layout::Layout;
use crate::state::{State, pki, version};
use keelson_stdx::failure::Result;
use std::path::PathBuf;

/// Files that a machine writes only after its keys and its datastore exist.
const OF_A_STARTED_MACHINE: [&str; 3] = ["version", "admin.kubeconfig", "super-admin.kubeconfig"];
/// Files that nobody puts there before a first start, as one may a CA or static pods.
const OF_A_CLUSTER: [&str; 5] = [
    "cluster.json.copy",
    "masters.json",
    "node.kubeconfig",
    "pki/apiserver.crt",
    "pki/kubelet-client-current.pem",
];

/// What mends a worker's files.
pub const JOIN_AGAIN: &str = "run `keelson token create` on a control-plane node and the line that it prints here, which keeps containers and volumes";

/// Whether the machine's keys and datastore have existed. From then on nothing creates them.
pub fn has_run(layout: &Layout) -> bool {
    OF_A_STARTED_MACHINE.iter().any(|name| layout.data.join(name).exists())
}

/// Something that shows that the folder is a cluster's.
pub fn trace(layout: &Layout) -> Option<PathBuf> {
    let files = OF_A_STARTED_MACHINE.iter().chain(&OF_A_CLUSTER);
    let mut found = files.map(|name| layout.data.join(name)).filter(|path| path.exists());
    let set_aside = entries(&layout.data)
        .into_iter()
        .find(|path| name(path).starts_with("store."));
    (entries(&layout.store()).pop())
        .or_else(|| found.next())
        .or_else(|| crate::state::data::volumes::paths(layout).ok()?.pop())
        .or_else(|| crate::state::snapshots::newest_snapshot(layout))
        .or(set_aside)
}

/// Fails if a file is missing or damaged that a start cannot make again. It is safe while the cluster runs, because it
/// opens no datastore: [`store::check`] does.
pub fn check_files(layout: &Layout, state: &State) -> Result<()> {
    version::check_start(layout)?;
    if !state.is_master() {
        return crate::state::pki::worker::check(layout);
    }
    let is_changing = crate::state::control_plane::is_changing(layout)?;
    if has_run(layout) || !entries(&layout.store()).is_empty() {
        pki::check(layout)?;
    }
    if is_changing {
        Ok(())
    } else {
        store::check_identity(layout)
    }
}
