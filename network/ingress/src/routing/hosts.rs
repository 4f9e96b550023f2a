//! Values by host name, with wildcards.

use std::collections::HashMap;

/// How many labels the star of `*.example.com` stands for.
#[derive(Clone, Copy)]
pub enum Wildcard {
    /// As in Ingress.
    OneLabel,
    /// As in Gateway API.
    ManyLabels,
}

/// A map whose keys are names, wildcards, or the empty pattern that matches every name.
#[derive(Default)]
pub struct Hosts<T> {
    exact: HashMap<String, T>,
    one_label: HashMap<String, T>,
    many_labels: HashMap<String, T>,
    any: Option<T>,
}

impl<T: Default> Hosts<T> {
    /// The value of a pattern, created if it is missing.
    pub fn entry(&mut self, pattern: &str, wildcard: Wildcard) -> &mut T {
        let (map, key) = match (pattern.strip_prefix('*'), wildcard) {
            _ if pattern.is_empty() => return self.any.get_or_insert_default(),
            (None, _) => (&mut self.exact, pattern),
            (Some(suffix), Wildcard::OneLabel) => (&mut self.one_label, suffix),
            (Some(suffix), Wildcard::ManyLabels) => (&mut self.many_labels, suffix),
        };
        map.entry(key.to_owned()).or_default()
    }

    /// Whether there is no value.
    pub fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.one_label.is_empty() && self.many_labels.is_empty() && self.any.is_none()
    }

    /// All values, in no order.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        let maps = [&mut self.exact, &mut self.one_label, &mut self.many_labels];
        maps.into_iter().flat_map(HashMap::values_mut).chain(&mut self.any)
    }

    /// Returns every value.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        [&self.exact, &self.one_label, &self.many_labels]
            .into_iter()
            .flat_map(HashMap::values)
            .chain(&self.any)
    }

    /// The values that match a lower-case name, most specific first, each with the number of literal characters.
    pub fn matching<'a>(&'a self, host: &str) -> impl Iterator<Item = (usize, &'a T)> {
        let suffixes = host
            .match_indices('.')
            .filter(|(at, _)| *at > 0)
            .map(|(at, _)| &host[at..]);
        std::iter::once((&self.exact, host))
            .chain(suffixes.clone().take(1).map(|suffix| (&self.one_label, suffix)))
            .chain(suffixes.map(|suffix| (&self.many_labels, suffix)))
            .filter_map(|(map, key)| Some((key.len(), map.get(key)?)))
            .chain(self.any.iter().map(|value| (0, value)))
    }
}

/// The narrower of two Gateway API patterns, if one contains the other.
pub fn intersect<'a>(a: &'a str, b: &'a str) -> Option<&'a str> {
    let contains = |wide: &str, narrow: &str| {
        wide.is_empty() || wide == narrow || wide.strip_prefix('*').is_some_and(|suffix| narrow.ends_with(suffix))
    };
    contains(a, b).then_some(b).or(contains(b, a).then_some(a))
}
