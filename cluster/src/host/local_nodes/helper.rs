//! Runs a task in a new process of this binary, which may then change its namespaces and cgroups.
//!
//! The task travels in a variable. Other users could read a token among the arguments, and systemd-run may expand them.

use super::ports::PublishedPort;
use super::{LocalCluster, Node, cgroups, lifecycle};
use keelson_process::program::own_binary;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};

const ARGUMENT: &str = "local-cluster-helper";
const VARIABLE: &str = "KEELSON_LOCAL_CLUSTER_TASK";

/// What a helper does.
#[derive(Deserialize, Serialize)]
pub enum Task {
    /// Starts the router and the uplink, unless they run.
    StartNetwork,
    /// Replaces the forwarder.
    Publish(Vec<PublishedPort>),
    /// Becomes the forwarder.
    Forward(Vec<PublishedPort>),
    /// Starts a node that is off, with these directories of the machine.
    Boot(Node, Vec<PathBuf>),
    /// Creates the namespaces of a node.
    CreateNamespaces(Node, Vec<PathBuf>),
    /// Becomes the first process of a node.
    Init(Node, Vec<PathBuf>),
    /// Connects a node to the network, or cuts it off.
    SetConnected(Node, bool),
    /// Runs a command in a node, and exits as it does.
    Execute(Node, Vec<OsString>),
    /// Deletes the directory of the stopped cluster.
    Delete,
}

impl Task {
    /// Returns the command that starts the helper.
    pub fn command(&self, cluster: &LocalCluster) -> Result<Command> {
        let binary = own_binary()?;
        let changes_cgroup = matches!(
            self,
            Task::StartNetwork | Task::Publish(_) | Task::Boot(..) | Task::Execute(..)
        );
        let mut command = Command::new(&binary);
        if changes_cgroup && cgroups::uses_scope(cluster) {
            command = cgroups::scope_command(cluster);
            command.arg(&binary);
        }
        let task = serde_json::to_string(&(cluster, self)).context(|| "describe a helper's task")?;
        command.args([ARGUMENT, &cluster.name]).env(VARIABLE, task);
        Ok(command)
    }

    /// Runs the helper to its end. What it prints goes to the user.
    pub fn run(&self, cluster: &LocalCluster) -> Result<()> {
        output(self.command(cluster)?.stdout(Stdio::inherit())).map(drop)
    }
}

/// Runs a helper to its end, and returns what it has printed. Its error becomes the failure.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .context(|| format!("run {}", command.get_program().display()))?;
    match String::from_utf8_lossy(&output.stderr).as_ref() {
        _ if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        "" => Err(Failure::new(format!("a command in a node failed ({})", output.status))),
        error => Err(failure(error)),
    }
}

/// Returns the failure that a helper has printed.
pub(super) fn failure(printed: &str) -> Failure {
    Failure::new(printed.trim().trim_start_matches("keelson: "))
}

/// Does the task of this process, if it is a helper. Call it before any thread starts.
pub fn run_own_task() -> Option<Result<()>> {
    let task = std::env::var(VARIABLE).ok()?;
    if std::env::args_os().nth(1)? != ARGUMENT {
        return None;
    }
    // SAFETY: there is no other thread yet.
    unsafe { std::env::remove_var(VARIABLE) };
    let parsed = serde_json::from_str(&task).context(|| format!("parse ${VARIABLE}"));
    Some(parsed.and_then(|(cluster, task)| lifecycle::perform(&cluster, task)))
}
