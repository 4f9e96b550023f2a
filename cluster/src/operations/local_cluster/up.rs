//! Starts whatever a local cluster lacks: its network, its published ports and its nodes.

use super::record::Record;
use super::{images, in_parallel, run, settings, state_of, subcommand};
use crate::host::local_nodes::helper::{self, Task};
use crate::host::local_nodes::ports::PublishedPort;
use crate::host::local_nodes::{LocalCluster, NODES_MAX, Node, requirements};
use crate::host::{api, kubeconfig};
use crate::state::State;
use crate::state::config::{CommandLine, Settings};
use crate::state::data::delete;
use crate::state::layout::{DATA_ROOT, Layout};
use crate::state::pki::Pki;
use keelson_client::untyped;
use keelson_print::{eprintln, println};
use keelson_process::program::own_binary;
use keelson_stdx::failure::{Context, Failure, Result};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// The ports from which that of the API server is drawn. They are clear of node ports and of outgoing connections.
const API_PORTS: Range<u16> = 20_000..30_000;
/// Where a worker finds its token. Other users could read it on a command line.
const TOKEN_FILE: &str = "/etc/keelson-token";

/// What `keelson up` requests. What it leaves out stays as it is.
#[derive(Default)]
pub struct Request {
    pub nodes: Option<u8>,
    pub ports: Option<Vec<PublishedPort>>,
    pub settings: CommandLine,
    /// The flags that restore or repair the control-plane node.
    pub recovery_flags: Vec<String>,
}

/// A cluster whose nodes are Ready.
pub struct Started {
    /// The state of the control-plane node.
    pub state: State,
    pub ports: Vec<PublishedPort>,
    pub is_new: bool,
}

/// Creates or starts the cluster. A first start that fails leaves nothing behind.
pub fn apply(cluster: &LocalCluster, request: &Request) -> Result<Started> {
    let layout = Layout::new(&cluster.name)?;
    let settings = settings::check(&layout, &request.settings)?;
    if !cluster.exists() {
        check_name_is_free(cluster, &layout, &settings)?;
    }
    requirements::check(cluster)?;
    let _lock = cluster.lock()?;
    let is_new = crate::state::data::entries(&cluster.directory).is_empty();
    let was_up = cluster.is_up();
    match start(cluster, request, &settings) {
        Ok(ports) => Ok(Started {
            state: control_plane_state(cluster)?,
            ports,
            is_new,
        }),
        Err(failure) => {
            let undone = if is_new {
                cluster.kill().and_then(|()| super::delete(cluster))
            } else if !was_up && !cluster.is_on(Node::CONTROL_PLANE) {
                cluster.kill()
            } else {
                Ok(())
            };
            undone.unwrap_or_else(|error| eprintln!("keelson: undo the start: {error}"));
            Err(failure)
        }
    }
}

/// Fails if the name may be that of this machine's own cluster. A user who forgets sudo must not lose its context.
fn check_name_is_free(cluster: &LocalCluster, layout: &Layout, settings: &Settings) -> Result<()> {
    let name = &cluster.name;
    let kubeconfig = settings.kubeconfig.clone().unwrap_or_else(kubeconfig::default_path);
    // Only root can look into the directory of the machine's clusters.
    let is_likely = cluster.is_rootless && Path::new(DATA_ROOT).exists() && name == "keelson";
    let reason = if is_likely {
        "root has a cluster on this machine: to start that one, run the command with sudo".to_owned()
    } else if layout.data.symlink_metadata().is_ok() {
        format!("this machine itself is a node of the cluster {name:?}, which takes neither --nodes nor --publish")
    } else if kubeconfig::has_context(&kubeconfig, name) {
        format!(
            "{} has the context {name:?} of another cluster: if that is gone, run `kubectl config delete-context {name}`",
            kubeconfig.display()
        )
    } else if !crate::state::data::entries(&cluster.directory).is_empty() && !cluster.exists() {
        format!("{} has files that belong to no cluster", cluster.directory.display())
    } else {
        return Ok(());
    };
    Err(Failure::new(format!(
        "{reason}. For a new local cluster, choose another --name"
    )))
}

fn control_plane_state(cluster: &LocalCluster) -> Result<State> {
    state_of(cluster, Node::CONTROL_PLANE).ok_or_else(|| {
        Failure::new(format!(
            "{} has no state: run `keelson up --name {}`",
            Node::CONTROL_PLANE,
            cluster.name
        ))
    })
}

/// Starts everything, and returns the published ports.
fn start(cluster: &LocalCluster, request: &Request, settings: &Settings) -> Result<Vec<PublishedPort>> {
    let present = cluster.nodes().last().map_or(1, |node| node.0);
    let count = request.nodes.unwrap_or(present);
    if count < present {
        return Err(Failure::new(format!(
            "--nodes {count}: the cluster has {present} nodes, with their volumes. `keelson node off` stops one, and \
             `keelson down --purge` deletes all"
        )));
    }
    let known_port = state_of(cluster, Node::CONTROL_PLANE).map(|state| state.api_port);
    let api_port = choose_api_port(settings, known_port, present > 1)?;
    let mut record = Record::load(cluster)?;
    // With these directories, the next command completes a first start that was interrupted.
    if !cluster.exists() {
        for root in (1..=count).map(|number| cluster.path_in(Node(number), "/")) {
            std::fs::create_dir_all(&root).context(|| format!("create {}", root.display()))?;
        }
    }

    Task::StartNetwork.run(cluster)?;
    let ports = request.ports.clone().unwrap_or_else(|| record.ports.clone());
    let was_publishing = cluster.is_publishing();
    if !was_publishing || ports != record.ports || known_port != Some(api_port) {
        if let Err(failure) = publish(cluster, api_port, &ports) {
            if was_publishing {
                publish(cluster, known_port.unwrap_or(api_port), &record.ports)?;
            }
            return Err(failure);
        }
        for port in record.ports.iter().filter(|port| !ports.contains(port)) {
            println!("  no longer published: {port}");
        }
        record.ports = ports;
        record.save(cluster)?;
    }

    let mut command_line = request.settings.clone();
    command_line.set("api-port", &api_port.to_string());
    let flags = [command_line.flags(|_| true), request.recovery_flags.clone()].concat();
    boot(cluster, Node::CONTROL_PLANE, settings.kubeconfig.as_deref())?;
    let mut command = subcommand(cluster, Node::CONTROL_PLANE, "up", &flags)?;
    // A restore may prompt for its passphrase.
    if let Err(failure) = helper::output(command.stdin(Stdio::inherit()).stdout(Stdio::inherit())) {
        if let Some(state) = state_of(cluster, Node::CONTROL_PLANE).filter(|state| state.api_port != api_port) {
            publish(cluster, state.api_port, &record.ports)?;
        }
        return Err(failure);
    }

    // The node writes the context too, but may not see the user's kubeconfig.
    let layout = cluster.layout(Node::CONTROL_PLANE)?;
    crate::operations::up::merge_kubeconfigs(&layout, &control_plane_state(cluster)?, !was_publishing);

    let workers: Vec<Node> = (2..=count).map(Node).collect();
    let worker_flags = request.settings.flags(settings::is_for_all_nodes);
    in_parallel(&workers, |node| turn_on(cluster, node, &worker_flags))?;
    Ok(record.ports)
}

fn choose_api_port(settings: &Settings, known: Option<u16>, has_workers: bool) -> Result<u16> {
    match (settings.api_port.filter(|port| *port != 0), known) {
        (Some(wanted), Some(known)) if wanted != known && has_workers => Err(Failure::new(format!(
            "--api-port: the workers use port {known}. For a second one, add {wanted}:{known} to your ports of --publish"
        ))),
        (Some(port), _) | (None, Some(port)) => Ok(port),
        (None, None) => API_PORTS
            .map(|_| rand::random_range(API_PORTS))
            .find(|port| PublishedPort::for_api(*port).bind().is_ok())
            .ok_or_else(|| Failure::new("no port of 127.0.0.1 is free: name one with --api-port")),
    }
}

fn publish(cluster: &LocalCluster, api_port: u16, ports: &[PublishedPort]) -> Result<()> {
    Task::Publish([&[PublishedPort::for_api(api_port)], ports].concat()).run(cluster)
}

/// Starts a node's first process unless it is on, and connects it to the network.
fn boot(cluster: &LocalCluster, node: Node, kubeconfig: Option<&Path>) -> Result<()> {
    if cluster.is_on(node) {
        return Task::SetConnected(node, true).run(cluster);
    }
    // The node needs these wherever they are.
    let files = [
        own_binary()?,
        kubeconfig.map_or_else(kubeconfig::default_path, Path::to_owned),
    ];
    let directories = files
        .iter()
        .filter_map(|file| file.parent())
        .map(PathBuf::from)
        .chain(std::env::home_dir());
    let shared = directories
        .filter_map(|directory| directory.canonicalize().ok())
        .collect();
    cluster.kill_node(node)?;
    Task::Boot(node, shared)
        .run(cluster)
        .or_else(|error| cluster.kill_node(node).and(Err(error)))
}

/// Starts a node, joins it if it is a new worker, and returns when it is Ready. The caller holds the cluster's lock.
pub fn turn_on(cluster: &LocalCluster, node: Node, flags: &[String]) -> Result<()> {
    if node != Node::CONTROL_PLANE {
        super::require_on(cluster, Node::CONTROL_PLANE)?;
    }
    let control_plane = control_plane_state(cluster)?;
    boot(cluster, node, control_plane.kubeconfig.as_deref())?;
    let removed_marker = cluster.layout(node)?.removed_marker();
    let needs_join = || node != Node::CONTROL_PLANE && (state_of(cluster, node).is_none() || removed_marker.exists());
    let started = if needs_join() {
        Ok(())
    } else {
        run(cluster, node, "up", flags).map(drop)
    };
    // A worker learns only at its start that its Node was deleted while it was off.
    if needs_join() {
        join(cluster, node, &control_plane)?;
    } else {
        started?;
    }
    images::catch_up(cluster, node)
}

fn join(cluster: &LocalCluster, node: Node, control_plane: &State) -> Result<()> {
    images::mark_outdated(cluster, node)?;
    println!("  joining {node}");
    // A restored backup or an interrupted join may have left a Node, whose name could not be taken.
    api::block_on(async {
        let keys = Pki::of(&cluster.layout(Node::CONTROL_PLANE)?);
        let admin = api::admin_at(
            &PublishedPort::for_api(control_plane.api_port).address.to_string(),
            &keys,
        )?;
        untyped::delete(&admin, &format!("{}/{node}", api::NODES)).await
    })?;
    let join_line = run(cluster, Node::CONTROL_PLANE, "token", &["create", "--ttl=10m"])?;
    let token = join_line.split_whitespace().next_back().unwrap_or_default();
    let token_file = cluster.path_in(node, TOKEN_FILE);
    keelson_stdx::atomic::write_unsynced(&token_file, token.as_bytes(), keelson_stdx::atomic::PRIVATE)
        .context(|| format!("write {}", token_file.display()))?;
    let mut arguments = vec![
        control_plane.public_address().to_string(),
        format!("--token-file={TOKEN_FILE}"),
    ];
    arguments.extend(settings::flags_for_new_worker(control_plane));
    let joined = run(cluster, node, "join", &arguments);
    delete::scratch(&token_file).and(joined).map(drop)
}

/// Adds a worker to a running cluster. The caller holds the cluster's lock.
pub fn add_node(cluster: &LocalCluster) -> Result<Node> {
    let present = cluster.nodes();
    let free = (2..=NODES_MAX).map(Node).find(|node| !present.contains(node));
    let node = free.ok_or_else(|| Failure::new(format!("a local cluster has at most {NODES_MAX} nodes")))?;
    turn_on(cluster, node, &[]).map(|()| node)
}
