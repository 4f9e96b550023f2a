//! The scheduler.

use super::control_plane::election::Standby;
use super::loopback::LoopbackTransport;
use super::{Context, IN_PROCESS, Master};
use crate::state::State;
use keelson_client::Client;
use keelson_standalone::SchedulerArgs;
use keelson_stdx::failure::{Context as _, Failure, Result};

/// The options that `--kube-scheduler-arg` decides.
pub fn options(state: &State, notes: &mut Vec<String>) -> Result<keelson_scheduler::Options> {
    let args: SchedulerArgs = crate::state::config::arguments::read(
        "kube-scheduler-arg",
        &state.master.kube_scheduler_arg,
        "config feature-gates pod-max",
        notes,
    )?;
    notes.extend_from_slice(args.warnings());
    let options = args.options();
    if options.config.is_some()
        && options.resolve().context(|| "--kube-scheduler-arg")?.document["leaderElection"]["leaderElect"] == true
    {
        return Err(Failure::new(
            "--kube-scheduler-arg: `keelson up` elects the scheduler; remove leaderElection from the file",
        ));
    }
    Ok(options)
}

pub fn start(ctx: &Context, master: &Master, tuned: keelson_scheduler::Options) {
    let metrics = master.scheduler_metrics.clone();
    let scheduler = Client::new(
        LoopbackTransport::transport(&master.current, "system:kube-scheduler", &[]),
        "kube-scheduler",
    );
    let scheduler = ctx.reporting("scheduler", scheduler);
    ctx.keep_on_one_master("scheduler", "kube-scheduler", Standby::Warm, move |leading| {
        let c = leading.guard(scheduler.clone()).measured(&metrics, IN_PROCESS);
        let options = keelson_scheduler::Options {
            metrics: metrics.clone(),
            ..tuned.clone()
        };
        async move {
            keelson_scheduler::run(options, c, leading.lost().clone())
                .await
                .context(|| "run the scheduler")
        }
    });
}
