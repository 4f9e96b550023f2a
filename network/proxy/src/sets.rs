//! The sets and maps of the table, and the elements that a route puts into them.
//!
//! An ordinary Service has neither a chain nor an element that points at one: after adding either, the kernel validates
//! the whole table. Instead, frontends are grouped by their number of endpoints, rounded up to a power of two. Each
//! group has a set of its frontends, a map from frontend and index to endpoint, and a chain that draws an index.

use crate::rules::{Entrance, Frontend, Policy, Route, Target};
use keelson_nftables::{Data, Family, Value};
use std::collections::BTreeMap;
use std::fmt;

/// How often an index is drawn before one is taken from those that every frontend has. More than half of the draws
/// hit, so fewer than 1 connection in 4,096 is distributed unevenly.
const DRAWS: usize = 12;

/// An entrance in one family. Its text starts the names of its sets and chains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lookup(pub Entrance, pub Family);

impl Lookup {
    /// The expression that reads a packet's frontend.
    pub fn key(self) -> String {
        match self.0.has_address() {
            true => format!("{} daddr . meta l4proto . th dport", self.1.header()),
            false => "meta l4proto . th dport".to_owned(),
        }
    }

    pub fn key_type(self) -> String {
        match self.0.has_address() {
            true => format!("{} . inet_proto . inet_service", self.1.address_type()),
            false => "inet_proto . inet_service".to_owned(),
        }
    }
}

impl fmt::Display for Lookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.0 {
            Entrance::Address => "address",
            Entrance::HostAddress => "host_address",
            Entrance::HostPort => "host_port",
            Entrance::NodePort => "node_port",
        };
        write!(f, "{name}{}", self.1.digit())
    }
}

/// The chain that finds the group of a frontend: for [`Route::target`], or for [`Route::outside`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pool {
    Main(Lookup),
    Outside(Lookup),
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pool::Main(lookup) => write!(f, "{lookup}_main"),
            Pool::Outside(lookup) => write!(f, "{lookup}_outside"),
        }
    }
}

/// A set or map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Set {
    ClusterIps(Family),
    Hairpins(Family),
    /// From load balancer addresses to the chains that check sources.
    Guards(Family),
    Served(Lookup, Policy),
    Refused(Lookup),
    /// Frontends with at most so many endpoints, and more than half as many.
    Group(Pool, usize),
    Endpoints(Pool, usize),
    /// From frontends with session affinity to their chains.
    Affinity(Pool),
}

impl fmt::Display for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Set::ClusterIps(family) => write!(f, "cluster_ips{}", family.digit()),
            Set::Hairpins(family) => write!(f, "hairpins{}", family.digit()),
            Set::Guards(family) => write!(f, "guards{}", family.digit()),
            Set::Served(lookup, Policy::Internal) => write!(f, "{lookup}_internal"),
            Set::Served(lookup, Policy::External) => write!(f, "{lookup}_external"),
            Set::Served(lookup, Policy::Local) => write!(f, "{lookup}_local"),
            Set::Served(lookup, Policy::Host) => write!(f, "{lookup}_pods"),
            Set::Refused(lookup) => write!(f, "{lookup}_refused"),
            Set::Group(pool, size) => write!(f, "{pool}_{size}"),
            Set::Endpoints(pool, size) => write!(f, "{pool}_{size}_endpoints"),
            Set::Affinity(pool) => write!(f, "{pool}_affinity"),
        }
    }
}

impl Set {
    /// Whether several frontends may ask for the same element.
    pub fn is_shared(self) -> bool {
        matches!(self, Set::ClusterIps(_) | Set::Hairpins(_))
    }

    /// The script that creates a group at its first use; empty for other sets. Groups stay, since there are few.
    pub fn declaration(self, table: &str) -> String {
        let (Set::Group(pool, _) | Set::Affinity(pool)) = self else {
            return String::new();
        };
        let (Pool::Main(lookup) | Pool::Outside(lookup)) = pool;
        let (key, key_type, ip) = (lookup.key(), lookup.key_type(), lookup.1.header());
        let Set::Group(_, size) = self else {
            return format!(
                "add map inet {table} {self} {{ type {key_type} : verdict; }}\n\
                 add rule inet {table} {pool} {key} vmap @{self}\n"
            );
        };
        // nft 1.0.6 accepts rules with a map of this type only in the script that declares the map.
        let map = Set::Endpoints(pool, size);
        let draw = |n| format!("add rule inet {table} {self} dnat {ip} to {key} . numgen random mod {n} map @{map}\n");
        let draws = if size <= 2 {
            draw(size)
        } else {
            draw(size).repeat(DRAWS) + &draw(size / 2 + 1)
        };
        format!(
            "add set inet {table} {self} {{ type {key_type}; }}\n\
             add map inet {table} {map} {{ typeof {key} . numgen random mod {size} : {ip} daddr . th dport; }}\n\
             add chain inet {table} {self}\n\
             {draws}\
             add rule inet {table} {pool} {key} @{self} goto {self}\n"
        )
    }
}

/// The elements that make `frontend` behave as `route` says.
pub fn elements(frontend: Frontend, route: &Route) -> BTreeMap<(Set, Data), Value> {
    let family = Family::of(frontend.ip);
    let lookup = Lookup(frontend.entrance, family);
    let address = |ip| Data::default().ip(ip);
    let start = if frontend.entrance.has_address() {
        address(frontend.ip)
    } else {
        Data::default()
    };
    let key = start.protocol(frontend.protocol).port(frontend.port);
    let mut elements = BTreeMap::new();
    let mut put = |set, key, value| {
        elements.insert((set, key), value);
    };
    if route.policy == Policy::Internal {
        put(Set::ClusterIps(family), address(frontend.ip), Value::None);
    }
    if let Some(chain) = route.guard {
        put(Set::Guards(family), key.clone(), Value::Jump(chain.to_string()));
    }
    for pod in route.hairpins.iter() {
        put(Set::Hairpins(family), address(pod.ip()).ip(pod.ip()), Value::None);
    }
    match route.target {
        Target::Refuse => put(Set::Refused(lookup), key.clone(), Value::None),
        _ => put(Set::Served(lookup, route.policy), key.clone(), Value::None),
    }
    for (pool, target) in [
        (Pool::Main(lookup), Some(&route.target)),
        (Pool::Outside(lookup), route.outside.as_ref()),
    ] {
        match target {
            Some(Target::Chain(chain)) => put(Set::Affinity(pool), key.clone(), Value::Goto(chain.to_string())),
            Some(Target::Random(backends)) if !backends.is_empty() => {
                let size = backends.len().next_power_of_two();
                put(Set::Group(pool, size), key.clone(), Value::None);
                for (backend, index) in backends.iter().zip(0..) {
                    let value = Value::Data(address(backend.ip()).port(backend.port()));
                    put(Set::Endpoints(pool, size), key.clone().number(index), value);
                }
            }
            _ => {}
        }
    }
    elements
}
