//! One address for all masters. Those whose API server works compete for it on their link, as nodes do for a load balancer's.

use super::{Context, Master};
use crate::masters::status::{lacks_leader, members};
use keelson_load_balancer::announcer;
use std::time::Duration;

const CHECK: Duration = Duration::from_millis(500);

pub fn start(ctx: &Context, master: &Master) {
    let Some(ip) = ctx.state.cluster.options.virtual_ip else {
        return;
    };
    let master = master.clone();
    ctx.supervisor.run_until_stop("virtual-ip", move || {
        let master = master.clone();
        async move {
            loop {
                wait_until(&master, true).await;
                tokio::select! {
                    () = announcer::compete_for(ip) => {}
                    () = wait_until(&master, false) => tracing::warn!(%ip, "this master cannot serve, and leaves the address to others"),
                }
            }
        }
    });
}

async fn wait_until(master: &Master, serves: bool) {
    let has_server = || master.current.borrow().is_some();
    while (has_server() && !lacks_leader(&members(Some(master)))) != serves {
        tokio::time::sleep(CHECK).await;
    }
}
