//! Lists, copies and damages the files of a data directory.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The tests' files hold only zeros beyond this length. A log segment is much longer, and reading it all is slow.
const CONTENT_BYTES_MAX: u64 = 256 << 10;

/// Returns every file and directory below `root`, sorted, relative to it.
pub fn list(root: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    let entries = unless_removed(fs::read_dir(root)).into_iter().flatten();
    for entry in entries.filter_map(unless_removed) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            paths.extend(list(&entry.path()).iter().map(|below| name.join(below)));
        }
        paths.push(name);
    }
    paths.sort();
    paths
}

/// Returns `None` for a file that a running member has just removed, and panics on any other error.
fn unless_removed<T>(result: io::Result<T>) -> Option<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        other => Some(other.unwrap()),
    }
}

/// Returns a file's content without the zeros at its end.
pub fn content(path: &Path) -> Vec<u8> {
    read_content(path).unwrap()
}

fn read_content(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(CONTENT_BYTES_MAX).read_to_end(&mut bytes)?;
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    Ok(bytes)
}

#[derive(PartialEq)]
enum Entry {
    Directory,
    File { content: Vec<u8>, length: u64 },
}

fn read_tree(root: &Path) -> io::Result<Vec<(PathBuf, Entry)>> {
    let mut entries = Vec::new();
    for path in list(root) {
        let source = root.join(&path);
        let metadata = source.metadata()?;
        let entry = if metadata.is_dir() {
            Entry::Directory
        } else {
            Entry::File {
                content: read_content(&source)?,
                length: metadata.len(),
            }
        };
        entries.push((path, entry));
    }
    Ok(entries)
}

/// Copies a data directory as it is at one moment, which is what killing its member would leave.
pub fn copy(from: &Path) -> tempfile::TempDir {
    // Even an idle member flushes and merges tables. Two equal readings show that nothing changed in between.
    let read_stable = |_| {
        let first = unless_removed(read_tree(from))?;
        unless_removed(read_tree(from)).filter(|second| *second == first)
    };
    let entries = (0..1000)
        .find_map(read_stable)
        .expect("the member keeps changing its files");
    let to = tempfile::tempdir().unwrap();
    for (path, entry) in entries {
        match entry {
            Entry::Directory => fs::create_dir(to.path().join(path)).unwrap(),
            Entry::File { content, length } => {
                let file = File::create(to.path().join(path)).unwrap();
                file.write_all_at(&content, 0).unwrap();
                file.set_len(length).unwrap();
            }
        }
    }
    to
}

/// Returns the largest file whose path contains `part`.
pub fn largest(root: &Path, part: &str) -> PathBuf {
    let matches = list(root)
        .into_iter()
        .filter(|path| path.to_string_lossy().contains(part));
    matches
        .map(|path| root.join(path))
        .max_by_key(|path| unless_removed(path.metadata()).map(|metadata| metadata.len()))
        .unwrap()
}

/// Returns a value that does not compress, so that it can be found in the files.
pub fn value(number: u64) -> Vec<u8> {
    use rand::{Rng, SeedableRng};
    let mut random = rand::rngs::StdRng::seed_from_u64(number);
    (0..1000).map(|_| random.random()).collect()
}

/// Zeroes `length` bytes from the middle of [`value`] on, in the log (`wal`) or the tables (`sst`).
pub fn spoil_value(root: &Path, extension: &str, number: u64, length: usize) {
    let part = &value(number)[500..516];
    let paths = list(root)
        .into_iter()
        .filter(|path| path.extension().is_some_and(|end| end == extension));
    let find = |path: PathBuf| {
        Some((
            root.join(&path),
            content(&root.join(path))
                .windows(part.len())
                .position(|bytes| bytes == part)?,
        ))
    };
    let (path, offset) = paths.into_iter().find_map(find).unwrap();
    File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(&vec![0; length], offset as u64)
        .unwrap();
}

/// Returns whether a repair has kept damaged files.
pub fn has_files_set_aside(root: &Path) -> bool {
    list(root)
        .iter()
        .any(|path| path.to_string_lossy().contains(".damaged-"))
}

/// A way in which a disk damages a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    Delete,
    Empty,
    CutInHalf,
    CutLastByte,
    ZeroSecondHalf,
    FlipFirstByte,
    FlipMiddleByte,
    FlipLastByte,
    Overwrite,
}

impl Harm {
    pub const ALL: [Harm; 9] = [
        Harm::Delete,
        Harm::Empty,
        Harm::CutInHalf,
        Harm::CutLastByte,
        Harm::ZeroSecondHalf,
        Harm::FlipFirstByte,
        Harm::FlipMiddleByte,
        Harm::FlipLastByte,
        Harm::Overwrite,
    ];

    /// Damages the file in place. It returns false if this harm does not apply to a directory or an empty file.
    pub fn apply(self, path: &Path) -> bool {
        if path.is_dir() {
            return self == Harm::Delete && fs::remove_dir_all(path).is_ok();
        }
        let bytes = content(path);
        let middle = bytes.len() / 2;
        let file = File::options().write(true).open(path).unwrap();
        let flip = |offset: usize| file.write_all_at(&[bytes[offset] ^ 1], offset as u64);
        let result = match self {
            Harm::Delete => fs::remove_file(path),
            Harm::Overwrite => file.write_all_at(&b"?".repeat(bytes.len().max(100)), 0),
            _ if bytes.is_empty() => return false,
            Harm::Empty => file.set_len(0),
            Harm::CutInHalf => file.set_len(middle as u64),
            Harm::CutLastByte => file.set_len(bytes.len() as u64 - 1),
            Harm::ZeroSecondHalf => file.write_all_at(&vec![0; bytes.len() - middle], middle as u64),
            Harm::FlipFirstByte => flip(0),
            Harm::FlipMiddleByte => flip(middle),
            Harm::FlipLastByte => flip(bytes.len() - 1),
        };
        result.unwrap();
        true
    }
}
