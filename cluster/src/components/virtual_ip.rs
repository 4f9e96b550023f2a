//! One address for all masters. Those that serve compete for it on their link, as nodes do for a load balancer's.

use super::control_plane::status::members;
use super::{Context, Master};
use crate::host::control::lacks_leader;
use keelson_load_balancer::announcer;
use std::net::IpAddr;
use std::time::{Duration, Instant};

const CHECK: Duration = Duration::from_millis(500);
/// A move ends every connection, so the holder sits out an election or a handover.
const PATIENCE: Duration = Duration::from_secs(10);

/// The task outlives the components: it holds the address while requests finish, and the next program finds it there.
pub fn start(ctx: &Context, master: &Master) {
    if let Some(ip) = ctx.state.cluster.options.virtual_ip {
        tokio::spawn(keep(ip, ctx.layout.run.join(format!("holds-{ip}")), master.clone()));
    }
}

/// `marker` tells an address that an earlier program has held from one of the administrator's.
async fn keep(ip: IpAddr, marker: std::path::PathBuf, master: Master) {
    let is_here = keelson_pod_network::links::all().is_ok_and(|links| links.iter().any(|link| link.has(ip)));
    if !is_here && let Err(error) = keelson_stdx::atomic::write_private(&marker, b"") {
        tracing::warn!(%error, "the virtual address will move at a restart");
    }
    let mut is_inherited = is_here && marker.exists();
    let serves = || master.current.borrow().is_some() && !lacks_leader(&members(Some(&master)));
    loop {
        while !is_inherited && !serves() {
            tokio::time::sleep(CHECK).await;
        }
        let failure = async {
            let mut served = Instant::now();
            while served.elapsed() < PATIENCE {
                tokio::time::sleep(CHECK).await;
                if serves() {
                    served = Instant::now();
                }
            }
        };
        tokio::select! {
            () = announcer::compete_for(ip, std::mem::take(&mut is_inherited)) => {}
            () = failure => tracing::warn!(%ip, "this master cannot serve, and leaves the address to others"),
        }
    }
}
