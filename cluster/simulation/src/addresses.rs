//! The addresses of simulated nodes, pods and load balancers. Nothing listens on them.

use ipnet::Ipv4Net;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::net::Ipv4Addr;

/// The range of nodes and load balancers, which RFC 2544 reserves for tests.
pub const MACHINE_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 0, 0), 15);
pub const NODE_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 128, 0), 17);
pub const LOAD_BALANCER_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(198, 19, 0, 0), 16);
/// The range that the controller manager divides among the nodes.
pub const POD_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 224, 0, 0), 11);
/// The range of the pods whose node has no range, or a full one.
pub const SPARE_POD_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 192, 0, 0), 11);

/// The addresses that objects hold, by the objects' keys.
#[derive(Default)]
pub struct AddressPool(Mutex<Assignments>);

#[derive(Default)]
struct Assignments {
    by_key: HashMap<String, Ipv4Addr>,
    used: HashSet<Ipv4Addr>,
}

impl AddressPool {
    /// Records the address that an object already has, if the text is one.
    pub fn adopt(&self, key: &str, text: &str) {
        if let Ok(address) = text.parse() {
            self.0.lock().insert(key, address);
        }
    }

    /// Gives an object a free address in place of its present one. The search begins at a place that `seed` selects,
    /// so that a pod which is created again under its name rarely gets the same address.
    pub fn assign(&self, key: &str, seed: &str, range: Ipv4Net) -> Option<Ipv4Addr> {
        self.release(key);
        // The first two addresses are those of the network and its gateway, and the last is for broadcasts.
        let size = range.hostmask().to_bits().saturating_sub(2);
        let start = u32::from_str_radix(&crate::identifier(seed)[..8], 16)
            .ok()?
            .checked_rem(size)?;
        let mut candidates = (start..size)
            .chain(0..start)
            .map(|offset| Ipv4Addr::from(range.network().to_bits() + 2 + offset));
        let mut assignments = self.0.lock();
        let address = candidates.find(|address| !assignments.used.contains(address))?;
        assignments.insert(key, address);
        Some(address)
    }

    pub fn release(&self, key: &str) {
        let mut assignments = self.0.lock();
        if let Some(address) = assignments.by_key.remove(key) {
            assignments.used.remove(&address);
        }
    }
}

impl Assignments {
    fn insert(&mut self, key: &str, address: Ipv4Addr) {
        if let Some(previous) = self.by_key.insert(key.to_owned(), address) {
            self.used.remove(&previous);
        }
        self.used.insert(address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_gives_each_host_address_once() {
        let pool = AddressPool::default();
        let assign = |key: &str| pool.assign(key, key, "10.0.0.0/29".parse().unwrap());
        pool.adopt("old", "10.0.0.4");
        let mut hosts = ["a", "b", "c", "d"].map(|key| assign(key).unwrap().octets()[3]);
        hosts.sort_unstable();
        assert_eq!(hosts, [2, 3, 5, 6]);
        assert_eq!(assign("e"), None);
        pool.release("old");
        assert_eq!(assign("e"), Some(Ipv4Addr::new(10, 0, 0, 4)));
        assert_eq!(pool.assign("f", "f", "255.255.255.255/32".parse().unwrap()), None);
    }
}
