//! A selector that is matched against many objects.
use super::{Operator, Selector};
use crate::work;

/// Matches like its [`Selector`], but does not walk the values of a requirement.
#[derive(Clone, Debug)]
pub struct Matcher(Selector);

impl From<Selector> for Matcher {
    fn from(mut selector: Selector) -> Matcher {
        selector.requirements.iter_mut().for_each(|r| r.values.sort_unstable());
        Matcher(selector)
    }
}

impl Matcher {
    /// `get` looks a label up.
    pub fn matches<'a>(&self, get: impl Fn(&str) -> Option<&'a str>) -> bool {
        work::step(self.0.requirements.len());
        self.0.requirements.iter().all(|r| {
            let value = get(&r.key);
            let is_listed = || value.is_some_and(|v| r.values.binary_search_by(|own| own.as_str().cmp(v)).is_ok());
            match r.operator {
                Operator::In => is_listed(),
                Operator::NotIn => !is_listed(),
                _ => r.matches(value),
            }
        })
    }
}
