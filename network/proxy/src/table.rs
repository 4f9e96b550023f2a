//! The fixed part of the table, which does not grow with the number of Services.
//!
//! Nearly all of it is in chains of type `nat`, which see only the first packet of a connection. `services` translates.
//! `closed` comes after the chains of other programs, and sees only what nobody has translated.

use crate::host::Host;
use crate::rules::{Entrance, Policy};
use crate::sets::{Lookup, Pool, Set};
use crate::{Options, PodTraffic};
use ipnet::IpNet;
use keelson_nftables::Family;

/// Deletes the tables of a stock kube-proxy, whether or not they exist.
pub const DELETE_KUBE_PROXY: &str = "add table ip kube-proxy\ndelete table ip kube-proxy\n\
                                     add table ip6 kube-proxy\ndelete table ip6 kube-proxy\n";

/// The ranges of one family as an anonymous set, if there is any. nft refuses ranges that overlap.
pub fn range_set(ranges: &[IpNet], family: Family) -> Option<String> {
    let mut ranges: Vec<IpNet> = ranges
        .iter()
        .filter(|r| Family::of(r.addr()) == family)
        .map(IpNet::trunc)
        .collect();
    ranges.sort();
    ranges.dedup_by(|later, earlier| earlier.contains(&*later));
    let texts: Vec<String> = ranges.iter().map(ToString::to_string).collect();
    (!texts.is_empty()).then(|| format!("{{ {} }}", texts.join(", ")))
}

struct Skeleton<'a> {
    options: &'a Options,
    host: &'a Host,
    text: String,
}

/// Fills an empty table with everything but the elements.
pub fn skeleton(options: &Options, host: &Host) -> String {
    let mut s = Skeleton {
        options,
        host,
        text: String::new(),
    };
    for chain in ["services", "closed", "refuse"] {
        s.add("chain", chain);
    }
    // Unlike ICMP errors, resets are not rate limited.
    s.rule("refuse meta l4proto tcp reject with tcp reset");
    s.rule("refuse reject");
    for hook in ["prerouting", "output"] {
        for (chain, priority) in [("services", -100), ("closed", -80)] {
            s.add(
                "chain",
                &format!("{chain}_{hook} {{ type nat hook {hook} priority {priority}; }}"),
            );
            s.rule(&format!("{chain}_{hook} goto {chain}"));
        }
    }
    s.add("chain", "sources { type nat hook postrouting priority srcnat; }");
    // The mark is cleared, or the outer packet of a tunnel would be masqueraded too.
    let mark = options.masquerade_mark;
    s.rule(&format!(
        "sources meta mark & {mark} != 0 meta mark set meta mark ^ {mark} masquerade fully-random"
    ));
    if options.localhost_node_ports {
        // With `route_localnet`, neighbours could reach what listens on the loopback link.
        s.add("chain", "loopback_guard { type filter hook prerouting priority raw; }");
        s.rule(r#"loopback_guard ip daddr 127.0.0.0/8 iifname != "lo" drop"#);
    }
    if options.drop_invalid {
        s.add(
            "chain",
            "invalid_guard { type filter hook forward priority filter - 5; }",
        );
    }
    for family in Family::ALL.into_iter().filter(|f| options.families.contains(f)) {
        s.family(family);
    }
    s.text
}

impl Skeleton<'_> {
    fn add(&mut self, kind: &str, rest: &str) {
        self.text += &format!("add {kind} inet {} {rest}\n", self.options.table);
    }

    /// `text` starts with the name of the chain.
    fn rule(&mut self, text: &str) {
        self.add("rule", text);
    }

    /// Matches packets of pods with `==`, and the others with `!=`. `None` if they cannot be told apart.
    fn pods(&self, family: Family, operator: &str) -> Option<String> {
        Some(match &self.options.pod_traffic {
            PodTraffic::Interface(pattern) => format!("iifname {operator} \"{}\"", pattern.0),
            _ => format!(
                "{} saddr {operator} {}",
                family.header(),
                range_set(&self.host.pod_ranges, family)?
            ),
        })
    }

    fn family(&mut self, family: Family) {
        let (ip, address) = (family.header(), family.address_type());
        let (cluster_ips, hairpins, guards) = (Set::ClusterIps(family), Set::Hairpins(family), Set::Guards(family));
        let by_address = Lookup(Entrance::Address, family);
        self.add("set", &format!("{cluster_ips} {{ type {address}; }}"));
        self.add("set", &format!("{hairpins} {{ type {address} . {address}; }}"));
        self.add(
            "map",
            &format!("{guards} {{ type {} : verdict; }}", by_address.key_type()),
        );
        self.rule(&format!("services {} vmap @{guards}", by_address.key()));
        for entrance in Entrance::ALL {
            self.entrance(Lookup(entrance, family));
        }
        self.rule(&format!("closed {ip} daddr @{cluster_ips} goto refuse"));
        if let Some(ranges) = range_set(&self.host.service_ranges, family) {
            self.rule(&format!("closed {ip} daddr {ranges} drop"));
        }
        self.rule(&format!(
            "sources ct status dnat {ip} saddr . {ip} daddr @{hairpins} masquerade fully-random"
        ));
        if let Some(pods) = range_set(&self.options.masquerade_cidrs, family) {
            let multicast = if family == Family::V4 {
                "224.0.0.0/4"
            } else {
                "ff00::/8"
            };
            self.rule(&format!(
                "sources {ip} saddr {pods} {ip} daddr != {pods} {ip} daddr != {multicast} masquerade fully-random"
            ));
        }
        // An invalid answer is not translated back. The client would not know its source, and reset the connection.
        if self.options.drop_invalid
            && let Some(pods) = self.pods(family, "==")
        {
            self.rule(&format!("invalid_guard ct state invalid meta l4proto tcp {pods} drop"));
        }
    }

    /// What the destination must be besides being in a set. `None` if nothing can match.
    fn condition(&self, Lookup(entrance, family): Lookup) -> Option<String> {
        let own = match (family, self.options.localhost_node_ports) {
            (Family::V4, true) => "meta nfproto ipv4 fib daddr type local",
            (Family::V4, false) => "ip daddr != 127.0.0.0/8 fib daddr type local",
            // IPv6 has no `route_localnet`.
            (Family::V6, _) => "ip6 daddr != ::1 fib daddr type local",
        };
        Some(match entrance {
            Entrance::Address => String::new(),
            Entrance::HostAddress | Entrance::HostPort => own.to_owned(),
            Entrance::NodePort => format!(
                "{own} {} daddr {}",
                family.header(),
                range_set(&self.host.node_port_ranges, family)?
            ),
        })
    }

    fn entrance(&mut self, lookup: Lookup) {
        let policies: &[Policy] = match lookup.0 {
            Entrance::Address => &[Policy::Internal, Policy::External, Policy::Local],
            Entrance::NodePort => &[Policy::External, Policy::Local],
            _ if self.options.host_ports => &[Policy::Host],
            _ => return,
        };
        self.pool(Pool::Main(lookup));
        if policies != [Policy::Host] {
            self.pool(Pool::Outside(lookup));
            self.dispatch("closed", lookup, Set::Refused(lookup), "refuse");
        }
        for policy in policies {
            let set = Set::Served(lookup, *policy);
            self.add("chain", &set.to_string());
            for rule in self.policy_rules(lookup, *policy) {
                self.rule(&format!("{set} {rule}"));
            }
            self.dispatch("services", lookup, set, &set.to_string());
        }
    }

    /// Declares `set`, and sends the packets to its frontends from one chain to another.
    fn dispatch(&mut self, from: &str, lookup: Lookup, set: Set, to: &str) {
        self.add("set", &format!("{set} {{ type {}; }}", lookup.key_type()));
        if let Some(condition) = self.condition(lookup) {
            self.rule(&format!("{from} {} @{set} {condition} goto {to}", lookup.key()));
        }
    }

    fn pool(&mut self, pool: Pool) {
        self.add("chain", &pool.to_string());
        self.add("chain", &format!("to_{pool}"));
        // A transaction may move the frontend to another group between two lookups of one packet, so it tries twice.
        for _ in 0..2 {
            self.rule(&format!("to_{pool} jump {pool}"));
        }
        self.rule(&format!("to_{pool} drop"));
    }

    fn policy_rules(&self, lookup: Lookup, policy: Policy) -> Vec<String> {
        let masquerade = format!("meta mark set meta mark | {}", self.options.masquerade_mark);
        let main = format!("goto to_{}", Pool::Main(lookup));
        let masqueraded = match policy {
            Policy::Internal if !self.options.masquerade_all => self.pods(lookup.1, "!="),
            Policy::Internal | Policy::External => Some(String::new()),
            Policy::Host => (lookup.1 == Family::V4).then(|| "ip saddr 127.0.0.0/8".to_owned()),
            // The node and pods are served as if their packets had gone out to the load balancer, and had come back
            // through a node that has an endpoint.
            Policy::Local => {
                let mut rules = vec![format!("fib saddr type local {masquerade} {main}")];
                rules.extend(self.pods(lookup.1, "==").map(|pods| format!("{pods} {main}")));
                rules.push(format!("goto to_{}", Pool::Outside(lookup)));
                return rules;
            }
        };
        masqueraded
            .map(|who| format!("{who} {masquerade}"))
            .into_iter()
            .chain([main])
            .collect()
    }
}
