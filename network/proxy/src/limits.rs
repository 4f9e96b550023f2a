//! What the Services of one namespace may cost every node, in elements of nftables sets.
use keelson_client::informer::split_key;
use std::collections::{BTreeSet, HashMap};

/// The elements that each Service may have whatever the others do. Ordinary Services stay below it.
pub const SERVICE_FREE_ELEMENTS: usize = 2000;
/// The elements that the Services of one namespace may have beyond that, together.
pub const NAMESPACE_ELEMENTS_MAX: usize = 200_000;
/// What an address and port takes beside one element for each endpoint.
pub const FRONTEND_ELEMENTS: usize = 4;
/// What an endpoint of one port counts for with session affinity, which gives it a chain and a set.
pub const AFFINITY_ELEMENTS: usize = 40;

/// A Service that gets no rules.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the Service is not served: its ports times its addresses times its endpoints take {elements} elements, and with \
     the other Services of the namespace they exceed the limit of {NAMESPACE_ELEMENTS_MAX}; use fewer ports or \
     external IPs"
)]
pub struct Exceeded {
    elements: usize,
    /// Whether it was not refused the last time.
    pub is_new: bool,
}

/// The large Services of one namespace, by `namespace/name`.
#[derive(Default)]
struct Large {
    /// Their elements beyond the free ones.
    served: HashMap<String, usize>,
    refused: BTreeSet<String>,
}

/// What the Services that are served have taken, by namespace. The first to ask is served first.
#[derive(Default)]
pub struct Budget(HashMap<String, Large>);

impl Budget {
    /// Replaces what the Service `key` has taken by `elements`, or by nothing if they are too many.
    pub fn claim(&mut self, key: &str, elements: usize) -> Result<(), Exceeded> {
        let is_new = !self.release(key);
        let beyond = elements.saturating_sub(SERVICE_FREE_ELEMENTS);
        if beyond == 0 {
            return Ok(());
        }
        let large = self.0.entry(split_key(key).0.to_owned()).or_default();
        if beyond > NAMESPACE_ELEMENTS_MAX - large.served.values().sum::<usize>() {
            large.refused.insert(key.to_owned());
            return Err(Exceeded { elements, is_new });
        }
        large.served.insert(key.to_owned(), beyond);
        Ok(())
    }

    /// Forgets a Service, and returns whether it was refused.
    pub fn release(&mut self, key: &str) -> bool {
        let namespace = split_key(key).0;
        let Some(large) = self.0.get_mut(namespace) else {
            return false;
        };
        large.served.remove(key);
        let was_refused = large.refused.remove(key);
        if large.served.is_empty() && large.refused.is_empty() {
            self.0.remove(namespace);
        }
        was_refused
    }

    /// The refused Services for which a change of the Service `key` may make room.
    pub fn waiting_for(&self, key: &str) -> impl Iterator<Item = &String> {
        let large = self
            .0
            .get(split_key(key).0)
            .filter(|large| large.served.contains_key(key));
        large.into_iter().flat_map(|large| &large.refused)
    }
}
