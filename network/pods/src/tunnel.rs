//! The VXLAN link, and the table that keeps other machines out of it.

use crate::plan::{Peer, fingerprint, host_address};
use crate::{Error, Options, VXLAN_PORT, cni, links, tool};
use keelson_nftables::Family;
use std::net::IpAddr;

/// The VXLAN network identifier. Clusters on one machine share the port, and differ in their pod ranges.
fn identifier(options: &Options) -> u64 {
    // The largest prime below 2^24.
    options.cluster_cidrs.first().map_or(0, fingerprint) % 16_777_213 + 1
}

/// Creates the link or corrects it. A correct link causes no event but that of its renewed addresses.
pub fn ensure(options: &Options, own: &Peer) -> Result<(), Error> {
    let (Some(local), Some(mac)) = (own.tunnel_end(), own.mac()) else {
        return Ok(());
    };
    let (name, id) = (&options.tunnel, identifier(options));
    let is_correct = tool::list("ip", "-d link show type vxlan")?.iter().any(|link| {
        let vxlan = &link["linkinfo"]["info_data"];
        let source = &vxlan[if local.is_ipv4() { "local" } else { "local6" }];
        link["ifname"] == *name
            && link["address"] == mac
            && vxlan["id"] == id
            && source.as_str() == Some(&local.to_string())
    });
    let mut commands = Vec::new();
    if !is_correct {
        remove(name)?;
        // The address is set at creation: udev replaces one that the kernel chose.
        commands.push(format!(
            "link add name {name} address {mac} type vxlan id {id} local {local} dstport {VXLAN_PORT} nolearning"
        ));
    }
    commands.push(format!("link set dev {name} mtu {} up", cni::mtu(local, &own.ranges)?));
    for address in own.ranges.iter().map(host_address) {
        let flags = if address.is_ipv6() { "nodad" } else { "" };
        commands.push(format!("address replace {address} dev {name} {flags}"));
    }
    tool::batch("ip", &commands)
}

/// Deletes the link, if it exists. Its routes and neighbours go with it.
pub fn remove(name: &str) -> Result<(), Error> {
    if links::index(name).is_some() {
        tool::run("ip", &format!("link delete dev {name}"), "")?;
    }
    Ok(())
}

/// The table, with no trusted node yet.
///
/// The guard also sees forwarded packets: they could be masqueraded, and then reach a peer with a node's address.
pub fn table(options: &Options) -> String {
    let (table, id) = (&options.table, identifier(options));
    let mut script = format!(
        "table inet {table} {{
	set nodes4 {{ type ipv4_addr; }}
	set nodes6 {{ type ipv6_addr; }}
	chain guard {{
		ip saddr @nodes4 accept
		ip6 saddr @nodes6 accept
		counter drop
	}}
}}
"
    );
    for hook in ["input", "forward"] {
        script += &format!(
            "add chain inet {table} {hook} {{ type filter hook {hook} priority filter - 10; }}\n\
             add rule inet {table} {hook} udp dport {VXLAN_PORT} @th,96,24 {id} goto guard\n"
        );
    }
    if options.masquerade {
        script +=
            &format!("add chain inet {table} postrouting {{ type nat hook postrouting priority srcnat + 10; }}\n");
        // Pods keep their addresses among each other, whichever ranges they are in.
        for (side, verdict) in [("daddr", "return"), ("saddr", "masquerade fully-random")] {
            for range in &options.cluster_cidrs {
                let ip = Family::of(range.addr()).header();
                script += &format!("add rule inet {table} postrouting {ip} {side} {range} {verdict}\n");
            }
        }
    }
    script
}

/// The command that adds `node` to the trusted addresses or deletes it, as `verb` says.
pub fn trust(options: &Options, verb: &str, node: IpAddr) -> String {
    format!(
        "{verb} element inet {} nodes{} {{ {node} }}\n",
        options.table,
        Family::of(node).digit()
    )
}
