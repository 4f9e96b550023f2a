//! Collects what is wrong with the keys and values of a selector.

use crate::names::{label_value, qualified_name};
use crate::status::aggregate;

/// Field errors of a requirement, put together as upstream's aggregate: one alone, several in brackets.
#[derive(Default)]
pub(super) struct Errors(Vec<String>);

impl Errors {
    pub fn add(&mut self, path: &str, value: &str, why: &str) {
        let e = format!("{path}: Invalid value: {value}: {why}");
        if self.0.len() < crate::strict::STRICT_ERRORS_MAX && !self.0.contains(&e) {
            self.0.push(e);
        }
    }
    pub fn add_key(&mut self, path: &str, key: &str) {
        let errors = qualified_name(key);
        if !errors.is_empty() {
            self.add(path, &format!("{key:?}"), &errors.join("; "));
        }
    }
    pub fn add_value(&mut self, path: &str, value: &str) {
        let errors = label_value(value);
        if !errors.is_empty() {
            self.add(path, &format!("{value:?}"), &errors.join("; "));
        }
    }
    pub fn into_result(self) -> Result<(), String> {
        aggregate(&self.0).map_or(Ok(()), Err)
    }
}
