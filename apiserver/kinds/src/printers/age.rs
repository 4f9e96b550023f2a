//! Ages as `kubectl` prints them.
pub use crate::age::human;
use jiff::Timestamp;
use serde_json::Value;

pub fn parse(v: &Value) -> Option<Timestamp> {
    v.as_str()?.parse().ok()
}

/// Time since `v`, or `<unknown>`.
pub fn since(v: &Value, now: Timestamp) -> String {
    match parse(v) {
        Some(t) => human(now.as_second() - t.as_second()),
        None => "<unknown>".into(),
    }
}
