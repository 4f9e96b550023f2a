//! The log file and its rotation. `audit.log` becomes `audit-2026-01-02T03-04-05.000.log`, as upstream names it.

use super::options::LogOptions;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc;

const DEFAULT_BYTES_MAX: u64 = 100 << 20;
const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";
const STANDARD_OUTPUT: &str = "-";

pub struct LogFile {
    options: LogOptions,
    /// `None` after an error: the next write opens it again.
    file: Option<File>,
    last_rotation: Timestamp,
    /// Wakes the thread that deletes and compresses rotated files.
    tidy: Option<mpsc::SyncSender<()>>,
}

fn open(path: &Path) -> io::Result<File> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let mut file = File::options()
        .read(true)
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)?;
    // A crash or a full disk may have left half a line, which must not spoil the next event.
    let mut last = *b"\n";
    if let Some(offset) = file.metadata()?.len().checked_sub(1) {
        file.read_exact_at(&mut last, offset)?;
    }
    if last != *b"\n" {
        file.write_all(b"\n")?;
    }
    Ok(file)
}

/// What stands before and after the time in the name of a rotated file.
fn affixes(path: &Path) -> (String, String) {
    let extension = path.extension().map(|extension| format!(".{}", extension.display()));
    (
        format!("{}-", path.file_stem().unwrap_or_default().display()),
        extension.unwrap_or_default(),
    )
}

impl LogFile {
    pub fn open(options: &LogOptions) -> io::Result<LogFile> {
        let mut log = LogFile {
            options: options.clone(),
            file: None,
            last_rotation: Timestamp::UNIX_EPOCH,
            tidy: None,
        };
        if options.path == Path::new(STANDARD_OUTPUT) {
            return Ok(log);
        }
        log.options.path = std::path::absolute(&options.path)?;
        log.file = Some(open(&log.options.path)?);
        if options.bytes_max == 0 {
            log.options.bytes_max = DEFAULT_BYTES_MAX;
        }
        if options.compresses || options.backups_max > 0 || !options.age_max.is_zero() {
            let ((wake, woken), options) = (mpsc::sync_channel(1), log.options.clone());
            std::thread::Builder::new()
                .name("audit-rotation".into())
                .spawn(move || {
                    for () in std::iter::once(()).chain(woken) {
                        if let Err(error) = tidy(&options) {
                            tracing::error!(%error, "delete or compress rotated audit logs");
                        }
                    }
                })?;
            log.tidy = Some(wake);
        }
        Ok(log)
    }

    /// Writes whole lines. It does not fsync.
    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        if self.options.path == Path::new(STANDARD_OUTPUT) {
            return io::stdout().write_all(lines);
        }
        let mut file = self.file.take().map_or_else(|| open(&self.options.path), Ok)?;
        let size = file.metadata()?.len();
        if size > 0 && size + lines.len() as u64 > self.options.bytes_max {
            file = self.rotate()?;
        }
        file.write_all(lines)?;
        self.file = Some(file);
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<File> {
        // Two rotations within a millisecond must not get the same name.
        self.last_rotation = Timestamp::now().max(self.last_rotation + SignedDuration::from_millis(1));
        let (path, time) = (&self.options.path, self.last_rotation.strftime(TIME_FORMAT));
        let (prefix, suffix) = affixes(path);
        match fs::rename(path, path.with_file_name(format!("{prefix}{time}{suffix}"))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        if let Some(wake) = &self.tidy {
            // If the channel is full, a run is due already.
            let _ = wake.try_send(());
        }
        open(path)
    }
}

/// Deletes the rotated files that are too old or too many, and compresses the rest.
fn tidy(options: &LogOptions) -> io::Result<()> {
    let (prefix, suffix) = affixes(&options.path);
    let time_of = |name: &str| {
        let rest = name.strip_prefix(&prefix)?;
        let time = rest.strip_suffix(".gz").unwrap_or(rest).strip_suffix(&suffix)?;
        DateTime::strptime(TIME_FORMAT, time).ok()
    };
    // An interrupted compression leaves two files for one time.
    let mut rotated = BTreeMap::<DateTime, Vec<PathBuf>>::new();
    for entry in fs::read_dir(options.path.parent().unwrap_or(&options.path))? {
        let entry = entry?;
        if let Some(time) = entry.file_name().to_str().and_then(time_of) {
            rotated.entry(time).or_default().push(entry.path());
        }
    }
    let oldest = Offset::UTC
        .to_datetime(Timestamp::now())
        .saturating_sub(options.age_max);
    let mut uncompressed = Vec::new();
    for (newer, (time, paths)) in rotated.into_iter().rev().enumerate() {
        if (options.backups_max > 0 && newer >= options.backups_max) || (!options.age_max.is_zero() && time < oldest) {
            paths.iter().try_for_each(fs::remove_file)?;
        } else if options.compresses {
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
