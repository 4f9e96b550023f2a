//! Plans as transactions of nftables.
//!
//! Rules read addresses and ports from the packet's conntrack entry. The source of its original direction is the client
//! before masquerading, and the source of its reply direction is the server after translation. Both hold for every packet
//! of a connection, whichever way it goes.

use crate::plan::Change;
use crate::policy::Direction;
use crate::rules::{ChainId, DNS_PORT, Match, Member, Set, Verdict};
use keelson_nftables::{Data, Elements, Family, Name, Value};
use std::collections::HashMap;
use std::net::IpAddr;

const SERVER_PORT: &str = "ct reply proto-src";
/// The node's ends of pods' links, as the CNI plugin `ptp` names them. Ports of bridges, such as Docker's, do not match:
/// their packets come from the bridge.
const FROM_POD: &str = r#"iifname "veth*""#;

fn client(family: Family) -> String {
    format!("ct original {} saddr", family.header())
}

fn server(family: Family) -> String {
    format!("ct reply {} saddr", family.header())
}

fn peer(direction: Direction, family: Family) -> String {
    match direction {
        Direction::Ingress => client(family),
        Direction::Egress => server(family),
    }
}

fn word(direction: Direction) -> &'static str {
    match direction {
        Direction::Ingress => "ingress",
        Direction::Egress => "egress",
    }
}

fn chain_name(id: ChainId) -> Name {
    Name::new("chain", id)
}

/// The fixed part of the table. Each direction has a base chain of its own, since a connection needs both to accept it.
/// What the node itself opens passes no chain but `input`, as replies.
pub fn skeleton(table: &str) -> String {
    let mut script = format!(
        "table inet {table} {{
	chain judge_ingress {{ ct state related accept; }}
	chain judge_egress {{ ct state related accept; }}
	chain check_source {{
		type filter hook prerouting priority raw;
		{FROM_POD} fib saddr . iif oif missing drop
	}}
	chain forward_egress {{
		type filter hook forward priority filter + 5;
		goto judge_egress
	}}
	chain forward_ingress {{
		type filter hook forward priority filter + 6;
		goto judge_ingress
	}}
	chain input {{
		type filter hook input priority filter + 5;
		icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept
		{FROM_POD} ip6 saddr fe80::/10 meta l4proto != ipv6-icmp drop
		goto judge_egress
	}}
}}
"
    );
    for family in Family::ALL {
        let (header, address, digit) = (family.header(), family.address_type(), family.digit());
        let (client, server) = (client(family), server(family));
        for (word, pod, field) in [("ingress", &server, "daddr"), ("egress", &client, "saddr")] {
            // A pod may reach itself through a Service. A packet without a connection matches no peer and no port.
            script += &format!(
                "add map inet {table} {word}_pods{digit} {{ type {address} : verdict; }}
add set inet {table} {word}_hairpin{digit} {{ type {address} . {address}; }}
add rule inet {table} judge_{word} ct status dnat {client} . {server} @{word}_hairpin{digit} accept
add rule inet {table} judge_{word} {pod} vmap @{word}_pods{digit}
add rule inet {table} judge_{word} ct state invalid,untracked {header} {field} vmap @{word}_pods{digit}
"
            );
        }
    }
    script
}

/// One plan, ready to be written.
#[derive(Default)]
pub struct Transaction {
    /// Changes of chains and sets. It is empty if only elements change.
    pub script: String,
    pub elements: Elements,
    /// Chains that the script flushes, to be deleted later.
    pub unused: Vec<Name>,
}

/// Renders the plans for one table. Sets are numbered, so that no selector can be made to share another's set.
pub struct Renderer {
    table: String,
    sets: HashMap<Set, u64>,
    last_set: u64,
}

impl Renderer {
    /// For a table that has only its skeleton.
    pub fn new(table: &str) -> Renderer {
        Renderer {
            table: table.to_owned(),
            sets: HashMap::new(),
            last_set: 0,
        }
    }

    /// Renders the next plan.
    pub fn render(&mut self, changes: Vec<Change>) -> Transaction {
        let mut transaction = Transaction::default();
        changes
            .into_iter()
            .for_each(|change| self.change(change, &mut transaction));
        transaction
    }

    fn change(
        &mut self,
        change: Change,
        Transaction {
            script,
            elements,
            unused,
        }: &mut Transaction,
    ) {
        let table = &self.table;
        match change {
            Change::AddSet(set) => {
                self.last_set += 1;
                self.sets.insert(set.clone(), self.last_set);
                let port = if matches!(set, Set::NamedPort(..)) {
                    " . inet_service"
                } else {
                    ""
                };
                for family in Family::ALL {
                    let (name, address) = (self.set_name(&set, family), family.address_type());
                    *script += &format!("add set inet {table} {name} {{ type {address}{port}; }}\n");
                }
            }
            Change::DeleteSet(set) => {
                script.extend(
                    Family::ALL.map(|family| format!("delete set inet {table} {}\n", self.set_name(&set, family))),
                );
                self.sets.remove(&set);
            }
            Change::AddMember(set, member) => {
                elements.add(self.set_name(&set, Family::of(member.0)), &key(member), &Value::None);
            }
            Change::DeleteMember(set, member) => {
                elements.delete(self.set_name(&set, Family::of(member.0)), &key(member));
            }
            Change::AddChain(id, rules) => {
                let name = chain_name(id);
                *script += &format!("add chain inet {table} {name}\n");
                for (condition, action) in &rules {
                    for condition in self.alternatives(condition) {
                        *script += &format!("add rule inet {table} {name} {condition} {}\n", verdict(action));
                    }
                }
            }
            Change::DeleteChain(id) => {
                *script += &format!("flush chain inet {table} {}\n", chain_name(id));
                unused.push(chain_name(id));
            }
            Change::Isolate(direction, ip, id) => {
                let [(map, pod), (hairpin, pair)] = entries(direction, ip);
                elements
                    .add(map, &pod, &Value::Goto(chain_name(id).to_string()))
                    .add(hairpin, &pair, &Value::None);
            }
            Change::Release(direction, ip) => {
                for (set, key) in entries(direction, ip) {
                    elements.delete(set, &key);
                }
            }
        }
    }

    /// No set has the number 0, so the kernel refuses a plan that names one which it did not add.
    fn set_name(&self, set: &Set, family: Family) -> String {
        format!("set{}_v{}", self.sets.get(set).unwrap_or(&0), family.digit())
    }

    /// The condition as the starts of rules, of which one has to match.
    fn alternatives(&self, condition: &Match) -> Vec<String> {
        match condition {
            Match::Any => vec![String::new()],
            Match::Set(direction, set) => Vec::from(Family::ALL.map(|family| {
                let name = self.set_name(set, family);
                match set {
                    Set::Pods(..) => format!("{} @{name}", peer(*direction, family)),
                    Set::NamedPort(_, protocol, _) => {
                        format!("meta l4proto {protocol} {} . {SERVER_PORT} @{name}", server(family))
                    }
                }
            })),
            Match::Range(direction, range) => {
                let peer = peer(*direction, Family::of(range.addr()));
                vec![format!("{peer} {}/{}", address(range.addr()), range.prefix_len())]
            }
            Match::Ports(protocol, ports) => vec![match (ports.start(), ports.end()) {
                (first, last) if first == last => format!("meta l4proto {protocol} {SERVER_PORT} {first}"),
                (first, last) => format!("meta l4proto {protocol} {SERVER_PORT} {first}-{last}"),
            }],
            Match::Dns(protocol, ip) => {
                vec![format!(
                    "meta l4proto {protocol} {} {ip} {SERVER_PORT} {DNS_PORT}",
                    server(Family::of(*ip))
                )]
            }
        }
    }
}

/// Writes all groups of an IPv6 address: older versions of nft do not read the form `::ffff:192.0.2.1`.
fn address(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => ip.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

fn verdict(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Accept => "accept".to_owned(),
        Verdict::Drop => "drop".to_owned(),
        Verdict::Return => "return".to_owned(),
        Verdict::Jump(id) => format!("jump {}", chain_name(*id)),
    }
}

fn key((ip, port): Member) -> Data {
    port.into_iter().fold(Data::default().ip(ip), Data::port)
}

/// The map and the set of the skeleton that hold an isolated address, with its key in each.
fn entries(direction: Direction, ip: IpAddr) -> [(String, Data); 2] {
    let (word, digit, key) = (word(direction), Family::of(ip).digit(), Data::default().ip(ip));
    [
        (format!("{word}_pods{digit}"), key.clone()),
        (format!("{word}_hairpin{digit}"), key.ip(ip)),
    ]
}
