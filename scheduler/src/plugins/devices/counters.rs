//! The counters of a pool, from which its partitionable devices draw.
use super::kinds::{CounterSet, DeviceSpec};
use keelson_machinery::quantity::Quantity;
use std::collections::HashMap;

/// What is left of each counter, by the name of its set and its own name.
#[derive(Default)]
pub struct Counters(HashMap<String, HashMap<String, Quantity>>);

/// Returns the set, the counter and the amount of each draw of a device.
fn draws(device: &DeviceSpec) -> impl Iterator<Item = (&str, &str, Quantity)> {
    device.consumes_counters.iter().flat_map(|set| {
        set.counters
            .iter()
            .map(|(name, counter)| (set.name.as_str(), name.as_str(), counter.value.quantity))
    })
}

impl Counters {
    /// Subtracts the allocated devices from the counters of a pool. It returns `None` for an invalid pool: one that has
    /// a set twice, or a device that draws from an unknown counter.
    pub fn new<'a>(
        sets: impl Iterator<Item = &'a CounterSet>,
        devices: impl Iterator<Item = &'a DeviceSpec>,
        is_allocated: impl Fn(&DeviceSpec) -> bool,
    ) -> Option<Counters> {
        let mut counters = Counters::default();
        for set in sets {
            let values = set
                .counters
                .iter()
                .map(|(name, counter)| (name.clone(), counter.value.quantity));
            if counters.0.insert(set.name.clone(), values.collect()).is_some() {
                return None;
            }
        }
        for device in devices.filter(|device| !device.consumes_counters.is_empty()) {
            let is_allocated = is_allocated(device);
            for (set, name, amount) in draws(device) {
                let left = counters.0.get_mut(set)?.get_mut(name)?;
                if is_allocated {
                    *left = left.saturating_sub(amount);
                }
            }
        }
        // A pool that is overdrawn gives no further partition, also not from its other counters.
        if counters
            .0
            .values()
            .flat_map(HashMap::values)
            .any(|left| *left < Quantity::ZERO)
        {
            counters.0.clear();
        }
        Some(counters)
    }

    /// Returns whether enough is left for all of these devices together.
    pub fn cover<'a>(&self, devices: impl Iterator<Item = &'a DeviceSpec>) -> bool {
        let mut sums = HashMap::<_, Quantity>::new();
        devices.flat_map(draws).all(|(set, name, amount)| {
            let sum = sums.entry((set, name)).or_default();
            *sum = sum.saturating_add(amount);
            self.0
                .get(set)
                .and_then(|set| set.get(name))
                .is_some_and(|left| *sum <= *left)
        })
    }
}
