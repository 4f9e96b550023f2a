//! Reads and writes routes, neighbours and the tunnel's forwarding entries. Every function blocks.

use crate::plan::Entry;
use crate::{Error, Options, links, tool};
use ipnet::IpNet;
use serde_json::Value;
use std::collections::BTreeSet;

/// Marks our routes: `ip route show proto 107` lists them.
pub const PROTOCOL: u8 = 107;
/// The kernel compares a new IPv4 route with all that have the same link and metric: 100,000 would take many minutes.
const ROUTES_PER_METRIC: usize = 1000;

fn field<T: std::str::FromStr>(object: &Value, name: &str) -> Option<T> {
    object[name].as_str()?.parse().ok()
}

fn routes_within(range: &IpNet) -> Result<Vec<Entry>, Error> {
    let family = if range.addr().is_ipv4() { "-4" } else { "-6" };
    // The main table alone cannot be listed before it has had a route.
    let routes = tool::list(
        "ip",
        &format!("{family} route show table all root {range} proto {PROTOCOL}"),
    )?;
    let entry = |route| {
        Some(Entry::Route {
            range: field(route, "dst")?,
            via: field(route, "gateway")?,
            link: field(route, "dev")?,
        })
    };
    Ok(routes.iter().filter_map(entry).collect())
}

/// Our entries that the kernel has now, except the trusted addresses.
pub fn read(options: &Options) -> Result<BTreeSet<Entry>, Error> {
    let mut entries = BTreeSet::new();
    for range in &options.cluster_cidrs {
        entries.extend(routes_within(range)?);
    }
    let tunnel = &options.tunnel;
    if links::index(tunnel).is_some() {
        let neighbours = tool::list("ip", &format!("neighbour show dev {tunnel} nud permanent"))?;
        let neighbours = neighbours
            .iter()
            .filter_map(|n| field(n, "dst").zip(field(n, "lladdr")));
        entries.extend(neighbours.map(|(ip, mac)| Entry::Neighbour { ip, mac }));
        let forwardings = tool::list("bridge", &format!("fdb show dev {tunnel}"))?;
        let forwardings = forwardings.iter().filter_map(|f| field(f, "mac").zip(field(f, "dst")));
        entries.extend(forwardings.map(|(mac, node)| Entry::Forwarding { mac, node }));
    }
    Ok(entries)
}

/// Deletes the entries that only `old` has, then adds those that only `new` has.
pub fn change(tunnel: &str, old: &BTreeSet<Entry>, new: &BTreeSet<Entry>) -> Result<(), Error> {
    let (mut ip, mut bridge) = (Vec::new(), Vec::new());
    let mut added_routes = 0;
    let deleted = old.difference(new).map(|entry| ("delete", entry));
    for (verb, entry) in deleted.chain(new.difference(old).map(|entry| ("replace", entry))) {
        match entry {
            Entry::Trusted(_) => {}
            Entry::Forwarding { mac, node } => {
                bridge.push(format!("fdb {verb} {mac} dev {tunnel} dst {node} self permanent"))
            }
            Entry::Neighbour { ip: hop, mac } => ip.push(format!(
                "neighbour {verb} {hop} lladdr {mac} dev {tunnel} nud permanent"
            )),
            Entry::Route { range, via, link } => {
                let flags = if link == tunnel && via.is_ipv4() { "onlink" } else { "" };
                // Deletions come first, and with 0 they match any metric.
                added_routes += usize::from(verb == "replace" && via.is_ipv4());
                let metric = if via.is_ipv4() {
                    added_routes / ROUTES_PER_METRIC
                } else {
                    0
                };
                ip.push(format!(
                    "route {verb} {range} metric {metric} via {via} dev {link} proto {PROTOCOL} {flags}"
                ));
            }
        }
    }
    tool::batch("bridge", &bridge).and(tool::batch("ip", &ip))
}

/// Deletes our routes into `ranges`.
pub fn remove_routes(ranges: &[IpNet]) -> Result<(), Error> {
    for range in ranges {
        change("", &routes_within(range)?.into_iter().collect(), &BTreeSet::new())?;
    }
    Ok(())
}
