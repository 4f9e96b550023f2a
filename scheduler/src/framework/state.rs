//! What plugins remember between the extension points of one decision.
use super::{Code, Rejection};
use std::any::{Any, TypeId};
use std::sync::Arc;

/// Holds one value per type. A clone shares each value until one side modifies it.
#[derive(Clone, Default)]
pub struct CycleState {
    entries: Vec<Entry>,
}

#[derive(Clone)]
struct Entry {
    of: TypeId,
    value: Arc<dyn Any + Send + Sync>,
    transient: bool,
}

impl CycleState {
    /// Stores a value until the binding ends.
    pub fn write<T: Any + Send + Sync>(&mut self, value: T) {
        self.put(TypeId::of::<T>(), Arc::new(value), false);
    }

    /// Stores a value until the node is chosen. This suits a value that shares data with the cache.
    pub fn write_transient<T: Any + Send + Sync>(&mut self, value: T) {
        self.put(TypeId::of::<T>(), Arc::new(value), true);
    }

    fn put(&mut self, of: TypeId, value: Arc<dyn Any + Send + Sync>, transient: bool) {
        self.entries.retain(|e| e.of != of);
        self.entries.push(Entry { of, value, transient });
    }

    /// The value of this type.
    pub fn read<T: Any>(&self) -> Option<&T> {
        self.entries
            .iter()
            .find(|e| e.of == TypeId::of::<T>())?
            .value
            .downcast_ref()
    }

    /// The value that the plugin's PreFilter wrote, or upstream's error for a profile that disables that PreFilter.
    pub fn require<T: Any>(&self, plugin: &'static str) -> Result<&T, Rejection> {
        let why = || format!("reading \"PreFilter{plugin}\" from cycleState: not found");
        self.read().ok_or_else(|| Rejection::new(Code::Error, plugin, why()))
    }

    /// The value of this type, copied first if a clone of the state shares it.
    pub fn modify<T: Any + Clone + Send + Sync>(&mut self) -> Option<&mut T> {
        let value = &mut self.entries.iter_mut().find(|e| e.of == TypeId::of::<T>())?.value;
        if Arc::strong_count(value) > 1 {
            *value = Arc::new(value.downcast_ref::<T>()?.clone());
        }
        Arc::get_mut(value)?.downcast_mut()
    }

    pub(crate) fn drop_transient(&mut self) {
        self.entries.retain(|e| !e.transient);
    }
}
