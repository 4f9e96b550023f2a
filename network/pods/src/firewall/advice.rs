//! Names the firewalls that only the administrator should open, with the commands that do it.

use super::{Chain, Needs};
use crate::{Error, VXLAN_PORT, tool};
use std::collections::BTreeSet;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Firewall {
    Firewalld,
    Ufw,
    /// An input chain, by its path.
    Nftables(String),
    /// The tables of this program, which nftables cannot see.
    Legacy(&'static str),
}

/// One message for each active firewall that may block the cluster, with the commands that open it. Blocks.
pub fn obstacles(needs: &Needs) -> Result<Vec<String>, Error> {
    let listed = tool::list("nft", "list chains")?;
    let has_ufw = listed.iter().any(|object| object["chain"]["name"] == "ufw-user-input");
    let mut found = BTreeSet::new();
    for chain in listed.iter().filter_map(|object| Chain::parse(&object["chain"])) {
        if chain.table == "firewalld" {
            found.insert(Firewall::Firewalld);
        } else if chain.is_input && chain.drops {
            let is_ufw = has_ufw && chain.name == "INPUT";
            found.insert(if is_ufw {
                Firewall::Ufw
            } else {
                Firewall::Nftables(chain.path())
            });
        }
    }
    for (program, file) in [
        ("iptables-legacy", "ip_tables_names"),
        ("ip6tables-legacy", "ip6_tables_names"),
    ] {
        // Listing the table would create it. The file is absent while the kernel's module is not loaded.
        let tables = std::fs::read_to_string(format!("/proc/thread-self/net/{file}")).unwrap_or_default();
        let drops = |rules: String| rules.contains("-P FORWARD DROP") || rules.contains("-P INPUT DROP");
        if tables.contains("filter") && tool::run(program, "-w 2 -S", "").is_ok_and(drops) {
            found.insert(Firewall::Legacy(program));
        }
    }
    Ok(found.iter().map(|firewall| message(firewall, needs)).collect())
}

fn message(firewall: &Firewall, needs: &Needs) -> String {
    let ports = needs
        .tcp_ports
        .iter()
        .map(|port| (*port, "tcp"))
        .chain([(needs.udp_port.unwrap_or(VXLAN_PORT), "udp")]);
    let ranges = needs.ranges.iter();
    let mut commands = Vec::new();
    let name = match firewall {
        Firewall::Firewalld => {
            commands
                .extend(ports.map(|(port, protocol)| format!("firewall-cmd --permanent --add-port={port}/{protocol}")));
            commands
                .extend(ranges.map(|range| format!("firewall-cmd --permanent --zone=trusted --add-source={range}")));
            commands.push("firewall-cmd --reload".into());
            "firewalld".into()
        }
        Firewall::Ufw => {
            commands.extend(ports.map(|(port, protocol)| format!("ufw allow {port}/{protocol}")));
            "ufw".into()
        }
        Firewall::Nftables(path) => {
            commands
                .extend(ports.map(|(port, protocol)| format!("nft insert rule {path} {protocol} dport {port} accept")));
            format!("the nftables chain `{path}`")
        }
        Firewall::Legacy(program) => {
            commands.extend(
                ports.map(|(port, protocol)| format!("{program} -A INPUT -p {protocol} --dport {port} -j ACCEPT")),
            );
            for range in ranges.filter(|range| range.addr().is_ipv6() == program.starts_with("ip6")) {
                let rules = ["INPUT -s", "FORWARD -s", "FORWARD -d"];
                commands.extend(rules.map(|rule| format!("{program} -A {rule} {range} -j ACCEPT")));
            }
            program.to_string()
        }
    };
    format!(
        "{name} may block the cluster's traffic. If you have not allowed it yet, run:\n  {}",
        commands.join("\n  ")
    )
}
