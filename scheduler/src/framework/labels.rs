//! Labels in a compact form.
use keelson_machinery::labels::Selector;
use std::sync::Arc;

/// Up to this many labels are searched one by one.
const SCANNED_MAX: usize = 64;

/// The labels of a pod or node, sorted by key. Equal strings are shared between objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Labels(Box<[(Arc<str>, Arc<str>)]>);

impl Labels {
    /// The value of a label.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.shared(key).map(|value| &**value)
    }

    /// A linear search is the fastest for few: most keys differ in length, which is known without reading them.
    pub(crate) fn shared(&self, key: &str) -> Option<&Arc<str>> {
        if self.0.len() > SCANNED_MAX {
            return self
                .0
                .binary_search_by(|(k, _)| (**k).cmp(key))
                .ok()
                .map(|at| &self.0[at].1);
        }
        self.0.iter().find(|(k, _)| **k == *key).map(|(_, value)| value)
    }

    /// All keys with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (&**key, &**value))
    }

    /// Whether the selector matches these labels.
    pub fn satisfy(&self, selector: &Selector) -> bool {
        selector.matches(|key| self.get(key))
    }
}

impl<S: Into<Arc<str>>> FromIterator<(S, S)> for Labels {
    fn from_iter<I: IntoIterator<Item = (S, S)>>(pairs: I) -> Self {
        let mut pairs: Box<[(Arc<str>, Arc<str>)]> = pairs
            .into_iter()
            .map(|(key, value)| (key.into(), value.into()))
            .collect();
        pairs.sort();
        Labels(pairs)
    }
}
