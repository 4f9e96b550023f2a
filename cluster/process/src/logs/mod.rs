//! Logging: to a file that is rotated by size, and to standard error. A log that cannot be written stops nothing.

mod format;

pub use format::Format;

use keelson_log_throttle::RaftWarningThrottle;
use keelson_stdx::{LogFile, Rotation, log_level};
use parking_lot::Mutex;
use std::io::Write;
use std::path::Path;
use tracing::Subscriber;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Size at which the log file is set aside, bytes; one older file is kept.
pub const LOG_BYTES_MAX: u64 = 10 << 20;

/// The length at which a line is cut, bytes. One user's text must not rotate everything else away.
const LINE_BYTES_MAX: usize = 16 << 10;

static SINK: Mutex<Sink> = Mutex::new(Sink {
    file: None,
    is_detached: false,
});

/// Where the cluster's process logs.
struct Sink {
    file: Option<LogFile>,
    /// Nobody reads standard error, so the file becomes that: panics and aborts give their reason only there.
    is_detached: bool,
}

/// What a line on standard error begins with, so that the journal knows its level (sd-daemon(3)).
pub fn journal_priority(level: &str) -> &'static str {
    let stderr = rustix::fs::fstat(rustix::stdio::stderr()).map(|stat| format!("{}:{}", stat.st_dev, stat.st_ino));
    let is_journal = std::env::var("JOURNAL_STREAM").is_ok_and(|stream| Ok(stream) == stderr);
    match level {
        "ERROR" if is_journal => "<3>",
        "WARN" if is_journal => "<4>",
        _ => "",
    }
}

/// Takes whole lines.
struct ToSink;

impl Write for ToSink {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        let Sink { file, is_detached } = &mut *SINK.lock();
        if let Some(Ok((mut file, is_new))) = file.as_mut().map(|log| log.file_for(line.len())) {
            if is_new && *is_detached {
                let _ = rustix::stdio::dup2_stderr(file);
            }
            let _ = file.write_all(line);
        }
        if !*is_detached {
            let text = String::from_utf8_lossy(line);
            let in_json = text
                .split_once(r#""level":""#)
                .and_then(|(_, rest)| rest.split('"').next());
            let level = if text.starts_with('{') {
                in_json
            } else {
                text.split_whitespace().nth(1)
            };
            let priority = journal_priority(&level.unwrap_or_default().to_uppercase());
            let _ = std::io::stderr().write_all(format!("{priority}{text}").as_bytes());
        }
        Ok(line.len())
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
        let (mut line, is_json) = (String::new(), text.starts_with('{'));
        for c in text.chars() {
            if line.len() >= LINE_BYTES_MAX && !is_json {
                line.push_str("...");
                break;
            } else if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
                match is_json {
                    true => line += &format!("\\u{:04x}", u32::from(c)),
                    false => line.extend(c.escape_default()),
                }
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
    let builder = builder
        .event_format(format::Formatter)
        .with_writer(move || OneLine(writer()))
        .with_filter_reloading();
    let handle = builder.reload_handle();
    log_level::install(Box::new(move |level| {
        handle.reload(parse_level(level)?).map_err(|error| error.to_string())?;
        tracing::warn!(filter = level, "the level of the log has changed");
        Ok(())
    }));
    builder.finish().with(RaftWarningThrottle::default())
}

/// Libraries stay quiet unless `level` names them.
fn parse_level(level: &str) -> Result<EnvFilter, String> {
    // A bare word would be taken for a module, and silence all others.
    let is_valid = |part: &str| {
        matches!(
            part.rsplit('=').next(),
            Some("error" | "warn" | "info" | "debug" | "trace")
        )
    };
    let filter = EnvFilter::try_new(format!(
        "info,openraft=warn,openraft::core::heartbeat=error,hyper=warn,h2=warn,{level}"
    ));
    let valid = filter.ok().filter(|_| level.split(',').all(is_valid));
    valid.ok_or_else(|| format!("{level:?} is no level: use error, warn, info, debug or trace, or MODULE=LEVEL"))
}

fn filter(level: &str) -> EnvFilter {
    EnvFilter::try_from_env("KEELSON_LOG").unwrap_or_else(|_| parse_level(level).unwrap_or_default())
}

/// To standard error, as much as klog's `-v` asks for where `KEELSON_LOG` says nothing.
pub fn init_verbose(verbosity: u8, format: Format) {
    format.apply();
    subscriber(filter(log_level::for_verbosity(verbosity)), std::io::stderr).init();
}

/// For the cluster's process. The level comes from `KEELSON_LOG` (default `info`).
pub fn init(is_detached: bool) {
    SINK.lock().is_detached = is_detached;
    subscriber(filter("info"), || ToSink).init();
}

/// Stops writing to the file of [`use_file`], which the next line would otherwise create again with its directory.
pub fn close_file() {
    SINK.lock().file = None;
}

/// From now on the log goes to this file too.
pub fn use_file(path: &Path) {
    SINK.lock().file = Some(LogFile::new(path.to_owned(), LOG_BYTES_MAX, Rotation::KeepOne));
}

#[cfg(test)]
mod tests {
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
        let file = std::sync::Arc::new(LogFile::append_to(&path).unwrap());
        tracing::subscriber::with_default(subscriber(EnvFilter::new("info"), move || file.clone()), || {
            for (format, text) in [Format::Text, Format::Json]
                .into_iter()
                .flat_map(|format| texts.map(|text| (format, text)))
            {
                format.apply();
                tracing::info!("{text}");
                tracing::info!(error = %text);
                tracing::info_span!("span", name = %text).in_scope(|| tracing::info!("inside"));
            }
        });
        let log = std::fs::read_to_string(path).unwrap();
        assert_eq!(log.split_terminator('\n').count(), 6 * texts.len());
        for (line, text) in log.lines().skip(3 * texts.len()).step_by(3).zip(texts) {
            assert_eq!(
                line.parse::<serde_json::Value>().unwrap()["msg"],
                format!("{text:.4096}")
            );
        }
        for line in log.split_terminator('\n') {
            assert!(line.len() < 2 * LINE_BYTES_MAX && !line.contains(|c: char| c.is_control() || c == '\u{2028}'));
        }
        assert!(log.contains(r"error=a\nINFO forged"));
    }
}
