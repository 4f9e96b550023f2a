//! Loads a store without changing a file, so that a start can still refuse.
//!
//! Opening RocksDB for writing rewrites its manifest, and deletes every table that a damaged manifest does not name.

use crate::db::{Db, Folder, Home, is_damage};
use crate::state_machine::{AppliedState, StorageError};
use crate::store::{Options, State, Store};
use std::sync::Arc;

/// A store whose index is loaded, and whose files are unchanged. The caller keeps other processes away from them.
pub struct InspectedStore {
    folder: Folder,
    /// The result of [`State::load`], or `None` if the directory holds no table.
    loaded: Option<(State, i64)>,
    /// The damage that keeps the state from opening. The store then counts as empty.
    damage: Option<String>,
}

impl InspectedStore {
    /// Loads the store. A directory that is missing or has no table counts as an empty store.
    pub fn read(options: &Options) -> Result<InspectedStore, StorageError> {
        let mut store = InspectedStore {
            folder: Folder::new(&options.path, options.cache_bytes),
            loaded: None,
            damage: None,
        };
        if !store.folder.has_tables()? {
            return Ok(store);
        }
        match store.folder.open_to_read().map(Db::Rocks) {
            Ok(db) => match State::load(&db) {
                Ok(loaded) => store.loaded = Some(loaded),
                Err(error) => store.damage = Some(db.damage().ok_or(error)?),
            },
            // A cut manifest may not even name the column families.
            Err(StorageError(message)) if is_damage(&message) || message.contains("Column family not found") => {
                store.damage = Some(message)
            }
            Err(error) => return Err(error),
        }
        Ok(store)
    }

    /// Describes the damage that keeps the state from opening. [`Self::open`] sets such a state aside.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// Treats the state as damaged, because it lacks entries that it once held.
    pub fn reject(&mut self) {
        if let Some((state, _)) = self.loaded.take() {
            self.damage = Some(format!("the state has gone back to entry {}", state.applied.index));
        }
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
        if self.damage.is_some() {
            self.folder.set_aside()?;
        } else if self.loaded.is_none() {
            self.folder.clear_if_without_tables()?;
        }
        Store::open_at(Home::Folder(self.folder), self.loaded)
    }
}
