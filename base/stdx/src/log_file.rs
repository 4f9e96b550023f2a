//! A log file that is rotated by size.

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

const DEFAULT_BYTES_MAX: u64 = 100 << 20;
const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";

/// What becomes of a full file.
#[derive(Clone, Copy, Debug)]
pub enum Rotation {
    /// `x.log` replaces `x.log.1`.
    KeepOne,
    /// `x.log` becomes `x-2026-01-02T03-04-05.000.log`, as in etcd and Kubernetes.
    Dated(Retention),
}

/// Which dated files are kept, and how.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    /// 0 keeps all.
    pub files_max: usize,
    /// Zero keeps them for ever.
    pub age_max: Duration,
    /// Whether they are compressed with gzip.
    pub compresses: bool,
    /// Whether names have the local time instead of UTC.
    pub uses_local_time: bool,
}

impl Retention {
    fn civil(&self, time: Timestamp) -> DateTime {
        let zone = if self.uses_local_time {
            TimeZone::system()
        } else {
            TimeZone::UTC
        };
        zone.to_datetime(time)
    }
}

/// A log of mode 0600. One that somebody deletes or replaces is created again.
pub struct LogFile {
    path: PathBuf,
    bytes_max: u64,
    rotation: Rotation,
    /// `None` before the first write and after an error.
    file: Option<File>,
    last_rotation: Timestamp,
    /// Wakes the thread that deletes and compresses dated files.
    cleaner: Option<mpsc::SyncSender<()>>,
}

impl LogFile {
    /// Opens nothing yet. `bytes_max` 0 means 100 MiB.
    pub fn new(path: PathBuf, bytes_max: u64, rotation: Rotation) -> LogFile {
        LogFile {
            path,
            bytes_max: if bytes_max == 0 { DEFAULT_BYTES_MAX } else { bytes_max },
            rotation,
            file: None,
            last_rotation: Timestamp::UNIX_EPOCH,
            cleaner: None,
        }
    }

    /// Creates the file and its directories, and starts to clean up dated files.
    pub fn open(path: &Path, bytes_max: u64, retention: Retention) -> io::Result<LogFile> {
        let path = std::path::absolute(path)?;
        fs::create_dir_all(path.parent().unwrap_or(&path))?;
        let mut log = LogFile::new(path.clone(), bytes_max, Rotation::Dated(retention));
        log.file = Some(LogFile::append_to(&path)?);
        if retention.compresses || retention.files_max > 0 || !retention.age_max.is_zero() {
            let (wake, woken) = mpsc::sync_channel(1);
            std::thread::Builder::new().name("log-rotation".into()).spawn(move || {
                for () in std::iter::once(()).chain(woken) {
                    if let Err(error) = clean(&path, retention) {
                        tracing::error!(%error, "delete or compress the rotated files of {}", path.display());
                    }
                }
            })?;
            log.cleaner = Some(wake);
        }
        Ok(log)
    }

    /// Opens a log for a writer that does not rotate it, such as a child process.
    pub fn append_to(path: &Path) -> io::Result<File> {
        let mut file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path)?;
        // A crash or a full disk may have left half a line, which must not spoil the next one.
        let mut last = *b"\n";
        if let Some(offset) = file.metadata()?.len().checked_sub(1)
            && file.read_exact_at(&mut last, offset).is_ok()
            && last != *b"\n"
        {
            let _ = file.write_all(b"\n");
        }
        Ok(file)
    }

    /// Rotates a log that its writer cannot open again, as [`Rotation::KeepOne`] does. The writer must append.
    pub fn rotate_by_copy(path: &Path, bytes_max: u64) -> io::Result<()> {
        if !path.metadata().is_ok_and(|file| file.blocks() * 512 > bytes_max) {
            return Ok(());
        }
        // On a full disk the room is worth more than the copy.
        let copied = fs::copy(path, path.with_added_extension("1"));
        File::options().write(true).open(path)?.set_len(0).and(copied.map(drop))
    }

    /// Writes whole lines. It does not fsync.
    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let written = self
            .file_for(lines.len())
            .and_then(|(mut file, _)| file.write_all(lines));
        written.inspect_err(|_| self.file = None)
    }

    /// The file that has room for so many bytes, and whether it is another one than before.
    pub fn file_for(&mut self, bytes: usize) -> io::Result<(&File, bool)> {
        let named = self.path.metadata().ok();
        let is_full = named
            .as_ref()
            .is_some_and(|m| m.len() > 0 && m.len() + bytes as u64 > self.bytes_max);
        let is_named = |file: &File| named.zip(file.metadata().ok()).is_some_and(|(a, b)| a.ino() == b.ino());
        if let Some(file) = self.file.take().filter(|file| !is_full && is_named(file)) {
            return Ok((self.file.insert(file), false));
        }
        if is_full {
            self.rotate()?;
        }
        // One level only: the directories above may have been removed on purpose.
        let _ = fs::create_dir(self.path.parent().unwrap_or(&self.path));
        Ok((self.file.insert(LogFile::append_to(&self.path)?), true))
    }

    fn rotate(&mut self) -> io::Result<()> {
        let path = &self.path;
        let Rotation::Dated(retention) = self.rotation else {
            // A file that is a mount point cannot be renamed.
            return fs::rename(path, path.with_added_extension("1")).or_else(|_| LogFile::rotate_by_copy(path, 0));
        };
        // Two rotations within a millisecond must not get the same name.
        self.last_rotation = Timestamp::now().max(self.last_rotation + SignedDuration::from_millis(1));
        let ((prefix, suffix), time) = (affixes(path), retention.civil(self.last_rotation).strftime(TIME_FORMAT));
        fs::rename(path, path.with_file_name(format!("{prefix}{time}{suffix}")))?;
        if let Some(wake) = &self.cleaner {
            // If the channel is full, a run is due already.
            let _ = wake.try_send(());
        }
        Ok(())
    }
}

/// What stands before and after the time in the name of a rotated file.
fn affixes(path: &Path) -> (String, String) {
    let extension = path.extension().map(|extension| format!(".{}", extension.display()));
    (
        format!("{}-", path.file_stem().unwrap_or_default().display()),
        extension.unwrap_or_default(),
    )
}

/// Deletes the rotated files that are too old or too many, and compresses the rest.
fn clean(path: &Path, retention: Retention) -> io::Result<()> {
    let (prefix, suffix) = affixes(path);
    let time_of = |name: &str| {
        let rest = name.strip_prefix(&prefix)?;
        let time = rest.strip_suffix(".gz").unwrap_or(rest).strip_suffix(&suffix)?;
        DateTime::strptime(TIME_FORMAT, time).ok()
    };
    // An interrupted compression leaves two files for one time.
    let mut rotated = BTreeMap::<DateTime, Vec<PathBuf>>::new();
    for entry in fs::read_dir(path.parent().unwrap_or(path))? {
        let entry = entry?;
        if let Some(time) = entry.file_name().to_str().and_then(time_of) {
            rotated.entry(time).or_default().push(entry.path());
        }
    }
    let oldest = retention.civil(Timestamp::now()).saturating_sub(retention.age_max);
    let mut uncompressed = Vec::new();
    for (newer, (time, paths)) in rotated.into_iter().rev().enumerate() {
        if (retention.files_max > 0 && newer >= retention.files_max) || (!retention.age_max.is_zero() && time < oldest)
        {
            paths.iter().try_for_each(fs::remove_file)?;
        } else if retention.compresses {
            uncompressed.extend(
                paths
                    .into_iter()
                    .filter(|path| path.extension().is_none_or(|e| e != "gz")),
            );
        }
    }
    uncompressed.iter().try_for_each(|path| compress(path))
}

fn compress(path: &Path) -> io::Result<()> {
    let mut source = File::open(path)?;
    let target = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path.with_added_extension("gz"))?;
    let mut encoder = GzEncoder::new(target, Compression::default());
    io::copy(&mut source, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    fs::remove_file(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_dated_and_compressed_and_old_ones_go() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etcd.log");
        for name in ["2001-01-01T00-00-00.000", "2002-01-01T00-00-00.000", "other"] {
            fs::write(dir.path().join(format!("etcd-{name}.log")), "old").unwrap();
        }
        fs::write(&path, "half a li").unwrap();
        let mut log = LogFile::open(&path, 20, Retention::default()).unwrap();
        log.append(b"first\n").and_then(|()| log.append(b"second\n")).unwrap();
        clean(
            &path,
            Retention {
                files_max: 2,
                compresses: true,
                ..Retention::default()
            },
        )
        .unwrap();
        let mut files = Vec::from_iter(fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()));
        files.sort();
        let [old, new, other, current] = &files[..] else {
            panic!("{files:?}")
        };
        assert!(old.ends_with("etcd-2002-01-01T00-00-00.000.log.gz") && other.ends_with("etcd-other.log"));
        let rotated = io::read_to_string(flate2::read::GzDecoder::new(File::open(new).unwrap()));
        assert_eq!(rotated.unwrap(), "half a li\nfirst\n");
        assert_eq!(fs::read(current).unwrap(), b"second\n");
    }

    #[test]
    fn one_older_file_is_kept_and_a_deleted_log_returns() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log/x.log");
        let mut log = LogFile::new(path.clone(), 5, Rotation::KeepOne);
        let read = || [&path, &path.with_added_extension("1")].map(|file| fs::read_to_string(file).unwrap_or_default());
        for line in ["a\n", "b\n", "c\n", "d\n", "e\n"] {
            log.append(line.as_bytes()).unwrap();
        }
        assert_eq!(read(), ["e\n", "c\nd\n"]);
        fs::remove_dir_all(dir.path().join("log")).unwrap();
        log.append(b"f\n").unwrap();
        assert_eq!(read(), ["f\n", ""]);
    }
}
