//! Keeps what pods need of the machine: the cgroup, the standard places, the link with its routes, the kernel's settings
//! and the CNI configuration. Other programs and people undo such things.

use super::Context;
use crate::components::supervisor::Trouble;
use crate::host::standard_node::cni_plugins;
use crate::host::standard_node::kubelet_process::KubeletProcess;
use crate::host::{kernel_settings, network, runtime, standard_node};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_process::machine;
use keelson_stdx::failure::Result;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "machine";
/// A look takes a few reads in `/proc`.
const CHECK: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_secs(1);

/// Sets all of it up, before any component starts. One failure does not keep the other steps from being tried.
pub fn prepare(layout: &Layout, state: &State) -> Result<()> {
    if !state.cluster.has_own_cni() {
        kernel_settings::load_bridge_filter();
    }
    let steps = [standard_node::claim(layout, state), repair(layout, state)];
    kernel_settings::tune(layout);
    steps.into_iter().collect()
}

fn repair(layout: &Layout, state: &State) -> Result<()> {
    if !network::is_whole(layout, state) {
        network::create(layout, state)?;
    }
    kernel_settings::set(layout, state)?;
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

/// Provides what only add-ons need, so a failure does not make the node unhealthy.
fn serve_add_ons(layout: &Layout, state: &State, kubelet_process: &mut KubeletProcess) -> Result<()> {
    if standard_node::is_standard(layout) {
        kubelet_process.ensure(layout, &runtime::socket(layout, state))?;
    }
    if standard_node::cni::is_claimed(layout) {
        cni_plugins::copy(cni_plugins::DIRECTORY.as_ref(), cni_plugins::Selection::All)?;
    }
    Ok(())
}

async fn keep(ctx: Context) -> Result<()> {
    let kubelet_process = Arc::new(Mutex::new(KubeletProcess::default()));
    let mut last_warning = None;
    loop {
        let kubelet_process = kubelet_process.clone();
        let served = ctx.unblock(move |layout, state| serve_add_ons(layout, state, &mut kubelet_process.lock()));
        let warning = served.await.err().map(|error| error.to_string());
        if let Some(error) = warning.as_ref().filter(|_| warning != last_warning) {
            tracing::warn!(error, "prepare the machine for add-ons");
        }
        last_warning = warning;
        let trouble = match ctx.unblock(repair).await {
            Ok(()) => waiting_for_address(&ctx.state).map(Trouble::Passing),
            Err(error) => Some(Trouble::Lasting(error.to_string())),
        };
        let pause = if trouble.is_some() { RETRY } else { CHECK };
        ctx.supervisor.set_trouble(NAME, trouble);
        tokio::time::sleep(pause).await;
    }
}
