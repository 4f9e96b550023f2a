//! An event as text, or as JSON with the keys of upstream's components.

use serde_json::{Map, Value};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent};
use tracing_subscriber::registry::LookupSpan;

/// A line of JSON cannot be cut, so each of its values is.
const VALUE_CHARS_MAX: usize = 4096;

static IS_JSON: AtomicBool = AtomicBool::new(false);

/// The form of the log's lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    #[default]
    #[serde(alias = "")]
    Text,
    Json,
}

impl Format {
    /// Writes all further lines in this form.
    pub fn apply(self) {
        IS_JSON.store(self == Format::Json, Ordering::Relaxed);
    }
}

/// Formats in the form that was last applied.
pub struct Formatter;

struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        let key = match field.name() {
            "message" => "msg",
            "error" => "err",
            other => other,
        };
        self.0.insert(key.into(), format!("{value:.VALUE_CHARS_MAX$}").into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().into(), value.into());
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, DefaultFields> for Formatter {
    fn format_event(
        &self,
        context: &FmtContext<'_, S, DefaultFields>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if !IS_JSON.load(Ordering::Relaxed) {
            return tracing_subscriber::fmt::format().format_event(context, out, event);
        }
        let (mut fields, about) = (Fields(Map::new()), event.metadata());
        event.record(&mut fields);
        let mut line = Value::Object(fields.0);
        line["ts"] = (std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as f64 / 1e3).into();
        line["level"] = about.level().as_str().to_lowercase().into();
        line["logger"] = about.target().into();
        match *about.level() {
            Level::ERROR => {}
            Level::WARN | Level::INFO => line["v"] = 0.into(),
            Level::DEBUG => line["v"] = 4.into(),
            Level::TRACE => line["v"] = 6.into(),
        }
        writeln!(out, "{line}")
    }
}
