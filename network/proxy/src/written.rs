//! What stands in the kernel's table, and the transactions that change it.

use crate::flows::Servers;
use crate::rules::{Frontend, Policy, Route, Rules};
use crate::sets::{self, Set};
use keelson_nftables::{Data, Elements, Family, Name, Protocol, UnusedChains, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Clients that one endpoint can keep.
const CLIENTS_MAX: u32 = 65_536;

/// The object that rules come from, by `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Service(String),
    Pod(String),
}

struct Claim {
    created: i64,
    source: Source,
    route: Route,
}

impl Claim {
    fn rank(&self) -> impl Ord {
        (self.route.policy != Policy::Internal, self.created, &self.source)
    }
}

/// What one source has in the table.
#[derive(Default)]
struct Holdings {
    frontends: Vec<Frontend>,
    chains: BTreeMap<Name, Vec<String>>,
    client_sets: BTreeMap<Name, Family>,
}

/// Invariant: a frontend belongs to the Service whose cluster IP it is, or else to the oldest object that claims it. So
/// no Service can take an address and port from another, and a conflict does not fail the transaction for all.
#[derive(Default)]
pub struct Written {
    sources: BTreeMap<Source, Holdings>,
    /// Never empty; the owner comes first.
    claims: BTreeMap<Frontend, Vec<Claim>>,
    /// How many frontends ask for each element of a shared set.
    shared: BTreeMap<(Set, Data), usize>,
    declared: BTreeSet<Set>,
    pub unused: UnusedChains,
}

/// One transaction.
#[derive(Debug, Default)]
pub struct Change {
    /// Changes to chains and sets, which come first. Usually there are none.
    pub script: String,
    pub elements: Elements,
    /// The frontends whose flows are to be checked afterwards.
    pub flows: Servers,
}

impl Written {
    pub fn client_sets(&self) -> impl Iterator<Item = &Name> {
        self.sources.values().flat_map(|h| h.client_sets.keys())
    }

    fn route(&self, frontend: &Frontend) -> Option<Route> {
        Some(self.claims.get(frontend)?.first()?.route.clone())
    }

    fn release(&mut self, frontend: &Frontend, source: &Source) {
        if let Some(claims) = self.claims.get_mut(frontend) {
            claims.retain(|c| c.source != *source);
            if claims.is_empty() {
                self.claims.remove(frontend);
            }
        }
    }

    /// `warned` keeps a source with many frontends from filling the log.
    fn claim(&mut self, frontend: Frontend, claim: Claim, warned: &mut bool) {
        let claims = self.claims.entry(frontend).or_insert_with(|| Vec::with_capacity(1));
        if claims.iter().any(|c| c.source == claim.source) {
            return;
        }
        let at = claims.partition_point(|c| c.rank() < claim.rank());
        claims.insert(at, claim);
        if let [owner, .., last] = claims.as_slice()
            && !std::mem::replace(warned, true)
        {
            tracing::warn!(?frontend, owner = ?owner.source, also = ?last.source, "two objects claim one address and port");
        }
    }

    /// Records the rules that sources have from now on, and returns the transaction that writes the difference.
    pub fn change(&mut self, table: &str, changes: Vec<(Source, Rules)>) -> Change {
        let mut change = Change::default();
        let mut before = BTreeMap::new();
        for (
            source,
            Rules {
                created,
                routes,
                chains,
                client_sets,
                ..
            },
        ) in changes
        {
            let old = self.sources.remove(&source).unwrap_or_default();
            let new = Holdings {
                frontends: routes.iter().map(|r| r.0).collect(),
                chains,
                client_sets,
            };
            change.script += &self.chains(table, &old, &new);
            for frontend in old.frontends.iter().chain(&new.frontends) {
                before.entry(*frontend).or_insert_with(|| self.route(frontend));
            }
            for frontend in &old.frontends {
                self.release(frontend, &source);
            }
            let mut warned = false;
            for (frontend, route) in routes {
                self.claim(
                    frontend,
                    Claim {
                        created,
                        source: source.clone(),
                        route,
                    },
                    &mut warned,
                );
            }
            if !new.frontends.is_empty() || !new.chains.is_empty() {
                self.sources.insert(source, new);
            }
        }
        let mut shared: BTreeMap<(Set, Data), isize> = BTreeMap::new();
        for (frontend, old) in before {
            let new = self.route(&frontend);
            if old == new {
                continue;
            }
            note_flows(&mut change.flows, frontend, old.as_ref(), new.as_ref());
            let [old, new] = [old, new].map(|route| route.map(|r| sets::elements(frontend, &r)).unwrap_or_default());
            for (slot @ (set, key), _) in old.iter().filter(|(slot, value)| new.get(slot) != Some(value)) {
                if set.is_shared() {
                    *shared.entry(slot.clone()).or_default() -= 1;
                } else {
                    change.elements.delete(set, key);
                }
            }
            for (slot @ (set, key), value) in new.iter().filter(|(slot, value)| old.get(slot) != Some(value)) {
                if self.declared.insert(*set) {
                    change.script += &set.declaration(table);
                }
                if set.is_shared() {
                    *shared.entry(slot.clone()).or_default() += 1;
                } else {
                    change.elements.add(set, key, value);
                }
            }
        }
        for (slot, difference) in shared {
            self.count(slot, difference, &mut change.elements);
        }
        change
    }

    /// An element of a shared set comes with its first user and goes with its last.
    fn count(&mut self, slot: (Set, Data), difference: isize, elements: &mut Elements) {
        let before = self.shared.remove(&slot).unwrap_or(0);
        let after = before.saturating_add_signed(difference);
        if before == 0 && after > 0 {
            elements.add(slot.0, &slot.1, &Value::None);
        } else if before > 0 && after == 0 {
            elements.delete(slot.0, &slot.1);
        }
        if after > 0 {
            self.shared.insert(slot, after);
        }
    }

    /// A chain must exist before a rule jumps to it, and a set must have no user when it is deleted.
    fn chains(&mut self, table: &str, old: &Holdings, new: &Holdings) -> String {
        let (mut declare, mut fill) = (String::new(), String::new());
        for (set, family) in new.client_sets.iter().filter(|(s, _)| !old.client_sets.contains_key(s)) {
            let address = family.address_type();
            declare += &format!(
                "add set inet {table} {set} {{ type {address}; flags dynamic,timeout; size {CLIENTS_MAX}; }}\n"
            );
        }
        for (name, rules) in &new.chains {
            match old.chains.get(name) {
                Some(before) if before == rules => continue,
                Some(_) => fill += &format!("flush chain inet {table} {name}\n"),
                None => declare += &format!("add chain inet {table} {name}\n"),
            }
            fill.extend(
                rules
                    .iter()
                    .map(|rule| format!("add rule inet {table} {name} {rule}\n")),
            );
            self.unused.reuse(name);
        }
        for name in old.chains.keys().filter(|c| !new.chains.contains_key(c)) {
            fill += &format!("flush chain inet {table} {name}\n");
            self.unused.retire(*name);
        }
        for set in old.client_sets.keys().filter(|s| !new.client_sets.contains_key(s)) {
            fill += &format!("delete set inet {table} {set}\n");
        }
        declare + &fill
    }
}

/// Flows can be stale if a server has left, or if there was none. While there is none, they have no better place.
fn note_flows(flows: &mut Servers, frontend: Frontend, old: Option<&Route>, new: Option<&Route>) {
    let [before, after] = [old, new].map(|route| route.map(|r| r.serving.clone()).unwrap_or_default());
    let has_moved = before.is_empty() || before.iter().any(|server| after.binary_search(server).is_err());
    let is_deleted = new.is_none() && frontend.protocol == Protocol::Udp;
    if is_deleted || (has_moved && !after.is_empty()) {
        flows.insert(frontend, after);
    }
}
