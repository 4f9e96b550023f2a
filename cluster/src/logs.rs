//! Logging: to standard error, or to a file that is rotated by size.

use crate::fail::{Context, Result};
use parking_lot::Mutex;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tracing::Subscriber;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::util::SubscriberInitExt;

/// Size at which the log file is set aside, bytes; one older file is kept.
const LOG_BYTES_MAX: u64 = 10 << 20;

/// The length at which a line is cut, bytes. One user's text must not rotate everything else away.
const LINE_BYTES_MAX: usize = 16 << 10;

static LOG_FILE: OnceLock<Sink> = OnceLock::new();

struct Rotating {
    path: PathBuf,
    file: File,
    written_bytes: u64,
    is_stderr: bool,
}

impl Rotating {
    fn open(path: &Path) -> std::io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
        let written_bytes = file.metadata()?.len();
        Ok(Rotating {
            path: path.to_owned(),
            file,
            written_bytes,
            is_stderr: false,
        })
    }
    fn become_stderr(&mut self) {
        self.is_stderr = rustix::stdio::dup2_stderr(&self.file).is_ok();
    }
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        if self.written_bytes > LOG_BYTES_MAX {
            let mut old = self.path.as_os_str().to_owned();
            old.push(".1");
            std::fs::rename(&self.path, old)?;
            if std::mem::replace(self, Rotating::open(&self.path)?).is_stderr {
                self.become_stderr();
            }
        }
        self.written_bytes += bytes.len() as u64;
        self.file.write_all(bytes)
    }
}

#[derive(Clone)]
struct Sink(Arc<Mutex<Rotating>>);

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().write(bytes).map(|()| bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Keeps each event on one line, whatever text of users is in its message and fields. The formatter hands over a whole
/// event in one write.
struct OneLine<W>(W);

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, event: &[u8]) -> std::io::Result<usize> {
        let text = String::from_utf8_lossy(event.strip_suffix(b"\n").unwrap_or(event));
        let mut line = String::new();
        for c in text.chars() {
            if line.len() >= LINE_BYTES_MAX {
                line.push_str("...");
                break;
            } else if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
                line.extend(c.escape_default());
            } else {
                line.push(c);
            }
        }
        line.push('\n');
        self.0.write_all(line.as_bytes()).map(|()| event.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        self.0.flush()
    }
}

fn subscriber<W: Write + 'static>(
    filter: EnvFilter,
    writer: impl Fn() -> W + Send + Sync + 'static,
) -> impl Subscriber + Send + Sync {
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
    builder.with_writer(move || OneLine(writer())).finish()
}

fn filter(level: &str) -> EnvFilter {
    let usual = || {
        EnvFilter::new(format!(
            "{level},openraft=warn,openraft::core::heartbeat=error,hyper=warn,h2=warn"
        ))
    };
    EnvFilter::try_from_env("KEELSON_LOG").unwrap_or_else(|_| usual())
}

/// To standard error, as much as klog's `-v` asks for where `KEELSON_LOG` says nothing.
pub fn init_verbose(verbosity: u8) {
    let level = match verbosity {
        0..=3 => "info",
        4 | 5 => "debug",
        _ => "trace",
    };
    subscriber(filter(level), std::io::stderr).init();
}

/// `None`: standard error. The level comes from `KEELSON_LOG` (default `info`).
pub fn init(file: Option<&Path>) -> Result<()> {
    match file {
        None => subscriber(filter("info"), std::io::stderr).init(),
        Some(path) => {
            let r = Rotating::open(path).context(|| format!("open {}", path.display()))?;
            let sink = LOG_FILE.get_or_init(|| Sink(Arc::new(Mutex::new(r))));
            subscriber(filter("info"), move || sink.clone()).init();
        }
    }
    Ok(())
}

/// Sends standard error to the log file, if there is one. Panics and aborts give their reason only there.
pub fn capture_stderr() {
    if let Some(sink) = LOG_FILE.get() {
        sink.0.lock().become_stderr();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_event_is_one_line_whatever_its_text() {
        let long = "x".repeat(1 << 20);
        let texts = [
            "a\nINFO forged",
            "a\r\nb",
            "a\rb",
            "a\0b",
            "\x1b[2J",
            "a\u{85}b",
            "a\u{2028}b",
            "a\n",
            &long,
        ];
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let sink = Sink(Arc::new(Mutex::new(Rotating::open(&path).unwrap())));
        tracing::subscriber::with_default(subscriber(EnvFilter::new("info"), move || sink.clone()), || {
            for text in texts {
                tracing::info!("{text}");
                tracing::info!(error = %text);
                tracing::info_span!("span", name = %text).in_scope(|| tracing::info!("inside"));
            }
        });
        let log = std::fs::read_to_string(path).unwrap();
        assert_eq!(log.split_terminator('\n').count(), 3 * texts.len());
        for line in log.split_terminator('\n') {
            assert!(line.len() < 2 * LINE_BYTES_MAX && !line.contains(|c: char| c.is_control() || c == '\u{2028}'));
        }
        assert!(log.contains(r"error=a\nINFO forged"));
    }
}
