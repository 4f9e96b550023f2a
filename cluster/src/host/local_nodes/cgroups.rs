//! The cgroups of a local cluster.
//!
//! The cluster has one cgroup in each hierarchy. Below it, `NODE` is what a node sees as its root, `NODE/init` has the
//! node's processes outside pods, and `helpers` has all others. With cgroup v2, only leaves may have processes.

use super::{LocalCluster, Node};
use crate::host::cgroups::{self, Hierarchy};
use crate::host::{containerd, systemd};
use keelson_stdx::atomic;
use keelson_stdx::failure::{Context, Failure, Result};
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub const HELPERS: &str = "helpers";
const NEEDED_CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

/// Returns whether the cluster runs in a scope that the user's systemd delegates.
pub fn uses_scope(cluster: &LocalCluster) -> bool {
    cluster.is_rootless && systemd::runs() && cgroups::is_unified()
}

/// Returns a command that runs its arguments in a new scope. The processes of a login cannot move into the cluster's
/// scope, but those of another scope of the user's systemd can.
pub fn scope_command(cluster: &LocalCluster) -> Command {
    let mut command = Command::new("systemd-run");
    command.args(["--user", "--scope", "--quiet", "--collect", "--property=Delegate=yes"]);
    command.arg(format!("--unit=keelson-{}-{:08x}", cluster.name, rand::random::<u32>()));
    command.env("XDG_RUNTIME_DIR", runtime_directory());
    command
}

/// Returns the directory with the sockets of the user's systemd. `su` and cron do not set the variable for it.
fn runtime_directory() -> PathBuf {
    PathBuf::from(format!("/run/user/{}", nix::unistd::geteuid()))
}

/// Returns the directory of this process's cgroup.
fn own_cgroup(hierarchy: &Hierarchy) -> Option<PathBuf> {
    let table = fs::read_to_string("/proc/self/cgroup").ok()?;
    table.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        let is_match = match controllers.split(',').next()? {
            "" => hierarchy.file_system == "cgroup2",
            first => hierarchy.options.split(',').any(|option| option == first),
        };
        is_match.then(|| hierarchy.path.join(path))
    })
}

/// Returns the highest cgroup above this process that the user may change.
fn delegated_cgroup(hierarchy: &Hierarchy) -> Option<PathBuf> {
    let own = own_cgroup(hierarchy)?;
    let writable = own
        .ancestors()
        .filter(|path| access(path.join("cgroup.procs"), Access::WRITE_OK).is_ok());
    writable.last().map(Path::to_owned)
}

/// Returns the directory that `find` returns for each hierarchy.
fn in_every_hierarchy(find: fn(&Hierarchy) -> Option<PathBuf>) -> Result<Vec<PathBuf>> {
    let found: Option<Vec<PathBuf>> = cgroups::mounted().iter().map(find).collect();
    found.filter(|found| !found.is_empty()).ok_or_else(|| {
        Failure::new(
            "no cgroup is delegated to this user: boot with systemd and systemd.unified_cgroup_hierarchy=1, or move \
             the shell into a cgroup that the user owns, in each hierarchy of /sys/fs/cgroup",
        )
    })
}

/// Fails unless this user can have the cgroups that nodes need.
pub fn check(cluster: &LocalCluster) -> Result<()> {
    if !uses_scope(cluster) {
        return in_every_hierarchy(delegated_cgroup).map(drop);
    }
    let user = nix::unistd::geteuid();
    if !runtime_directory().join("systemd/private").exists() {
        return Err(Failure::new(format!(
            "systemd runs no manager for this user: log in without su or sudo, or run loginctl enable-linger {user}"
        )));
    }
    let path = format!("/sys/fs/cgroup/user.slice/user-{user}.slice/user@{user}.service/cgroup.controllers");
    let delegated = fs::read_to_string(&path).context(|| format!("read {path}"))?;
    let is_delegated = |name| delegated.split_whitespace().any(|found| found == name);
    match NEEDED_CONTROLLERS.into_iter().find(|name| !is_delegated(*name)) {
        None => Ok(()),
        Some(name) => Err(Failure::new(format!(
            "systemd does not delegate the cgroup controller {name}: run `systemctl edit user@.service`, add \
             Delegate=cpu memory pids under [Service], and reboot"
        ))),
    }
}

/// The directories of the cluster's cgroup, one for each hierarchy.
#[derive(Deserialize, Serialize)]
pub struct ClusterCgroup(Vec<PathBuf>);

impl ClusterCgroup {
    fn record(cluster: &LocalCluster) -> PathBuf {
        cluster.run_directory().join("cgroups.json")
    }

    /// Returns the name of the cluster's cgroup. Clusters of one name may exist in several data directories.
    fn name(cluster: &LocalCluster) -> String {
        use sha2::Digest;
        let hash = sha2::Sha256::digest(cluster.directory.as_os_str().as_encoded_bytes());
        format!("local-{}-{}", cluster.name, hex::encode(&hash[..4]))
    }

    /// Creates the cluster's cgroup, and moves this process into it.
    pub fn create(cluster: &LocalCluster) -> Result<ClusterCgroup> {
        let parents = in_every_hierarchy(if uses_scope(cluster) {
            own_cgroup
        } else {
            delegated_cgroup
        })?;
        let cgroup = ClusterCgroup(parents.iter().map(|parent| parent.join(Self::name(cluster))).collect());
        let record = Self::record(cluster);
        let step = || format!("write {}", record.display());
        atomic::write_unsynced(&record, &serde_json::to_vec(&cgroup).context(step)?, atomic::PRIVATE).context(step)?;
        cgroup
            .0
            .iter()
            .try_for_each(|path| cgroups::create_below_parent(path))?;
        cgroup.join(HELPERS)?;
        parents
            .iter()
            .chain(&cgroup.0)
            .for_each(|path| cgroups::delegate_controllers(path));
        Ok(cgroup)
    }

    /// Returns the cgroup of the last start. Its processes get killed, so a record that names another one does not count.
    pub fn load(cluster: &LocalCluster) -> Result<ClusterCgroup> {
        let record = Self::record(cluster);
        serde_json::from_slice::<ClusterCgroup>(&fs::read(&record).unwrap_or_default())
            .ok()
            .filter(|cgroup| cgroup.0.iter().all(|path| path.ends_with(Self::name(cluster))))
            .ok_or_else(|| {
                Failure::new(format!(
                    "{} is missing or damaged: run `keelson down`, then `keelson up`",
                    record.display()
                ))
            })
    }

    /// Moves this process into a cgroup below the cluster's, and creates it if needed.
    pub fn join(&self, child: &str) -> Result<()> {
        for path in self.0.iter().map(|path| path.join(child)) {
            cgroups::create_below_parent(&path)?;
            fs::write(path.join("cgroup.procs"), "0").context(|| format!("enter the cgroup {}", path.display()))?;
        }
        Ok(())
    }

    /// Moves this process to the other processes of a node.
    pub fn join_node(&self, node: Node) -> Result<()> {
        self.join(&format!("{node}/init"))
    }

    /// Kills the processes of a node, or of the whole cluster, and removes their cgroups.
    pub fn remove(&self, node: Option<Node>) -> Result<()> {
        let child = node.map(|node| node.to_string()).unwrap_or_default();
        let paths: Vec<PathBuf> = self.0.iter().map(|path| path.join(&child)).collect();
        paths.iter().for_each(|path| thaw(path));
        for pid in cgroups::processes_in(&paths) {
            containerd::end(pid, Duration::ZERO)?;
        }
        cgroups::remove_all(&paths)
    }
}

/// Thaws the cgroups below `path`. runc freezes a container while it changes its limits, and with cgroup v1 a frozen
/// process does not die.
fn thaw(path: &Path) {
    if fs::write(path.join("freezer.state"), "THAWED").is_ok() {
        crate::state::data::entries(path).iter().for_each(|child| thaw(child));
    }
}
