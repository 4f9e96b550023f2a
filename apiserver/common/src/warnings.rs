//! The warnings of one request.

use crate::limits::WARNINGS_MAX;
use parking_lot::Mutex;
use std::sync::Arc;

/// Warnings for a client, from wherever something notices them; each text once, and at most [`WARNINGS_MAX`].
#[derive(Clone, Debug, Default)]
pub struct Warnings(Arc<Mutex<Vec<String>>>);

impl Warnings {
    pub fn add(&self, texts: impl IntoIterator<Item = String>) {
        let mut all = self.0.lock();
        for text in texts {
            if all.len() >= WARNINGS_MAX {
                break;
            }
            if !text.is_empty() && !all.contains(&text) {
                all.push(text);
            }
        }
    }
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }
}
