//! Bounds on what the policies of one namespace cost a node. All namespaces share one table and one transaction.

use crate::policy::{Allow, Direction, Namespaces, Peer, Policy, Port};
use crate::rules::Set;
use std::collections::HashSet;

/// Peers, `except` ranges, ports, and keys and values of the peers' selectors. Each of the first three is a rule.
pub const NAMESPACE_ITEMS_MAX: usize = 20_000;
/// Peers times ports, summed over all rules. The kernel walks them to check a transaction, and may for one packet.
pub const NAMESPACE_COMBINATIONS_MAX: usize = 100_000;
/// Different selectors of peers, and different port names. Each is a set that may hold every pod of the cluster.
pub const NAMESPACE_SETS_MAX: usize = 1_000;

/// What the admitted policies of a namespace use.
#[derive(Default)]
pub struct Budget {
    items: usize,
    combinations: usize,
    sets: HashSet<Set>,
}

impl Budget {
    /// Charges a policy. If it does not fit, nothing is charged, and the error names the limit.
    pub fn admit(&mut self, policy: &Policy) -> Result<(), String> {
        let mut own = Budget::default();
        for direction in Direction::ALL {
            let allows = policy.written(direction).unwrap_or_default();
            allows.iter().for_each(|allow| own.add(direction, allow));
        }
        let sets = self.sets.len() + own.sets.difference(&self.sets).count();
        let (items, combinations) = (
            self.items + own.items,
            self.combinations.saturating_add(own.combinations),
        );
        for (used, limit, what) in [
            (
                items,
                NAMESPACE_ITEMS_MAX,
                "peers, ranges, ports and terms of selectors",
            ),
            (
                combinations,
                NAMESPACE_COMBINATIONS_MAX,
                "combinations of a peer and a port",
            ),
            (sets, NAMESPACE_SETS_MAX, "different selectors of peers and port names"),
        ] {
            if used > limit {
                return Err(format!(
                    "with it, the namespace's policies have {used} {what}; the limit is {limit}"
                ));
            }
        }
        (self.items, self.combinations) = (items, combinations);
        self.sets.extend(own.sets);
        Ok(())
    }

    fn add(&mut self, direction: Direction, allow: &Allow) {
        self.items += allow.peers.len() + allow.ports.len();
        let combinations = allow.peers.len().saturating_mul(allow.ports.len());
        self.combinations = self.combinations.saturating_add(combinations);
        for peer in &allow.peers {
            match peer {
                Peer::Any => {}
                Peer::Block { except, .. } => self.items += except.len(),
                Peer::Pods(namespaces, pods) => {
                    self.items += pods.terms();
                    if let Namespaces::Selected(selector) = namespaces {
                        self.items += selector.terms();
                    }
                    self.sets.insert(Set::Pods(namespaces.clone(), pods.clone()));
                }
            }
        }
        for port in &allow.ports {
            if let Port::Named(protocol, name) = port {
                self.sets.insert(Set::NamedPort(direction, *protocol, name.clone()));
            }
        }
    }
}
