//! Compiles users' regular expressions, each against the budget of its object.
//!
//! They match bytes, and their classes are ASCII, as those of nginx and Envoy are. Unicode classes would let a short
//! pattern take seconds and megabytes before any limit on its program applies.
use super::cache::Step;
use super::{Object, Translator};
use crate::limits::{PATTERN_BYTES_MAX, REGEX_SIZES_BYTES};
use crate::routing::pattern::Pattern;
use std::collections::HashMap;
use std::sync::Arc;

/// Compiled expressions, which one translation hands to the next, each with the index of the size that it took.
pub type Regexes = HashMap<String, (usize, Compiled)>;

type Compiled = Result<Arc<Pattern>, String>;

impl Translator<'_> {
    /// The expression `pattern` of `object`. One that this translation has compiled already costs nothing more.
    pub(super) fn regex(&mut self, object: &Object, pattern: String) -> Compiled {
        let compiled = self.compiled(object, &pattern);
        self.note(object, Step::Regex(pattern, compiled.is_ok()));
        compiled
    }

    /// The same, without a step in the journal.
    pub(super) fn compiled(&mut self, object: &Object, pattern: &str) -> Compiled {
        if let Some((_, compiled)) = self.plan.cache.regexes.get(pattern) {
            return compiled.clone();
        }
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!(
                "the regular expression exceeds the limit of {PATTERN_BYTES_MAX} bytes; shorten it"
            ));
        }
        if sets_unicode(pattern) {
            return Err("invalid regular expression (the flag u is not supported)".into());
        }
        let (known, mut paid) = (self.input.cache.regexes.get(pattern), 0);
        let mut outcome = None;
        for (index, size) in REGEX_SIZES_BYTES.into_iter().enumerate() {
            // The program is there forwards and backwards.
            self.budget.spend(object, 2 * size - paid)?;
            paid = 2 * size;
            let compiled = match known {
                Some((needed, compiled)) => (*needed == index).then(|| compiled.clone()),
                None => Pattern::compile(pattern, size).map(|compiled| compiled.map(Arc::new)),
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
        self.plan.cache.regexes.insert(pattern.into(), outcome.clone());
        outcome.1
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
