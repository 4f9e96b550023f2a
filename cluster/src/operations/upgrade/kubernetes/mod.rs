//! Changes the Kubernetes version of a running cluster, up or down.
//!
//! The version is one of the signed [cluster settings](crate::operations::cluster_settings). The command only publishes
//! it. Each machine then restarts its process by itself, control-plane nodes one at a time, so an interrupted command or a
//! machine that is down leaves no cluster in between.

mod behavior;
mod cleanup;
mod review;

use crate::host::api::{NODES, block_on};
use crate::host::lock;
use crate::operations::rollout::Rollout;
use crate::operations::{cluster_settings, options};
use crate::state::State;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use keelson_client::untyped::Pages;
use keelson_client::{Client, ListParams, await_condition};
use keelson_machinery::meta;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_upstream::{Features, KubernetesVersion};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// The annotation in which a machine publishes its [`Report`] when it has become ready.
pub const REPORT_ANNOTATION: &str = "keelson.io/kubernetes";

/// How long the command waits for one machine. It exceeds the time for which a lost control-plane node holds up the others.
const MACHINE_TIMEOUT: Duration = Duration::from_secs(900);
/// How long it waits for one machine before it says so.
const NOTICE_DELAY: Duration = Duration::from_secs(15);

/// What a machine says about Kubernetes versions. They are text, because a later binary knows further ones.
#[derive(Serialize, Deserialize)]
pub struct Report {
    current: String,
    /// The versions that its binary knows, and with which its flags let it start.
    possible: Vec<String>,
}

impl Report {
    /// Returns the report of this machine.
    pub fn new(layout: &Layout, state: &State) -> Report {
        let has_flags = !state.apiserver_args.is_empty() || !state.master.kube_scheduler_arg.is_empty();
        let possible =
            KubernetesVersion::all().filter(|version| !has_flags || features_in(*version, layout, state).is_ok());
        Report {
            current: state.cluster.kubernetes().into(),
            possible: possible.map(String::from).collect(),
        }
    }

    fn from_node(node: &Value) -> Option<Report> {
        serde_json::from_str(meta::annotation(node, REPORT_ANNOTATION)?).ok()
    }
}

/// Returns the features that this machine's API server would have. It fails if a flag does not fit that version.
fn features_in(version: KubernetesVersion, layout: &Layout, state: &State) -> Result<Features> {
    let mut state = state.clone();
    state.cluster.kubernetes_version = Some(version);
    options::scheduler::options(&state, &mut Vec::new())?;
    let (api, _) =
        options::apiserver::options(layout, &state).map_err(|error| options::apiserver::explain(error, &state))?;
    Ok(api.features)
}

/// Takes the cluster to `target`, and returns when all machines speak it. With `check_only`, nothing is changed.
pub fn change(layout: &Layout, target: KubernetesVersion, check_only: bool, skipped_nodes: &[String]) -> Result<()> {
    let mut rollout = Rollout::open(&layout.name)?;
    if lock::holder(layout)?.is_none() {
        return Err(Failure::new(format!(
            "cluster {:?} is not up: run `keelson up`",
            layout.name
        )));
    }
    let _lock = lock::command(layout, "upgrade")?;
    options::check_restart(layout, &rollout.state)?;
    block_on(async {
        rollout.skip(skipped_nodes).await?;
        let machines = rollout.machines(true).await?;
        let names = [machines.masters, machines.workers].concat();
        let client = rollout.client()?;
        let state = &rollout.state;
        let current = state.cluster.kubernetes();
        let features =
            features_in(target, layout, state).context(|| format!("this machine cannot start as {target}"))?;
        let unchanged_machines = check_machines(&client, &names, target).await?;
        if current != target {
            review::run(&client, &features_in(current, layout, state)?, &features).await?;
        }
        if check_only {
            if current == target && !unchanged_machines.is_empty() {
                println!(
                    "the cluster is set to Kubernetes {target}, but these nodes have not changed yet: {}",
                    unchanged_machines.join(", ")
                );
            } else if current == target {
                println!("the cluster speaks Kubernetes {target} already");
            } else {
                println!("the cluster can go from Kubernetes {current} to {target}");
            }
            return Ok(());
        }
        if current != target {
            let mut settings = state.cluster.clone();
            settings.kubernetes_version = Some(target);
            settings.generation = settings.generation.saturating_add(1);
            println!("going from Kubernetes {current} to {target}; containers keep running");
            let keys = Pki::of(layout);
            rollout
                .with_retries(async |client| cluster_settings::publish(&client, &keys, &settings).await)
                .await?;
        }
        for name in &names {
            wait_for_machine(&client, name, target).await?;
        }
        let cleaned = rollout
            .with_retries(async |client| cleanup::run(&client, &features).await)
            .await;
        cleaned
            .context(|| format!("all machines speak {target}, but the cleanup has failed; run this command again"))?;
        println!("the cluster speaks Kubernetes {target}");
        Ok(())
    })
}

/// Fails if a machine cannot speak `target`. Returns the names of those that do not speak it yet.
async fn check_machines(client: &Client, names: &[String], target: KubernetesVersion) -> Result<Vec<String>> {
    let mut unchanged = Vec::new();
    let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let mut pages = Pages::new(client, NODES);
    while let Some(nodes) = pages.next().await? {
        for node in nodes.iter().filter(|node| names.contains(meta::name(node))) {
            let remedy = match Report::from_node(node) {
                Some(report) if report.possible.contains(&target.to_string()) => {
                    if report.current != target.to_string() {
                        unchanged.push(meta::name(node).to_owned());
                    }
                    continue;
                }
                Some(_) => {
                    "its binary or a setting does not allow that; on a control-plane node, `--check` there names the cause"
                }
                None => "first run `keelson upgrade --all`",
            };
            return Err(Failure::new(format!(
                "node {:?} cannot speak Kubernetes {target}: {remedy}",
                meta::name(node)
            )));
        }
    }
    Ok(unchanged)
}

async fn wait_for_machine(client: &Client, name: &str, target: KubernetesVersion) -> Result<()> {
    let by_name = ListParams::fields(format!("metadata.name={name}"));
    let has_arrived =
        |node: &&Value| Report::from_node(node).is_some_and(|report| report.current == target.to_string());
    // A Node that is deleted meanwhile is not waited for.
    let arrival = await_condition(client, NODES, by_name, |nodes| {
        nodes.iter().all(has_arrived).then_some(())
    });
    let arrival_with_notice = async {
        let mut arrival = std::pin::pin!(arrival);
        if tokio::time::timeout(NOTICE_DELAY, &mut arrival).await.is_err() {
            println!(
                "  {name}: still waiting; see `keelson status` there. If it is a worker that is down, interrupt this and add --skip-node {name}"
            );
            arrival.await;
        }
    };
    tokio::time::timeout(MACHINE_TIMEOUT, arrival_with_notice)
        .await
        .map_err(|_| {
            Failure::new(format!(
                "node {name:?} has not become ready as {target}: see `keelson status` there, and run this command again"
            ))
        })?;
    println!("  {name}: done");
    Ok(())
}
