//! `keelson status`.

use crate::cli::Output;
use crate::control::{self, ComponentReport, EtcdAccess, Report};
use crate::fail::{Context, Failure, Result};
use crate::layout::Layout;
use crate::state::State;
use keelson_print::println;
use std::collections::BTreeMap;

/// Prints the health of a cluster; fails (exit code 1) when it is not up or not ready.
pub fn run(layout: &Layout, output: Output) -> Result<()> {
    crate::preflight::root()?;
    let Some(state) = State::load(layout)? else {
        return Err(Failure::new(format!(
            "there is no cluster {:?}: `keelson up --name {}` makes it",
            layout.name, layout.name
        )));
    };
    let up = control::ask(layout)?;
    let report = up.clone().unwrap_or_else(|| absent(layout, &state));
    let expiry = crate::pki::Pki::of(layout).earliest_expiry(state.role);
    match output {
        Output::Json => {
            let mut all = serde_json::to_value(&report).context(|| "encode the status")?;
            all["node"] = serde_json::json!({"name": state.node_name, "role": state.role, "addresses": state.node_ips});
            all["certificatesExpire"] = expiry.map(|at| at.to_string()).into();
            println!("{all:#}");
        }
        Output::Text => print(&report, &state, expiry, up.is_some()),
    }
    match up {
        None => Err(Failure::new(format!(
            "cluster {:?} is not running: `keelson up --name {}` starts it",
            layout.name, layout.name
        ))),
        Some(r) if !r.ready => Err(Failure::new(format!("cluster {:?} is not ready", layout.name))),
        Some(_) => Ok(()),
    }
}

/// Where to reach the datastore of a cluster, whether it runs or not.
pub fn etcd_access(layout: &Layout, state: &State) -> EtcdAccess {
    let pki = layout.pki();
    EtcdAccess {
        endpoint: format!("https://127.0.0.1:{}", state.etcd_port),
        ca: pki.join("etcd-ca.crt"),
        cert: pki.join("etcd-client.crt"),
        key: pki.join("etcd-client.key"),
    }
}

fn absent(layout: &Layout, state: &State) -> Report {
    let mut pids = BTreeMap::new();
    if let Some(pid) = crate::containerd::running(layout) {
        pids.insert("containerd".to_owned(), pid);
    }
    let healthy = pids.contains_key("containerd");
    let containerd = ComponentReport {
        healthy,
        ..ComponentReport::default()
    };
    Report {
        name: layout.name.clone(),
        ready: false,
        kubeconfig: state.own_kubeconfig(layout),
        server: state.server(),
        etcd: state.is_master().then(|| etcd_access(layout, state)),
        members: Vec::new(),
        pids,
        components: BTreeMap::from([("containerd".to_owned(), containerd)]),
    }
}

fn print(r: &Report, state: &State, expiry: Option<jiff::Timestamp>, up: bool) {
    println!(
        "cluster     {} ({})",
        r.name,
        if r.ready {
            "ready"
        } else if up {
            "not ready"
        } else {
            "not running"
        }
    );
    let role = if state.is_master() { "master" } else { "worker" };
    println!("node        {} ({role}, {})", state.node_name, state.node_ip());
    println!("server      {}", r.server);
    println!("kubeconfig  {}", r.kubeconfig.display());
    if let Some(etcd) = &r.etcd {
        println!("datastore   {}", etcd.endpoint);
    }
    if let Some(at) = expiry {
        println!("expiry      {at} (earliest certificate; renewed automatically)");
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
    crate::masters::status::print(&r.members);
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
