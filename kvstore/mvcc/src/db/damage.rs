//! Records the damage that RocksDB meets.
//!
//! RocksDB's error has no implicit conversion to [`StorageError`]. An operation on an open database therefore cannot
//! return a failure without passing it through [`DamageRecord::check`].

use crate::state_machine::StorageError;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::task::Waker;

/// The first damage that was found in a database's files. Its checkpoints share the files, and the record.
#[derive(Clone, Default)]
pub struct DamageRecord {
    description: Arc<OnceLock<String>>,
    /// The task that repairs the database.
    repairer: Arc<Mutex<Option<Waker>>>,
}

impl DamageRecord {
    /// Describes the damage, if any was found.
    pub fn get(&self) -> Option<String> {
        self.description.get().cloned()
    }

    /// Sets the task to wake when damage is found.
    pub fn register(&self, waker: &Waker) {
        *self.repairer.lock() = Some(waker.clone());
    }

    /// Wakes the registered task.
    pub fn wake(&self) {
        if let Some(waker) = self.repairer.lock().take() {
            waker.wake();
        }
    }

    /// Records that `error` shows damage, and returns it.
    pub fn record(&self, error: StorageError) -> StorageError {
        self.description.get_or_init(|| error.0.clone());
        self.wake();
        error
    }

    /// Converts a result of RocksDB, and records its error if that shows damage.
    pub fn check<T>(&self, result: Result<T, rocksdb::Error>) -> Result<T, StorageError> {
        result.map_err(|error| {
            if is_damage(&error) {
                self.record(StorageError(error.into_string()))
            } else {
                StorageError(error.into_string())
            }
        })
    }
}

/// Returns whether a file is wrong, missing or unreadable. A lack of space or descriptors is not damage.
pub fn is_damage(message: impl AsRef<str>) -> bool {
    let message = message.as_ref();
    // RocksDB's C interface gives the error number only as text.
    let causes = [
        "Input/output error",
        "No such file",
        "Structure needs cleaning",
        "Bad message",
    ];
    message.starts_with("Corruption") || causes.iter().any(|cause| message.contains(cause))
}
