//! Which node has which ranges. Pure.

use super::pool::{Pool, Taken};
use ipnet::IpNet;
use std::collections::HashMap;

pub struct Ledger {
    pools: Vec<Pool>,
    /// What was seen on each node, or given to it.
    nodes: HashMap<String, Vec<IpNet>>,
    taken: Taken,
}

impl Ledger {
    pub fn new(pools: Vec<Pool>, reserved: &[IpNet]) -> Ledger {
        Ledger {
            pools,
            nodes: HashMap::new(),
            taken: reserved.iter().map(|range| (range.trunc(), 1)).collect(),
        }
    }

    /// Records the ranges of a node; none if it is gone.
    pub fn set(&mut self, node: &str, ranges: Vec<IpNet>) {
        for range in &ranges {
            *self.taken.entry(range.trunc()).or_default() += 1;
        }
        for range in self.nodes.remove(node).iter().flatten().map(IpNet::trunc) {
            match self.taken.remove(&range) {
                Some(users @ 2..) => drop(self.taken.insert(range, users - 1)),
                _ => self.pools.iter_mut().for_each(|pool| pool.release(&range)),
            }
        }
        if !ranges.is_empty() {
            self.nodes.insert(node.to_owned(), ranges);
        }
    }

    /// A range of each family; the same ones again if the node has some.
    pub fn give(&mut self, node: &str) -> Option<Vec<IpNet>> {
        if let Some(ranges) = self.nodes.get(node) {
            return Some(ranges.clone());
        }
        let (primary, mut ranges) = (self.pools.first()?.is_ipv4(), Vec::new());
        for is_ipv4 in [primary, !primary] {
            let mut pools = self
                .pools
                .iter_mut()
                .filter(|pool| pool.is_ipv4() == is_ipv4)
                .peekable();
            if pools.peek().is_some() {
                ranges.push(pools.find_map(|pool| pool.free(&self.taken))?);
            }
        }
        self.set(node, ranges.clone());
        Some(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeRanges;

    #[test]
    fn extra_ranges_follow_the_first_and_freed_parts_are_given_again() {
        let ranges = NodeRanges {
            extra: vec![("10.64.0.0/12".parse().unwrap(), 25)],
            ..NodeRanges::default()
        };
        let mut ledger = Ledger::new(Pool::parse("10.244.0.0/16", &ranges).unwrap(), &[]);
        let given = Vec::from_iter((0..).map_while(|n| Some(ledger.give(&format!("n{n}"))?[0].to_string())));
        assert_eq!(given.len(), 256 + 8192);
        assert_eq!(given[255..258], ["10.244.255.0/24", "10.64.0.0/25", "10.64.0.128/25"]);
        let held = ledger.give("n300").unwrap();
        ledger.set("twin", held.clone());
        ledger.set("n300", Vec::new());
        assert_eq!(ledger.give("new"), None);
        ledger.set("twin", Vec::new());
        assert_eq!(ledger.give("new"), Some(held));
    }
}
