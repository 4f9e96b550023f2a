//! Files that are read again when they have changed, so that a renewed certificate needs no restart.

use crate::read_limited;
use parking_lot::Mutex;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;

/// The largest watched file. Revocation lists are the large ones.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Differs between two contents of a file: the time of its last change, its length, and its inode.
type Stamp = Option<(i64, i64, u64, u64)>;

fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |m: std::fs::Metadata| (m.ctime(), m.ctime_nsec(), m.len(), m.ino());
    paths.iter().map(|path| path.metadata().ok().map(stamp)).collect()
}

fn contents(paths: &[PathBuf]) -> Result<Vec<Vec<u8>>, String> {
    paths.iter().map(|path| read_limited(path, FILE_BYTES_MAX)).collect()
}

type Parse<T> = Box<dyn Fn(&[Vec<u8>]) -> Result<T, String> + Send + Sync>;

struct State<T> {
    /// Taken before the files were read, so a change during the reading is seen the next time.
    stamps: Vec<Stamp>,
    last_good: Arc<T>,
    /// Why the present contents cannot be used.
    error: Option<String>,
}

/// A value that follows the contents of some files.
pub struct Watched<T> {
    paths: Vec<PathBuf>,
    parse: Parse<T>,
    state: Mutex<State<T>>,
}

impl<T> Watched<T> {
    /// `parse` gets the contents in the order of `paths`. The first reading must succeed.
    pub fn open(
        paths: Vec<PathBuf>,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let state = State {
            stamps: stamps(&paths),
            last_good: Arc::new(parse(&contents(&paths)?)?),
            error: None,
        };
        Ok(Watched {
            paths,
            parse: Box::new(parse),
            state: Mutex::new(state),
        })
    }

    fn refresh(&self) -> parking_lot::MutexGuard<'_, State<T>> {
        let mut state = self.state.lock();
        let stamps = stamps(&self.paths);
        if stamps != state.stamps {
            state.stamps = stamps;
            let parsed = contents(&self.paths).and_then(|contents| (self.parse)(&contents));
            state.error = parsed.map(|value| state.last_good = Arc::new(value)).err();
            if let Some(error) = &state.error {
                tracing::warn!(files = ?self.paths, error, "failed to reload files");
            }
        }
        state
    }

    /// The newest value that could be read. A half-written file leaves the previous one in force.
    pub fn latest(&self) -> Arc<T> {
        self.refresh().last_good.clone()
    }

    /// The value of the present contents, or why there is none.
    pub fn current(&self) -> Result<Arc<T>, String> {
        let state = self.refresh();
        state.error.clone().map_or_else(|| Ok(state.last_good.clone()), Err)
    }
}

impl<T> std::fmt::Debug for Watched<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Watched").field(&self.paths).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_good_content_holds() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n");
        // As tools replace files: the time alone may not tell.
        let put = |text: &str| {
            let fresh = dir.path().join("fresh");
            std::fs::write(&fresh, text).unwrap();
            std::fs::rename(fresh, &path).unwrap();
        };
        let number = |c: &[Vec<u8>]| String::from_utf8_lossy(&c[0]).parse::<u8>().map_err(|e| e.to_string());
        put("x");
        assert!(Watched::open(vec![path.clone()], number).is_err());
        put("1");
        let watched = Watched::open(vec![path.clone()], number).unwrap();
        assert_eq!(*watched.latest(), 1);
        put("y");
        assert_eq!(*watched.latest(), 1);
        assert!(watched.current().is_err());
        put("2");
        assert_eq!(*watched.latest(), 2);
    }
}
