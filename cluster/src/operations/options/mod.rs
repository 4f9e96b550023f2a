//! The options of the components, derived from the settings and checked before anything starts.

pub mod apiserver;
pub mod controllers;
pub mod datastore;
pub mod kubelet;
pub mod proxy;
pub mod scheduler;
#[cfg(test)]
mod tests;

use crate::host::containerd::Setup;
use crate::state::State;
use crate::state::config::etcd_args::EtcdArgs;
use crate::state::config::hints;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};

/// The options of all components that the user's flags and files influence.
pub struct ComponentOptions {
    /// The options of the control plane, which a worker ignores.
    pub control_plane: ControlPlaneOptions,
    pub kubelet: keelson_kubelet::Options,
    pub proxy: Option<proxy::Tuning>,
    pub containerd: Setup,
}

pub struct ControlPlaneOptions {
    pub api: keelson_apiserver::Options,
    pub controllers: keelson_controllers::Options,
    pub scheduler: keelson_scheduler::Options,
}

impl ComponentOptions {
    /// Builds and checks the options. `notes` gets a line for each flag or field that has no effect.
    pub fn new(layout: &Layout, state: &State, notes: &mut Vec<String>) -> Result<ComponentOptions> {
        let (api, of_api) = apiserver::options(layout, state).map_err(|error| apiserver::explain(error, state))?;
        let (mut kubelet, of_kubelet) = kubelet::options(layout, state)?;
        notes.extend(of_api.into_iter().chain(of_kubelet));
        datastore::options(layout, state)?;
        datastore::tuning(state)?;
        notes.extend(EtcdArgs::new(state)?.notes());
        let containerd = Setup::load(layout, state)?;
        for name in Setup::without_effect(state) {
            notes.push(format!(
                "{name} has no effect: configure the runtime of container-runtime-endpoint itself"
            ));
        }
        kubelet.labels.extend(kubelet::runtimes_label(&containerd));
        Ok(ComponentOptions {
            control_plane: ControlPlaneOptions {
                api,
                controllers: controllers::options(state, notes)?,
                scheduler: scheduler::options(state, notes)?,
            },
            kubelet,
            proxy: proxy::Tuning::new(state, notes)?,
            containerd,
        })
    }
}

/// Fails if a running node could not start again with `state`, because a flag or a file is invalid. It blocks.
pub fn check_restart(layout: &Layout, state: &State) -> Result<()> {
    let check = || {
        let options = ComponentOptions::new(layout, state, &mut Vec::new())?;
        if !state.is_master() {
            return Ok(());
        }
        apiserver::dry_run(layout, options.control_plane.api)
    };
    check()
        .map_err(|failure| hints::with_source(failure, &state.origins))
        .context(|| "a restart would fail")
}
