//! This node's part in the election for one address.

use super::address::Address;
use super::election::{Election, HANDOVER_MAX};
use super::packets::Announcements;
use keelson_pod_network::links;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const RETRY: Duration = Duration::from_secs(2);

/// Competes whenever `is_eligible` is true, until it is dropped. A link that is down or missing is looked for again.
pub async fn run(ip: IpAddr, mut is_eligible: watch::Receiver<bool>) {
    let mut reported = String::new();
    while is_eligible.wait_for(|is_eligible| *is_eligible).await.is_ok() {
        let Err(error) = compete(ip, false, &mut is_eligible).await else {
            continue;
        };
        if reported != error.to_string() {
            reported = error.to_string();
            tracing::warn!(%ip, %error, "this node cannot announce a load balancer's address");
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Competes until the node is no longer eligible. A holder then stops announcing the address, but keeps it until
/// another node has taken over, so that clients are served meanwhile.
///
/// With `is_inherited`, the machine holds the address already, and goes on announcing it.
pub async fn compete(ip: IpAddr, is_inherited: bool, is_eligible: &mut watch::Receiver<bool>) -> io::Result<()> {
    let links = links::all()?;
    // The administrator's address must not get our lifetime. One left by a killed process expires before a retry.
    if !is_inherited && links.iter().any(|link| link.has(ip)) {
        return Err(io::Error::other("the machine has this address already"));
    }
    let (link, mac) = links
        .iter()
        .filter(|link| link.addresses.iter().any(|subnet| subnet.contains(&ip)))
        .find_map(|link| Some((link.index, link.mac?)))
        .ok_or_else(|| io::Error::other("it is in the subnet of no Ethernet link"))?;
    let announcements = Announcements::open(link, mac, ip)?;
    let mut election = Election::new(mac, ip, Instant::now());
    let mut held = None;
    if is_inherited {
        election.due = Instant::now();
    }
    let mut resigned_at = None;
    loop {
        if *is_eligible.borrow_and_update() {
            resigned_at = None;
        } else if held.is_none() || resigned_at.get_or_insert_with(Instant::now).elapsed() > HANDOVER_MAX {
            return Ok(());
        }
        tokio::select! {
            // After a pause of this process, what was heard meanwhile counts first.
            biased;
            sender = announcements.receive() => {
                let sender = sender?;
                if resigned_at.is_some() && sender != mac {
                    return Ok(());
                }
                election.heard(sender, Instant::now());
            }
            Ok(()) = is_eligible.changed() => {}
            () = tokio::time::sleep_until(election.due) => {
                held.get_or_insert_with(|| Address { link, ip }).renew()?;
                if resigned_at.is_none() {
                    announcements.send()?;
                }
                if !election.is_holder {
                    tracing::info!(%ip, "announcing a load balancer's address");
                }
                election.announced(Instant::now());
            }
        }
        held.take_if(|_| !election.is_holder);
    }
}
