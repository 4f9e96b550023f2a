//! Container logs in the format that CRI fixes: written by the runtime, read and rotated here.
pub mod archive;
pub mod gather;
mod line;
pub mod links;
pub mod read;
pub mod rotate;
mod tail;
pub mod watch;

use crate::cri::ContainerView;
use rustix::fs::{Mode, OFlags};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

/// As upstream: a message of one container, and what is taken of the log instead.
const MESSAGE_BYTES_MAX: u64 = 4096;
const FALLBACK_LINES_MAX: usize = 80;
const FALLBACK_BYTES_MAX: usize = 2048;
/// What is read to find those: more than the runtime's longest line, which has 16 KiB.
const FALLBACK_READ_BYTES: u64 = 64 << 10;

/// The runtime's message about a dead container, and then its own (terminationMessagePath, terminationMessagePolicy).
pub fn termination_message(c: &ContainerView) -> String {
    let file = c.termination_message_file.as_ref();
    let mut own = file.map_or(Vec::new(), |file| end_of(Path::new(file), MESSAGE_BYTES_MAX));
    if own.is_empty() && c.exit_code != 0 && c.termination_message_policy == "FallbackToLogsOnError" {
        own = last_lines(&end_of(Path::new(&c.log_path), FALLBACK_READ_BYTES));
    }
    let separator = if own.is_empty() || c.message.is_empty() {
        ""
    } else {
        ": "
    };
    format!("{}{separator}{}", c.message, String::from_utf8_lossy(&own))
}

/// What the container wrote, from lines in the runtime's format.
fn last_lines(log: &[u8]) -> Vec<u8> {
    let lines: Vec<_> = log.split(|b| *b == b'\n').filter_map(line::parse).collect();
    let mut text = Vec::new();
    for line in lines.iter().skip(lines.len().saturating_sub(FALLBACK_LINES_MAX)) {
        text.extend_from_slice(&line.content);
        text.extend((!line.partial).then_some(b'\n'));
    }
    text.split_off(text.len().saturating_sub(FALLBACK_BYTES_MAX))
}

/// The path may be a `subPath` that a container has made, such as a FIFO, which must not hold the thread.
fn end_of(path: &Path, bytes_max: u64) -> Vec<u8> {
    let read = || {
        let length = path.metadata().ok().filter(|found| found.is_file())?.len();
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let mut file = File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
        file.seek(SeekFrom::Start(length.saturating_sub(bytes_max))).ok()?;
        let mut bytes = Vec::new();
        file.take(bytes_max).read_to_end(&mut bytes).ok().map(|_| bytes)
    };
    read().unwrap_or_default()
}

/// How often a container was started, by the numbers of the logs in its directory.
pub fn starts(dir: &Path) -> u32 {
    let number = |entry: std::fs::DirEntry| entry.file_name().to_str()?.split_once(".log")?.0.parse::<u32>().ok();
    let last = std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(number)
        .max();
    last.map_or(0, |last| last.saturating_add(1))
}

/// Removes a container's log and what was rotated away from it.
pub fn remove(log_path: &str) {
    let path = Path::new(log_path);
    let (Some(dir), Some(name)) = (path.parent(), path.file_name().and_then(|n| n.to_str())) else {
        return;
    };
    let Ok(entries) = std::fs::read_dir(dir) else { return };
    for e in entries.flatten() {
        let ours = e
            .file_name()
            .to_str()
            .is_some_and(|n| n == name || n.starts_with(&format!("{name}.")));
        if ours && let Err(error) = std::fs::remove_file(e.path()) {
            tracing::debug!(path = %e.path().display(), %error, "remove a log");
        }
    }
}

/// The paths in a directory; none if it cannot be read.
fn entries(dir: impl AsRef<Path>) -> impl Iterator<Item = std::path::PathBuf> {
    std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_whole_lines_end_in_a_newline() {
        let log = b"t stdout P a\nt stdout F b\nt stdout P DONE\n";
        assert_eq!(super::last_lines(log), b"ab\nDONE");
    }

    #[test]
    fn the_end_of_a_long_message_is_kept() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("t stdout F {}end\n", "x".repeat(9000))).unwrap();
        let mut c = crate::cri::ContainerView::new(Default::default(), "");
        (c.exit_code, c.message, c.log_path) = (1, "runtime".into(), file.path().display().to_string());
        c.termination_message_policy = "FallbackToLogsOnError".into();
        assert_eq!(
            super::termination_message(&c),
            format!("runtime: {}end\n", "x".repeat(2044))
        );
        c.termination_message_file = Some(c.log_path.clone());
        assert_eq!(
            super::termination_message(&c),
            format!("runtime: {}end\n", "x".repeat(4092))
        );
    }
}
