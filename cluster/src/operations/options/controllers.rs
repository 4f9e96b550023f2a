//! The options of the controller manager under `keelson up`.

use crate::state::State;
use keelson_controllers::Options;
use keelson_standalone::ControllerManagerArgs;
use keelson_stdx::failure::{Context as _, Result};

const FLAGS: &str = "cluster-signing-duration concurrent controllers disable-force-detach enable-garbage-collector \
    horizontal-pod-autoscaler large-cluster legacy-service-account node-eviction node-monitor node-startup pvclaimbinder \
    secondary-node terminated-pod unhealthy-zone feature-gates";

/// Returns the options that `--kube-controller-manager-arg` sets.
pub fn options(state: &State, notes: &mut Vec<String>) -> Result<Options> {
    let given = &state.master.kube_controller_manager_arg;
    let args: ControllerManagerArgs =
        crate::state::config::arguments::read("kube-controller-manager-arg", given, FLAGS, notes)?;
    let mut options = args
        .options(state.cluster.kubernetes(), notes)
        .context(|| "--kube-controller-manager-arg")?;
    options
        .controllers
        .extend(["bootstrap-signer-controller", "token-cleaner-controller"].map(String::from));
    Ok(Options {
        leader_election: None,
        ..options
    })
}
