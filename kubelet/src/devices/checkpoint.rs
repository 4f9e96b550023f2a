//! State in a JSON file that is replaced as a whole. A missing file is the empty state.
use crate::{Error, Result};
use keelson_stdx::atomic;
use parking_lot::{Mutex, MutexGuard};
use serde::{Serialize, de::DeserializeOwned};
use std::fs;
use std::io;
use std::path::PathBuf;

pub struct Checkpoint<T> {
    path: PathBuf,
    state: Mutex<T>,
}

impl<T: Clone + Default + Serialize + DeserializeOwned> Checkpoint<T> {
    /// A damaged file is an error: without it, devices that are in use would be given away.
    pub fn open(path: PathBuf) -> Result<Self> {
        let name = path.display();
        let state = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|e| Error::Config(format!("{name} is damaged ({e}): drain the node and delete the file")))?,
            Err(e) if e.kind() == io::ErrorKind::NotFound => T::default(),
            Err(e) => return Err(Error::io(format!("read {name}"))(e)),
        };
        Ok(Checkpoint {
            path,
            state: Mutex::new(state),
        })
    }

    /// For reading, and for changes that may be lost.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.state.lock()
    }

    /// Makes a change on disk and in memory, or not at all.
    pub fn commit<R>(&self, change: impl FnOnce(&mut T) -> R) -> Result<R, String> {
        let mut state = self.state.lock();
        let mut next = state.clone();
        let result = change(&mut next);
        let bytes = serde_json::to_vec(&next).map_err(io::Error::from);
        let written = bytes.and_then(|bytes| atomic::write(&self.path, &bytes, atomic::PRIVATE));
        written.map_err(|e| format!("failed to write checkpoint file {:?}: {e}", self.path))?;
        *state = next;
        Ok(result)
    }
}
