//! The options of the scheduler under `keelson up`.

use crate::state::State;
use keelson_standalone::SchedulerArgs;
use keelson_stdx::failure::{Context as _, Failure, Result};

/// Returns the options that `--kube-scheduler-arg` sets.
pub fn options(state: &State, notes: &mut Vec<String>) -> Result<keelson_scheduler::Options> {
    let args: SchedulerArgs = crate::state::config::arguments::read(
        "kube-scheduler-arg",
        &state.master.kube_scheduler_arg,
        "config feature-gates pod-max",
        notes,
    )?;
    let options = args
        .options(state.cluster.kubernetes(), notes)
        .context(|| "--kube-scheduler-arg")?;
    if options.config.is_some()
        && options.resolve().context(|| "--kube-scheduler-arg")?.document["leaderElection"]["leaderElect"] == true
    {
        return Err(Failure::new(
            "--kube-scheduler-arg: `keelson up` elects the scheduler; remove leaderElection from the file",
        ));
    }
    Ok(options)
}
