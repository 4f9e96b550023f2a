//! Records the damage that RocksDB meets.
//!
//! RocksDB's error has no implicit conversion to [`StorageError`]. An operation on an open database therefore cannot
//! return a failure without passing it through [`DamageRecord::check`].

use crate::state_machine::StorageError;
use rocksdb::ErrorKind;
use std::sync::{Arc, OnceLock};

/// The first damage that was found in a database's files. Its checkpoints share the files, and the record.
#[derive(Clone, Default)]
pub struct DamageRecord(Arc<OnceLock<String>>);

impl DamageRecord {
    /// Describes the damage, if any was found.
    pub fn get(&self) -> Option<String> {
        self.0.get().cloned()
    }

    /// Records that `error` shows damage, and returns it.
    pub fn record(&self, error: StorageError) -> StorageError {
        self.0.get_or_init(|| error.0.clone());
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
pub fn is_damage(error: &rocksdb::Error) -> bool {
    // RocksDB's C interface gives the error number only as text.
    let causes = [
        "Input/output error",
        "No such file",
        "Structure needs cleaning",
        "Bad message",
    ];
    match error.kind() {
        ErrorKind::Corruption => true,
        ErrorKind::IOError | ErrorKind::NotFound => causes.iter().any(|cause| error.as_ref().contains(cause)),
        _ => false,
    }
}
