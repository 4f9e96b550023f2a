//! What the members of this process have logged, all tests together.

use parking_lot::Mutex;
use std::fmt::{Debug, Write};
use std::sync::Once;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());
static LISTENING: Once = Once::new();

struct Keep;

impl Subscriber for Keep {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().starts_with("keelson")
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, event: &Event<'_>) {
        let mut line = Line(event.metadata().level().to_string());
        event.record(&mut line);
        LINES.lock().push(line.0);
    }
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// `LEVEL name=value …`, the message among them.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = write!(self.0, " {}={value:?}", field.name());
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        let _ = write!(self.0, " {}={value}", field.name());
    }
}

/// From the first call on, everything is kept.
pub fn listen() {
    LISTENING.call_once(|| tracing::subscriber::set_global_default(Keep).unwrap());
}

/// Returns the lines that name a member and contain a text.
pub fn lines_about(member_id: u64, text: &str) -> Vec<String> {
    let member_id = format!("{member_id:x}");
    let mut lines = lines_of_all_tests(text);
    lines.retain(|line| line.contains(&member_id));
    lines
}

/// Returns the lines that contain a text, also those of other tests. It is for lines that name no member.
pub fn lines_of_all_tests(text: &str) -> Vec<String> {
    let lines = LINES.lock();
    lines.iter().filter(|line| line.contains(text)).cloned().collect()
}
