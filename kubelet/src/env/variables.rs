//! The variables of a container. None gets in without being taken from a budget.
use crate::limits::{self, Budget};
use crate::pod::expand::expand;
use std::collections::BTreeMap;

/// How much of a name an error quotes, in bytes.
const NAME_SHOWN_BYTES_MAX: usize = 253;

/// Values by name, all of which the kernel can take.
#[derive(Default)]
pub struct Variables(BTreeMap<String, String>);

impl Variables {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// In the order of their names.
    pub fn into_pairs(self) -> impl Iterator<Item = (String, String)> {
        self.0.into_iter()
    }

    /// Sets or replaces a variable. A replaced one stays spent, because the budget also bounds the work.
    pub fn set(&mut self, name: String, value: &str, budget: &mut Budget) -> Result<(), String> {
        budget
            .spend_word(name.len() + 1 + value.len())
            .map_err(|why| about(&name, why))?;
        self.insert(name, value.to_owned())
    }

    /// Sets a variable to the expansion of `text`, which may refer to these variables and to `others`.
    pub fn set_expanded(
        &mut self,
        name: &str,
        text: &str,
        others: &Variables,
        budget: &mut Budget,
    ) -> Result<(), String> {
        let expanded = expand(text, |name| self.get(name).or_else(|| others.get(name)), budget).and_then(|value| {
            limits::check_word(name.len() + 1 + value.len())?;
            budget.spend(name.len() + 1).map(|()| value)
        });
        self.insert(name.to_owned(), expanded.map_err(|why| about(name, why))?)
    }

    /// Adds those of `others` whose names are free.
    pub fn add_missing(&mut self, others: Variables) {
        for (name, value) in others.0 {
            self.0.entry(name).or_insert(value);
        }
    }

    fn insert(&mut self, name: String, value: String) -> Result<(), String> {
        // The runtime would refuse it too, but with the value in its message, which becomes an Event.
        if value.contains('\0') {
            return Err(about(&name, "the value contains a NUL byte; mount it as a file"));
        }
        self.0.insert(name, value);
        Ok(())
    }
}

fn about(name: &str, why: impl std::fmt::Display) -> String {
    format!(
        "variable {:?}: {why}",
        &name[..name.floor_char_boundary(NAME_SHOWN_BYTES_MAX)]
    )
}
