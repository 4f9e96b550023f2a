//! This node's part in the election for one address.

use super::address::Address;
use super::election::Election;
use super::packets::Announcements;
use keelson_pod_network::links;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

const RETRY: Duration = Duration::from_secs(2);

/// Runs until it is dropped. A link that is down or missing is looked for again.
pub async fn run(ip: IpAddr) {
    let mut reported = String::new();
    loop {
        let Err(error) = compete(ip, false).await;
        if reported != error.to_string() {
            reported = error.to_string();
            tracing::warn!(%ip, %error, "this node cannot announce a load balancer's address");
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// With `is_inherited`, the machine holds the address already, and goes on announcing it.
pub async fn compete(ip: IpAddr, is_inherited: bool) -> io::Result<Infallible> {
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
    loop {
        tokio::select! {
            // After a pause of this process, what was heard meanwhile counts first.
            biased;
            sender = announcements.receive() => election.heard(sender?, Instant::now()),
            () = tokio::time::sleep_until(election.due) => {
                held.get_or_insert_with(|| Address { link, ip }).renew()?;
                announcements.send()?;
                if !election.is_holder {
                    tracing::info!(%ip, "announcing a load balancer's address");
                }
                election.announced(Instant::now());
            }
        }
        held.take_if(|_| !election.is_holder);
    }
}
