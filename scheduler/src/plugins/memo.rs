//! Remembers what a plugin derives from a pod's class and labels.
use crate::framework::PodInfo;
use ahash::AHashMap;
use parking_lot::Mutex;
use std::sync::Arc;

const ENTRIES_MAX: usize = 256;

#[derive(Default)]
pub struct Memo<T>(Mutex<AHashMap<[u64; 3], Arc<T>>>);

impl<T> Memo<T> {
    /// `generation` must change with everything else that `derive` reads.
    pub fn get(&self, pod: &PodInfo, generation: u64, derive: impl FnOnce() -> T) -> Arc<T> {
        let mut entries = self.0.lock();
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        let entry = entries.entry([pod.class.id, pod.labels.id, generation]);
        entry.or_insert_with(|| Arc::new(derive())).clone()
    }
}
