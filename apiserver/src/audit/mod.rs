//! The audit log: who asked for what, and with which result.

mod annotations;

pub use annotations::{annotate, annotate_with_body, is_enabled};
