//! What a list or watch asks for: a range of keys, labels and fields.
use bytes::Bytes;
use keelson_kinds::Kind;
use keelson_kinds::stored::keys;
use keelson_kinds::stored::object::{Fields, Object};
use keelson_machinery::labels::{FieldSelector, Matcher, Selector};
use std::sync::Arc;

pub(super) struct Selection {
    kind: Arc<Kind>,
    /// Keys below; the whole key when `exact`.
    pub prefix: Bytes,
    pub exact: bool,
    labels: Matcher,
    /// Terms that the range does not already say.
    fields: FieldSelector,
    /// Whether everything in the namespace is wanted: then counts are known without looking.
    pub everything: bool,
    pub includes_damaged: bool,
}

impl Selection {
    pub fn new(kind: Arc<Kind>, namespace: &str, labels: Selector, fields: FieldSelector) -> Selection {
        let everything = labels.is_empty() && fields.is_empty();
        let mut fields = fields;
        let asked = |path: &str| fields.requires(path).map(str::to_owned);
        let namespace = match asked("metadata.namespace") {
            Some(n) if namespace.is_empty() && kind.namespaced => n,
            _ => namespace.to_owned(),
        };
        let name = asked("metadata.name").filter(|_| !kind.namespaced || !namespace.is_empty());
        let (prefix, exact) = match name {
            Some(name) => {
                fields
                    .terms
                    .retain(|(path, equal, value)| !(path == "metadata.name" && *equal && *value == name));
                (keys::object(&kind, &namespace, &name), true)
            }
            None => (keys::list_prefix(&kind, &namespace), false),
        };
        fields.terms.shrink_to_fit();
        Selection {
            kind,
            prefix: prefix.into_boxed_str().into_boxed_bytes().into(),
            exact,
            labels: labels.into(),
            fields,
            everything,
            includes_damaged: false,
        }
    }

    pub fn including_damaged(mut self, includes_damaged: bool) -> Selection {
        self.includes_damaged = includes_damaged;
        self
    }

    pub fn matches(&self, o: &Object) -> bool {
        (self.includes_damaged || !o.is_damaged) && self.may_match(o)
    }

    /// Of a damaged object only the key is known, so no label or other field rules it out.
    pub fn may_match(&self, o: &Object) -> bool {
        let fields = Fields::new(&self.kind, o);
        let in_range = if self.exact {
            o.key == self.prefix
        } else {
            o.key.starts_with(&self.prefix)
        };
        if o.is_damaged {
            let mut terms = self
                .fields
                .terms
                .iter()
                .filter(|(path, ..)| path.starts_with("metadata."));
            return in_range && terms.all(|(path, equal, value)| (fields.get(path) == **value) == *equal);
        }
        in_range && self.labels.matches(|k| o.label(k)) && self.fields.matches(|path| fields.get(path).into_owned())
    }

    /// The one value of the indexed field that is wanted: watchers are found by it.
    pub fn indexed(&self) -> Option<&str> {
        self.fields.requires(self.kind.strategy().indexed_field()?)
    }

    /// The first key after the range.
    pub fn end(&self) -> Bytes {
        if self.exact {
            let mut end = self.prefix.to_vec();
            end.push(0);
            end.into()
        } else {
            keys::prefix_end(&self.prefix).into()
        }
    }
}
