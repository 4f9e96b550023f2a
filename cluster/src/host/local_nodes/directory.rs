//! The directory of a local cluster, and the names of its nodes.
//!
//! `nodes/NODE` is the root directory of a node. `run` has the records of the processes and cgroups.

use super::process::ProcessRecord;
use crate::host::preflight::is_root;
use crate::state::data;
use crate::state::layout::{Layout, private_dir};
use keelson_print::eprintln;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The most nodes of a local cluster. They share one user's limits, such as 128 instances of inotify.
pub const NODES_MAX: u8 = 16;
const DIRECTORY_OF_ROOT: &str = "/var/lib/keelson-local";

/// A node of a local cluster, by its number.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct Node(pub u8);

impl Node {
    pub const CONTROL_PLANE: Node = Node(1);
}

impl std::fmt::Display for Node {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.pad(&format!("node-{}", self.0))
    }
}

impl std::str::FromStr for Node {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Node, Self::Err> {
        let node = (1..=NODES_MAX).map(Node).find(|node| node.to_string() == name);
        node.ok_or("use a name that `keelson node list` prints, such as node-2")
    }
}

/// A local cluster of this user, which may not exist yet.
#[derive(Clone, Deserialize, Serialize)]
pub struct LocalCluster {
    pub name: String,
    pub directory: PathBuf,
    /// Whether its nodes are in a user namespace.
    pub is_rootless: bool,
}

/// Returns the directory of all local clusters of this user.
fn parent_directory() -> Result<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let parent = if is_root() {
        PathBuf::from(DIRECTORY_OF_ROOT)
    } else {
        variable("XDG_DATA_HOME")
            .or_else(|| Some(variable("HOME")?.join(".local/share")))
            .ok_or_else(|| Failure::new("set HOME or XDG_DATA_HOME to a directory for the cluster's data"))?
            .join("keelson")
    };
    Ok(parent)
}

impl LocalCluster {
    pub fn new(name: &str) -> Result<LocalCluster> {
        let name = Layout::new(name)?.name;
        Ok(LocalCluster {
            directory: parent_directory()?.join(&name),
            name,
            is_rootless: !is_root(),
        })
    }

    /// Returns the user's local cluster of this name. Inside a node there is none.
    pub fn find(name: &str) -> Option<LocalCluster> {
        let cluster = LocalCluster::new(name).ok()?;
        (cluster.exists() && !super::is_inside_node()).then_some(cluster)
    }

    /// Returns the names of this user's local clusters.
    pub fn names() -> Vec<String> {
        let entries = parent_directory()
            .map(|parent| data::entries(&parent))
            .unwrap_or_default();
        entries
            .iter()
            .filter_map(|path| Some(LocalCluster::find(data::name(path))?.name))
            .collect()
    }

    pub fn exists(&self) -> bool {
        self.directory.join("nodes").is_dir()
    }

    /// Creates the directory, and waits for the other commands that change the cluster.
    pub fn lock(&self) -> Result<File> {
        let step = || format!("lock {}", self.directory.display());
        loop {
            private_dir(&self.directory)?;
            let lock = File::open(&self.directory).context(step)?;
            if lock.try_lock().is_err() {
                eprintln!("waiting for another command");
                lock.lock().context(step)?;
            }
            // The other command may have deleted the cluster.
            if lock.metadata().context(step)?.nlink() > 0 {
                return Ok(lock);
            }
        }
    }

    /// Returns the nodes in order, whether they are on or off.
    pub fn nodes(&self) -> Vec<Node> {
        let entries = data::entries(&self.directory.join("nodes"));
        let mut nodes: Vec<Node> = entries
            .iter()
            .filter_map(|path| data::name(path).parse().ok())
            .collect();
        nodes.sort();
        nodes
    }

    /// Returns where this machine has the file that a node has at `path`.
    pub fn path_in(&self, node: Node, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        let root = self.directory.join("nodes").join(node.to_string());
        root.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// Returns the paths at which this machine can read a node's data directory.
    pub fn layout(&self, node: Node) -> Result<Layout> {
        let inside = Layout::new(&self.name)?;
        Ok(Layout {
            data: self.path_in(node, inside.data),
            run: self.path_in(node, inside.run),
            name: inside.name,
        })
    }

    pub fn is_up(&self) -> bool {
        self.router().find().is_some()
    }

    pub fn is_on(&self, node: Node) -> bool {
        self.first_process(node).find().is_some()
    }

    pub fn is_cut_off(&self, node: Node) -> bool {
        self.is_on(node) && self.cut_marker(node).exists()
    }

    pub(super) fn cut_marker(&self, node: Node) -> PathBuf {
        self.run_directory().join(format!("{node}.cut"))
    }

    /// Returns whether the published ports are served.
    pub fn is_publishing(&self) -> bool {
        self.forwarder().find().is_some()
    }

    pub(super) fn run_directory(&self) -> PathBuf {
        self.directory.join("run")
    }

    pub(super) fn router(&self) -> ProcessRecord {
        ProcessRecord(self.run_directory().join("router"))
    }

    pub(super) fn uplink(&self) -> ProcessRecord {
        ProcessRecord(self.run_directory().join("uplink"))
    }

    pub(super) fn forwarder(&self) -> ProcessRecord {
        ProcessRecord(self.run_directory().join("forwarder"))
    }

    pub(super) fn first_process(&self, node: Node) -> ProcessRecord {
        ProcessRecord(self.run_directory().join(node.to_string()))
    }
}
