//! Sends a [`command`] to the machines of the cluster, control-plane nodes first, and stops at the first failure.

pub mod command;

use super::upgrade::order;
use crate::host::api::{self, NODES};
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::{Role, State};
use command::{
    Action, COMMAND_ANNOTATION, CommandResult, NONCE_ANNOTATION, NodeCommand, RESULT_ANNOTATION, SignedCommand,
};
use keelson_client::untyped::{self, Pages};
use keelson_client::{Client, ListParams, await_condition};
use keelson_machinery::meta;
use keelson_machinery::well_known::{REMOVED_NAMESPACE, removed_node_record};
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long one machine may take to download a binary, fail with it, and start the old one again.
const TIMEOUT: Duration = Duration::from_secs(900);
const WRITE_RETRY: Duration = Duration::from_millis(250);
/// How long one client waits for a result. Then the deadlines are checked, and a client with the current certificates
/// takes over.
const WATCH_DURATION: Duration = Duration::from_secs(10);
/// How long a control-plane node may take to serve again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// How much of a node's own account of a failure is shown.
const FAILURE_CHARS_MAX: usize = 1000;

/// Runs commands on the cluster's machines, from a control-plane node.
pub struct Rollout {
    pub layout: Layout,
    pub state: State,
    /// The workers that get no command, whatever their state is.
    pub skipped_nodes: BTreeSet<String>,
}

/// The names of the Nodes that a rollout covers, by role.
#[derive(Default)]
pub struct Machines {
    pub masters: Vec<String>,
    pub workers: Vec<String>,
    /// The Nodes that run a kubelet other than Keelson's. They take no commands.
    pub foreign: Vec<String>,
}

fn refuse_skip(name: &str) -> Failure {
    Failure::new(format!("--skip-node {name}: a control-plane node cannot be left out"))
}

impl Rollout {
    /// Prepares a rollout in the cluster `name`. Fails unless this machine is a control-plane node.
    pub fn open(name: &str) -> Result<Rollout> {
        let layout = Layout::new(name)?;
        let state = crate::host::data_directory::existing(&layout)?;
        if !state.is_master() {
            return Err(Failure::new(
                "this machine is a worker: run this on a control-plane node",
            ));
        }
        Ok(Rollout {
            layout,
            state,
            skipped_nodes: BTreeSet::new(),
        })
    }

    /// Returns a new client, because a command may have replaced the certificates of the last one.
    pub fn client(&self) -> Result<Client> {
        api::local_client(&self.layout, &self.state)
    }

    /// Leaves workers out of the rollout. It fails for an unknown name, because a typing error must not read as if the
    /// worker was left out.
    pub async fn skip(&mut self, names: &[String]) -> Result<()> {
        let client = self.client()?;
        for name in names {
            let node_path = format!("{NODES}/{}", untyped::escape(name));
            let record_path = format!(
                "/api/v1/namespaces/{REMOVED_NAMESPACE}/configmaps/{}",
                untyped::escape(&removed_node_record(name))
            );
            let node = untyped::get(&client, &node_path).await?;
            if *name == self.state.node_name || order::role(&node) == Role::Master {
                return Err(refuse_skip(name));
            }
            let is_known = self.skipped_nodes.contains(name)
                || node["metadata"]["name"] == **name
                || !untyped::get(&client, &record_path).await?.is_null();
            if !is_known {
                return Err(Failure::new(format!(
                    "--skip-node: there is no Node {name:?}: see `kubectl get nodes`. To leave out a machine whose Node \
                     was deleted, first apply a Node that has only this name"
                )));
            }
            self.skipped_nodes.insert(name.clone());
        }
        Ok(())
    }

    /// Lists the control-plane nodes and, with `with_workers`, the workers. Fails unless all can take a command now.
    pub async fn machines(&self, with_workers: bool) -> Result<Machines> {
        let client = self.client()?;
        let mut all = Machines::default();
        let mut pages = Pages::new(&client, NODES);
        if self.skipped_nodes.contains(&self.state.node_name) {
            return Err(refuse_skip(&self.state.node_name));
        }
        all.masters.push(self.state.node_name.clone());
        while let Some(nodes) = pages.next().await? {
            for (name, node) in nodes
                .iter()
                .map(|node| (meta::name(node), node))
                .filter(|(name, _)| *name != self.state.node_name)
            {
                let has = |key| meta::annotation(node, key).is_some();
                let role = order::role(node);
                let or_skip = match role {
                    Role::Master => String::new(),
                    Role::Worker => format!("; `--skip-node {name}` leaves it out"),
                };
                match role {
                    Role::Worker if !with_workers || self.skipped_nodes.contains(name) => {}
                    Role::Master if self.skipped_nodes.contains(name) => return Err(refuse_skip(name)),
                    _ if !has(order::VERSION) => all.foreign.push(name.into()),
                    _ if !order::is_ready(node) => {
                        return Err(Failure::new(format!(
                            "node {name:?} is not Ready: start it, or run `kubectl delete node {name}` if it is gone{or_skip}"
                        )));
                    }
                    _ if !has(order::COMMIT) => {
                        return Err(Failure::new(format!(
                            "node {name:?} runs a version that takes no orders: install this one there, and run `keelson upgrade`{or_skip}"
                        )));
                    }
                    Role::Master => all.masters.push(name.into()),
                    Role::Worker => all.workers.push(name.into()),
                }
            }
        }
        // A Node stays Ready for most of a minute after its machine is lost.
        let members = crate::host::control::ask(&self.layout)?
            .map(|report| report.members)
            .unwrap_or_default();
        match members
            .iter()
            .find(|member| !member.reachable || !all.masters.contains(&member.name))
        {
            Some(away) => Err(order::not_ready(&away.name)),
            None => Ok(all),
        }
    }

    /// Runs `action` on one control-plane node at a time, and then on `at_once` workers at a time. With
    /// `ca_sha256`, the workers may replace their CAs by those that have this hash.
    pub async fn run(
        &self,
        machines: &Machines,
        action: &Action,
        ca_sha256: Option<String>,
        at_once: usize,
    ) -> Result<()> {
        for batch in machines.masters.chunks(1).chain(machines.workers.chunks(at_once)) {
            let one = async |name: &String| {
                self.run_on_node(name, action, ca_sha256.clone())
                    .await
                    .context(|| format!("node {name:?}"))
            };
            futures::future::join_all(batch.iter().map(one))
                .await
                .into_iter()
                .collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// Repeats a request while this node's API server restarts.
    pub async fn with_retries<T>(&self, request: impl AsyncFn(Client) -> Result<T>) -> Result<T> {
        let began = Instant::now();
        loop {
            match request(self.client()?).await {
                Err(_) if began.elapsed() < WRITE_TIMEOUT => tokio::time::sleep(WRITE_RETRY).await,
                outcome => return outcome,
            }
        }
    }

    async fn annotate(&self, path: &str, command: Value) -> Result<()> {
        let patch = json!({"metadata": {"annotations": {COMMAND_ANNOTATION: command, RESULT_ANNOTATION: null}}});
        self.with_retries(async |client| untyped::patch(&client, path, &patch).await)
            .await
    }

    /// Waits until the node has reported the result of command `id`, and returns the failure, if there is one.
    async fn wait_for_result(&self, name: &str, id: u32, began: Instant) -> Result<Option<String>> {
        let no_response = || Some("it does not respond: see `keelson status` there".to_owned());
        while began.elapsed() <= TIMEOUT {
            let client = self.client()?;
            let by_name = ListParams::fields(format!("metadata.name={name}"));
            let ended = await_condition(&client, NODES, by_name, |nodes| {
                let node = nodes.first().copied().unwrap_or(&Value::Null);
                let result = meta::annotation(node, RESULT_ANNOTATION)
                    .and_then(|text| serde_json::from_str::<CommandResult>(text).ok());
                match result {
                    Some(result) if result.id == id => Some(result.failure),
                    _ if began.elapsed() > WRITE_TIMEOUT && !order::is_ready(node) => Some(no_response()),
                    _ => None,
                }
            });
            if let Ok(failure) = tokio::time::timeout(WATCH_DURATION, ended).await {
                return Ok(failure);
            }
        }
        Ok(no_response())
    }

    async fn run_on_node(&self, name: &str, action: &Action, ca_sha256: Option<String>) -> Result<()> {
        let began = Instant::now();
        let id = rand::random();
        let path = format!("{NODES}/{name}");
        let node = self
            .with_retries(async |client| untyped::get(&client, &path).await)
            .await?;
        let nonce = meta::annotation(&node, NONCE_ANNOTATION).unwrap_or_default();
        let command = SignedCommand {
            id,
            node: name.into(),
            nonce: nonce.chars().filter(char::is_ascii_hexdigit).take(64).collect(),
            action: action.clone(),
            ca_sha256,
            skipped_nodes: self.skipped_nodes.iter().cloned().collect(),
        };
        let command = NodeCommand::sign(&Pki::of(&self.layout), &command)?;
        self.annotate(&path, json!(command).to_string().into()).await?;
        let failure = self.wait_for_result(name, id, began).await?;
        self.annotate(&path, Value::Null).await?;
        if let Some(why) = failure {
            // The node has written it, so it must not pass for further lines of this command.
            let one_line = why
                .chars()
                .take(FAILURE_CHARS_MAX)
                .map(|character| if character == '\n' { ' ' } else { character });
            return Err(Failure::new(one_line.collect::<String>()));
        }
        println!("  {name}: done after {:.1} s", began.elapsed().as_secs_f64());
        Ok(())
    }
}
