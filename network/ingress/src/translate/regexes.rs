//! Compiles users' regular expressions, each against the budget of its object.
//!
//! They match bytes, and their classes are ASCII, as those of nginx and Envoy are. Unicode classes would let a short
//! pattern take seconds and megabytes before any limit on its program applies.
use super::{Object, Translator};
use crate::limits::{PATTERN_BYTES_MAX, REGEX_SIZES_BYTES};
use regex::bytes::{Regex, RegexBuilder};
use std::collections::HashMap;
use std::sync::Arc;

/// Compiled expressions, which one translation hands to the next, each with the index of the size that it took.
pub type Regexes = HashMap<String, (usize, Compiled)>;

type Compiled = Result<Arc<Regex>, String>;

impl Translator<'_> {
    /// The expression `pattern` of `object`. One that this translation has compiled already costs nothing more.
    pub(super) fn regex(&mut self, object: &Object, pattern: String) -> Compiled {
        if let Some((_, compiled)) = self.plan.regexes.get(&pattern) {
            return compiled.clone();
        }
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!(
                "the regular expression exceeds the limit of {PATTERN_BYTES_MAX} bytes; shorten it"
            ));
        }
        if sets_unicode(&pattern) {
            return Err("invalid regular expression (the flag u is not supported)".into());
        }
        let (known, mut paid) = (self.input.regexes.get(&pattern), 0);
        let mut outcome = None;
        for (index, size) in REGEX_SIZES_BYTES.into_iter().enumerate() {
            // The program is there forwards and backwards.
            self.budget.spend(object, 2 * size - paid)?;
            paid = 2 * size;
            let compiled = match known {
                Some((needed, compiled)) => (*needed == index).then(|| compiled.clone()),
                None => compile(&pattern, size),
            };
            outcome = compiled.map(|compiled| (index, compiled));
            if outcome.is_some() {
                break;
            }
        }
        let outcome = outcome.unwrap_or_else(|| {
            let last = REGEX_SIZES_BYTES.len() - 1;
            let limit = REGEX_SIZES_BYTES[last];
            (
                last,
                Err(format!(
                    "the regular expression exceeds the limit of {limit} bytes when compiled; repeat less"
                )),
            )
        });
        self.plan.regexes.insert(pattern, outcome.clone());
        outcome.1
    }
}

/// `None` if the program is larger than `size`.
fn compile(pattern: &str, size: usize) -> Option<Compiled> {
    match RegexBuilder::new(pattern)
        .unicode(false)
        .size_limit(size)
        .dfa_size_limit(2 * size)
        .build()
    {
        Ok(regex) => Some(Ok(Arc::new(regex))),
        Err(regex::Error::CompiledTooBig(_)) => None,
        Err(error) => {
            let text = error.to_string();
            Some(Err(format!(
                "invalid regular expression ({})",
                text.lines().last().unwrap_or_default()
            )))
        }
    }
}

/// Whether a group may turn Unicode on again. In verbose mode, space and comments can stand between `(` and `?`.
fn sets_unicode(pattern: &str) -> bool {
    let flags = |group: &str| {
        group
            .chars()
            .take_while(|c| "imsxRUu-".contains(*c))
            .collect::<String>()
    };
    let is_verbose = pattern.split("(?").skip(1).any(|group| flags(group).contains('x'));
    let mut groups = pattern.split(if is_verbose { "?" } else { "(?" }).skip(1);
    groups.any(|group| flags(group).contains('u'))
}
