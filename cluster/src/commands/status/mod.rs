//! `keelson status`: what the cluster's process says of its components, and what the [`checks`] find now.

mod checks;

use super::{NameArgs, Output};
use crate::host::control::{self, ComponentReport, Member, Report, etcd_access};
use crate::host::data_directory;
use crate::host::progress::{Follower, Stage};
use crate::state::data::Disk;
use crate::state::layout::Layout;
use crate::state::{State, version};
use checks::{Check, Level, NodeState};
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::json;
use std::collections::BTreeMap;

/// How many nodes the text lists. Those with a problem come first.
const NODES_SHOWN_MAX: usize = 20;

#[derive(clap::Args)]
pub struct StatusArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Exit with status 1 on a warning too, such as a lost control-plane node or worker, or low space
    #[arg(long)]
    strict: bool,
}

struct Status {
    report: Report,
    is_running: bool,
    checks: Vec<Check>,
    nodes: Vec<NodeState>,
}

impl Status {
    fn gather(layout: &Layout, state: &State) -> Result<Status> {
        let running = control::ask(layout)?;
        let (mut checks, mut nodes, is_running) = (Vec::new(), Vec::new(), running.is_some());
        let mut report = running.unwrap_or_else(|| absent(layout, state));
        checks.extend(checks::of_report(&report));
        checks.extend(checks::of_files(layout, state));
        if is_running {
            let of_api;
            (of_api, nodes) = crate::host::api::block_on(async { Ok(checks::of_api(layout, state).await) })?;
            checks.extend(of_api);
        }
        report.ready &= checks.iter().all(|check| check.level != Level::Failed);
        Ok(Status {
            report,
            is_running,
            checks,
            nodes,
        })
    }

    fn at(&self, level: Level) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(move |check| check.level == level)
    }

    fn why_stopped(&self, layout: &Layout) -> String {
        if let Some(files) = self.at(Level::Failed).find(|check| check.name == "files") {
            return files.message.clone();
        }
        match Follower::open(layout).and_then(|mut lines| lines.last()) {
            Some(Stage::Failed(why) | Stage::Waiting(why)) => why,
            _ if layout.removed_marker().exists() => crate::operations::down::REMOVED.into(),
            _ => format!("`keelson up --name {}` starts it", layout.name),
        }
    }

    /// The first cause. A component's is nearer to the root than a request that fails because of it.
    fn cause(&self) -> String {
        let of_check = |check: &Check| format!("{}: {}", check.name, check.message);
        let (own, through_api): (Vec<_>, Vec<_>) = self
            .at(Level::Failed)
            .partition(|c| !["writes", "nodes"].contains(&c.name));
        let ill = self
            .report
            .components
            .iter()
            .filter(|(_, c)| !c.healthy && !c.message.is_empty());
        let mut causes = (own.into_iter().map(of_check))
            .chain(ill.map(|(name, c)| format!("{name}: {}", c.message)))
            .chain(through_api.into_iter().map(of_check));
        causes
            .next()
            .unwrap_or_else(|| "it is starting; see `keelson logs`".into())
    }
}

/// Prints the health of a machine; fails (exit code 1) when it does not serve.
pub fn run(args: &StatusArgs) -> Result<()> {
    let (layout, name) = (&Layout::new(&args.name.name)?, &args.name.name);
    let state = data_directory::existing(layout)?;
    let status = Status::gather(layout, &state)?;
    let warning = status.at(Level::Warning).next();
    match args.output {
        Output::Json => {
            let expiry = crate::state::pki::Pki::of(layout).earliest_expiry(state.role);
            let mut all = serde_json::to_value(&status.report).context(|| "encode the status")?;
            all["node"] = json!({"name": state.node_name, "role": state.role, "addresses": state.node_ips});
            all["certificatesExpire"] = expiry.map(|at| at.to_string()).into();
            all["healthy"] = (status.report.ready && warning.is_none()).into();
            (all["checks"], all["nodes"]) = (json!(status.checks), json!(status.nodes));
            all["disk"] = json!(Disk::of(&layout.data));
            println!("{all:#}");
        }
        Output::Text => print(&status, &state),
    }
    Err(Failure::new(match warning {
        _ if !status.is_running => format!("cluster {name:?} is not running: {}", status.why_stopped(layout)),
        _ if !status.report.ready => format!("cluster {name:?} is not ready: {}", status.cause()),
        Some(check) if args.strict => format!("cluster {name:?} has a warning: {}: {}", check.name, check.message),
        _ => return Ok(()),
    }))
}

fn absent(layout: &Layout, state: &State) -> Report {
    let mut pids = BTreeMap::new();
    if let Some(pid) = crate::host::containerd::running(layout) {
        pids.insert("containerd".to_owned(), pid);
    }
    let healthy = pids.contains_key("containerd");
    let containerd = ComponentReport {
        healthy,
        ..ComponentReport::default()
    };
    let mut components = BTreeMap::new();
    if state.external_runtime().is_none() {
        components.insert("containerd".to_owned(), containerd);
    }
    Report {
        name: layout.name.clone(),
        ready: false,
        optimized: version::is_optimized(),
        kubeconfig: state.own_kubeconfig(layout),
        server: state.server(),
        etcd: state.is_master().then(|| etcd_access(layout, state)),
        members: Vec::new(),
        store: None,
        pids,
        components,
    }
}

fn print(status: &Status, state: &State) {
    let r = &status.report;
    let verdict = match status.at(Level::Warning).count() {
        _ if !status.is_running => "not running".into(),
        _ if !r.ready => "not ready".into(),
        0 => "ready".into(),
        1 => "ready, 1 warning".into(),
        count => format!("ready, {count} warnings"),
    };
    println!("cluster     {} ({verdict})", r.name);
    let role = if state.is_master() { "master" } else { "worker" };
    println!("node        {} ({role}, {})", state.node_name, state.node_ip());
    println!("server      {}", r.server);
    println!("kubeconfig  {}", r.kubeconfig.display());
    if let Some(etcd) = &r.etcd {
        println!("datastore   {}", etcd.endpoint);
    }
    if !r.optimized {
        println!("{}", version::UNOPTIMIZED);
    }
    println!("\n{:<20} {:<10} MESSAGE", "CHECK", "RESULT");
    for Check { name, level, message } in &status.checks {
        println!("{name:<20} {:<10} {message}", format!("{level:?}").to_lowercase());
    }
    println!();
    println!(
        "{:<20} {:<10} {:>8} {:>9}  MESSAGE",
        "COMPONENT", "HEALTH", "PID", "RESTARTS"
    );
    for (name, c) in &r.components {
        let pid = r.pids.get(name).map(i32::to_string).unwrap_or_else(|| "-".into());
        let health = if c.healthy { "healthy" } else { "unhealthy" };
        println!("{name:<20} {health:<10} {pid:>8} {:>9}  {}", c.restarts, c.message);
    }
    print_unreadable(r);
    print_members(&r.members);
    print_nodes(&status.nodes);
}

fn print_nodes(nodes: &[NodeState]) {
    if nodes.len() < 2 {
        return;
    }
    let mut sorted: Vec<_> = nodes.iter().collect();
    sorted.sort_by_key(|node| (node.ready, node.problems.is_empty()));
    println!("\n{:<20} STATE", "NODE");
    for node in sorted.iter().take(NODES_SHOWN_MAX) {
        let state = [
            &[if node.ready { "Ready" } else { "NotReady" }.to_owned()],
            &node.problems[..],
        ]
        .concat();
        println!("{:<20} {}", node.name, state.join(","));
    }
    if let more @ 1.. = nodes.len().saturating_sub(NODES_SHOWN_MAX) {
        println!("and {more} more");
    }
}

fn print_unreadable(r: &Report) {
    if r.components.values().all(|c| c.unreadable.is_empty()) {
        return;
    }
    println!();
    println!("{:<20} UNREADABLE OBJECT", "COMPONENT");
    for (component, c) in &r.components {
        for object in &c.unreadable {
            let key = format!("{}/{}", object.namespace, object.name);
            // Some kinds allow any character in a name.
            let key = key.trim_start_matches('/').escape_debug();
            println!("{component:<20} {} {key}: {}", object.resource, object.error);
        }
        if let more @ 1.. = c.unreadable_count.saturating_sub(c.unreadable.len()) {
            println!("{component:<20} and {more} more");
        }
    }
}

/// Prints the table, if there are several masters.
fn print_members(members: &[Member]) {
    if members.len() < 2 {
        return;
    }
    println!("\n{:<20} {:<10} {:<10} ADDRESS", "MASTER", "ROLE", "REACHABLE");
    for m in members {
        let reachable = if m.reachable { "yes" } else { "no" };
        println!("{:<20} {:<10} {reachable:<10} {}", m.name, m.role, m.address);
    }
    if members.len() == 2 {
        println!("\nThe cluster depends on its leader until a third master joins.");
    }
}
