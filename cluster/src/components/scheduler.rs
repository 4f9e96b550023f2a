//! The scheduler.

use super::control_plane::election::Standby;
use super::loopback::LoopbackTransport;
use super::{Context, IN_PROCESS, Master};
use keelson_client::Client;
use keelson_stdx::failure::Context as _;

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
