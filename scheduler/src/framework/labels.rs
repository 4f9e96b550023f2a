//! Labels in a compact form.
use keelson_machinery::labels::Selector;
use std::sync::Arc;

/// The labels of a pod or node. Equal strings are shared between objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Labels(Box<[(Arc<str>, Arc<str>)]>);

impl Labels {
    /// The value of a label.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.shared(key).map(|value| &**value)
    }

    /// A linear search is the fastest here: most keys differ in length, which is known without reading them.
    pub(crate) fn shared(&self, key: &str) -> Option<&Arc<str>> {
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
        Labels(
            pairs
                .into_iter()
                .map(|(key, value)| (key.into(), value.into()))
                .collect(),
        )
    }
}
