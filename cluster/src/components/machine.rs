//! Keeps what pods need of the machine: the cgroup, the standard paths, the link with its routes, the kernel's settings
//! and the CNI configuration. Other programs and people undo such things.

use super::Context;
use crate::components::supervisor::Trouble;
use crate::host::{cgroups, kernel_settings, network, standard_paths};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_process::machine;
use keelson_stdx::failure::{Context as _, Result};
use std::time::Duration;

const NAME: &str = "machine";
/// A look takes a few reads in `/proc`.
const CHECK: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_secs(1);

/// Sets all of it up, before any component starts. One failure does not keep the other steps from being tried.
pub fn prepare(layout: &Layout, state: &State) -> Result<()> {
    let steps = [
        cgroups::create(&layout.cgroup_parent()),
        standard_paths::mount(layout),
        repair(layout, state),
    ];
    kernel_settings::tune(layout);
    steps.into_iter().collect()
}

fn repair(layout: &Layout, state: &State) -> Result<()> {
    if !network::is_whole(layout, state) {
        network::create(layout, state)?;
    }
    kernel_settings::set(layout, &state.cluster.pod_cidrs)?;
    // It holds the MTU of the link that has the address.
    match state.absent_address() {
        None => network::write_cni(layout, state),
        Some(_) => Ok(()),
    }
}

/// What the node lacks while it waits for its address.
pub fn waiting_for_address(state: &State) -> Option<String> {
    let ip = state.absent_address()?;
    let other = machine::default_address(ip.is_ipv4()).map_or("ADDRESS".into(), |other| other.to_string());
    Some(format!(
        "waiting for the node's address {ip}: bring its link up, or run `keelson up --node-ip {other}`"
    ))
}

pub fn start(ctx: &Context) {
    let own = ctx.clone();
    ctx.supervisor
        .set_trouble(NAME, waiting_for_address(&ctx.state).map(Trouble::Passing));
    ctx.supervisor.run_until_stop(NAME, move || keep(own.clone()));
}

async fn keep(ctx: Context) -> Result<()> {
    loop {
        let Context { layout, state, .. } = ctx.clone();
        let repaired = tokio::task::spawn_blocking(move || repair(&layout, &state));
        let trouble = match repaired.await.context(|| "repair the machine's network")? {
            Ok(()) => waiting_for_address(&ctx.state).map(Trouble::Passing),
            Err(error) => Some(Trouble::Lasting(error.to_string())),
        };
        let pause = if trouble.is_some() { RETRY } else { CHECK };
        ctx.supervisor.set_trouble(NAME, trouble);
        tokio::time::sleep(pause).await;
    }
}
