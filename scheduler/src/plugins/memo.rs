//! Remembers what a plugin derives from a pod's class and labels.
use crate::framework::{PodClass, PodInfo, PodLabels};
use ahash::AHashMap;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

const ENTRIES_MAX: usize = 256;

/// A derived value, and what it was derived from.
struct Entry<T> {
    class: Weak<PodClass>,
    labels: Weak<PodLabels>,
    value: Arc<T>,
}

impl<T> Entry<T> {
    fn has_pods(&self) -> bool {
        self.class.strong_count() > 0 && self.labels.strong_count() > 0
    }
}

#[derive(Default)]
pub struct Memo<T>(Mutex<AHashMap<[u64; 3], Entry<T>>>);

impl<T> Memo<T> {
    /// `generation` must change with everything else that `derive` reads.
    pub fn get(&self, pod: &PodInfo, generation: u64, derive: impl FnOnce() -> T) -> Arc<T> {
        let key = [pod.class.id, pod.labels.id, generation];
        let mut entries = self.0.lock();
        if let Some(entry) = entries.get(&key) {
            return entry.value.clone();
        }
        entries.retain(|_, entry| entry.has_pods());
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        let value = Arc::new(derive());
        let entry = Entry {
            class: Arc::downgrade(&pod.class),
            labels: Arc::downgrade(&pod.labels),
            value: value.clone(),
        };
        entries.insert(key, entry);
        value
    }
}

#[cfg(test)]
mod tests {
    use super::Memo;
    use crate::testing::{pod, simulator};
    use std::sync::Arc;

    #[test]
    fn only_the_values_of_existing_workloads_stay() {
        let mut simulator = simulator("", &[]);
        let mut decode = |cpu| simulator.decode(&pod("replica", cpu).to_string()).unwrap();
        let memo = Memo::default();
        let existing = decode("1");
        memo.get(&existing, 0, || "first");
        let of_deleted = Arc::downgrade(&memo.get(&decode("2"), 0, || "deleted"));
        memo.get(&decode("3"), 0, || "new");
        assert!(of_deleted.upgrade().is_none());
        assert_eq!(*memo.get(&existing, 0, || "derived again"), "first");
    }
}
