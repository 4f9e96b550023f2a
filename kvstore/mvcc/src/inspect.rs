//! Loads a store without changing a file, so that a start can still refuse.
//!
//! Opening RocksDB for writing rewrites its manifest, and deletes every table that a damaged manifest does not name.

use crate::db::{Db, Folder, Home};
use crate::state_machine::{AppliedState, StorageError};
use crate::store::{Options, State, Store};
use std::sync::Arc;

/// A store whose index is loaded, and whose files are unchanged. The caller keeps other processes away from them.
pub struct InspectedStore {
    folder: Folder,
    /// The result of [`State::load`], or `None` if the directory holds no table.
    loaded: Option<(State, i64)>,
}

impl InspectedStore {
    /// Loads the store. A directory that is missing or has no table counts as an empty store.
    pub fn read(options: &Options) -> Result<InspectedStore, StorageError> {
        let folder = Folder::new(&options.path, options.cache_bytes);
        let mut loaded = None;
        if folder.has_tables()? {
            loaded = Some(State::load(&Db::Rocks(folder.open_to_read()?))?);
        }
        Ok(InspectedStore { folder, loaded })
    }

    /// Returns how far the store has applied its log.
    pub fn applied_state(&self) -> AppliedState {
        self.loaded
            .as_ref()
            .map(|(state, _)| state.applied.clone())
            .unwrap_or_default()
    }

    /// Returns whether the cluster has removed this member.
    pub fn was_removed(&self, id: u64) -> bool {
        self.loaded
            .as_ref()
            .is_some_and(|(state, _)| state.cluster.removed.contains(&id))
    }

    /// Opens the store for writing, without loading it again.
    pub fn open(self) -> Result<Arc<Store>, StorageError> {
        if self.loaded.is_none() {
            self.folder.clear_if_without_tables()?;
        }
        Store::open_at(Home::Folder(self.folder), self.loaded)
    }
}
