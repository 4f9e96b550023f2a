//! Starts, enters and stops the nodes and the other processes of a local cluster.

use super::cgroups::{ClusterCgroup, HELPERS};
use super::helper::Task;
use super::ports::{self, PublishedPort};
use super::process::{in_new_namespaces, pause_command, report_ready, without_capabilities};
use super::{LocalCluster, Node, network, root_directory, uplink, user_namespace};
use crate::host::{api, child};
use crate::state::data::delete;
use crate::state::layout::private_dir;
use keelson_print::println;
use keelson_stdx::failure::{Context, Result};
use nix::sched::{CloneFlags, unshare};
use rustix::fs::{Mode, OFlags};
use std::ffi::OsString;
use std::path::PathBuf;

/// The variables that describe the user's login or this machine, and would mislead a process in a node.
const MACHINE_VARIABLES: [&str; 7] = [
    "DBUS_SESSION_BUS_ADDRESS",
    "INVOCATION_ID",
    "JOURNAL_STREAM",
    "KEELSON_TOKEN",
    "KEELSON_URL",
    "NOTIFY_SOCKET",
    "XDG_RUNTIME_DIR",
];

impl LocalCluster {
    /// Kills all processes of a node.
    pub fn kill_node(&self, node: Node) -> Result<()> {
        let killed = self.first_process(node).kill();
        // A frozen process keeps the first one from ending until it is thawed.
        ClusterCgroup::load(self).map_or(killed, |cgroup| cgroup.remove(Some(node)))
    }

    /// Kills all processes of the cluster. The kernel then removes their mounts, links and rules.
    pub fn kill(&self) -> Result<()> {
        self.nodes().into_iter().try_for_each(|node| self.kill_node(node))?;
        [self.forwarder(), self.uplink(), self.router()]
            .iter()
            .try_for_each(|process| process.kill())?;
        ClusterCgroup::load(self).map_or(Ok(()), |cgroup| cgroup.remove(None))
    }
}

/// Does a task in the helper's process.
pub fn perform(cluster: &LocalCluster, task: Task) -> Result<()> {
    match task {
        Task::StartNetwork => start_network(cluster),
        Task::Publish(ports) => {
            ClusterCgroup::load(cluster)?.join(HELPERS)?;
            cluster.forwarder().kill()?;
            cluster
                .forwarder()
                .spawn_until_ready(&mut Task::Forward(ports).command(cluster)?)
        }
        Task::Forward(ports) => forward(cluster, &ports),
        Task::Boot(node, shared) => {
            become_root(cluster)?;
            Task::CreateNamespaces(node, shared).run(cluster)?;
            network::add_node(cluster, node)
        }
        Task::CreateNamespaces(node, shared) => create_namespaces(cluster, node, shared),
        Task::Init(node, shared) => {
            rustix::process::umask(Mode::from_raw_mode(0o022));
            rustix::system::sethostname(node.to_string().as_bytes()).context(|| "set the host name")?;
            root_directory::enter(cluster, node, &shared)?;
            Err(keelson_process::program::become_tool(&mut pause_command()?)).context(|| "run catatonit")
        }
        Task::SetConnected(node, is_connected) => {
            become_root(cluster)?;
            network::set_connected(cluster, node, is_connected)
        }
        Task::Execute(node, command_line) => std::process::exit(execute(cluster, node, &command_line)?),
        // The files of containers belong to subordinate IDs, so only root of a user namespace can delete those.
        Task::Delete => delete::local_cluster_directory(&cluster.directory).or_else(|error| {
            if !cluster.is_rootless {
                return Err(error);
            }
            user_namespace::enter_new()?;
            delete::local_cluster_directory(&cluster.directory)
        }),
    }
}

fn become_root(cluster: &LocalCluster) -> Result<()> {
    if cluster.is_rootless {
        cluster.router().enter("user")?;
    }
    Ok(())
}

fn start_network(cluster: &LocalCluster) -> Result<()> {
    if cluster.is_up() {
        ClusterCgroup::load(cluster)?.join(HELPERS)?;
        become_root(cluster)?;
    } else {
        // Nodes that have outlived their router have no network.
        cluster.kill()?;
        private_dir(&cluster.run_directory())?;
        ClusterCgroup::create(cluster)?;
        if cluster.is_rootless {
            user_namespace::enter_new()?;
        }
        let mut command = pause_command()?;
        in_new_namespaces(&mut command, CloneFlags::CLONE_NEWNET);
        // pasta drops its capabilities, and then cannot open the namespace of a process that has more.
        cluster.router().spawn(without_capabilities(&mut command))?;
        network::create_router(cluster).or_else(|error| cluster.router().kill().and(Err(error)))?;
    }
    if let Err(error) = uplink::start(cluster) {
        println!(
            "  warning: the nodes cannot pull images or reach other machines: {error}; then run `keelson up` again"
        );
    }
    Ok(())
}

fn forward(cluster: &LocalCluster, published: &[PublishedPort]) -> Result<()> {
    let listeners = published.iter().map(PublishedPort::bind).collect::<Result<_>>()?;
    become_root(cluster)?;
    cluster.router().enter("net")?;
    report_ready()?;
    api::block_on(ports::forward(listeners, Node::CONTROL_PLANE.address()))
}

fn create_namespaces(cluster: &LocalCluster, node: Node, shared: Vec<PathBuf>) -> Result<()> {
    let cgroup = ClusterCgroup::load(cluster)?;
    // The cgroup that a process is in becomes the root of its new cgroup namespace.
    cgroup.join(&node.to_string())?;
    unshare(CloneFlags::CLONE_NEWCGROUP | CloneFlags::CLONE_NEWPID).context(|| "create the namespaces of a node")?;
    cgroup.join_node(node)?;
    let others =
        CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWUTS | CloneFlags::CLONE_NEWIPC;
    let mut command = Task::Init(node, shared).command(cluster)?;
    cluster
        .first_process(node)
        .spawn_until_ready(in_new_namespaces(&mut command, others))
}

fn execute(cluster: &LocalCluster, node: Node, command_line: &[OsString]) -> Result<i32> {
    let directory_path = std::env::current_dir();
    let directory = rustix::fs::open(".", OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    ClusterCgroup::load(cluster)?.join_node(node)?;
    become_root(cluster)?;
    // The mount namespace comes last, because it changes /proc.
    for kind in ["net", "uts", "ipc", "cgroup", "pid", "mnt"] {
        cluster.first_process(node).enter(kind)?;
    }
    // Relative paths must name the user's files, even in a directory that the node does not have.
    if directory_path.and_then(std::env::set_current_dir).is_err()
        && let Ok(directory) = directory
    {
        rustix::process::fchdir(directory).context(|| "enter the working directory")?;
    }
    // In a user namespace, the ID of the user of sudo would mean somebody else.
    for name in MACHINE_VARIABLES
        .into_iter()
        .chain(cluster.is_rootless.then_some("SUDO_UID"))
    {
        // SAFETY: a helper has no other thread.
        unsafe { std::env::remove_var(name) };
    }
    child::run(command_line, &[("USER", "root".into())])
}
