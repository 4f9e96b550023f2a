//! Two indexes that spare a scan of a namespace: objects by each of their labels, and selectors by one of theirs.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::informer::HasMeta;
use keelson_client::{ObjectExt, Store};
use keelson_machinery::labels::{Operator, Selector};
use std::collections::BTreeMap;
use std::sync::Arc;

const LABEL_INDEX: &str = "label";
const SELECTOR_INDEX: &str = "selector";
/// An object with more labels is a candidate for every selector. Each label in the index costs 100 bytes.
const INDEXED_LABELS_MAX: usize = 64;

type Labels = BTreeMap<String, String>;

/// The namespace alone stands for any label.
fn term(namespace: &str, (key, value): (&String, &String)) -> String {
    [namespace, " ", key, "=", value].concat()
}

/// Adds the index that [`selected`] and [`with_labels`] need.
pub fn index_labels<K: HasMeta>(store: &Store<K>) {
    store.add_index(LABEL_INDEX, |object| match &object.meta().labels {
        Some(labels) if labels.len() > INDEXED_LABELS_MAX => vec![object.namespace().to_owned()],
        labels => labels
            .iter()
            .flatten()
            .map(|label| term(object.namespace(), label))
            .collect(),
    });
}

/// At least the objects of a namespace that have all the `required` labels, ordered by name.
pub fn with_labels<'a, K: HasMeta>(
    store: &Store<K>,
    namespace: &str,
    required: impl Iterator<Item = (&'a String, &'a String)>,
) -> Vec<Arc<K>> {
    let terms = required.map(|label| term(namespace, label));
    let Some(rarest) = terms.min_by_key(|term| store.count_by_index(LABEL_INDEX, term)) else {
        return store.list_namespace(namespace);
    };
    let mut found = store.by_index(LABEL_INDEX, &rarest);
    found.extend(store.by_index(LABEL_INDEX, namespace));
    found.sort_by(|a, b| a.name().cmp(b.name()));
    // An object may have moved between the two reads.
    found.dedup_by(|a, b| a.name() == b.name());
    found
}

/// The objects of a namespace that `selector` matches, ordered by name.
pub fn selected<K: HasMeta>(store: &Store<K>, namespace: &str, selector: &Selector) -> Vec<Arc<K>> {
    let required = selector
        .requirements
        .iter()
        .filter_map(|r| match (&r.operator, &r.values[..]) {
            (Operator::In, [value]) => Some((&r.key, value)),
            _ => None,
        });
    let mut found = with_labels(store, namespace, required);
    found.retain(|object| selector.matches_map(object.meta().labels.as_ref()));
    found
}

/// Adds the index that [`selecting`] needs. `required` gives the labels without which an object selects nothing.
pub fn index_selectors<K: HasMeta>(store: &Store<K>, required: fn(&K) -> Option<&Labels>) {
    store.add_index(SELECTOR_INDEX, move |object| {
        // Any label is correct. A long value is more likely the name of one application.
        let label = required(object)
            .into_iter()
            .flatten()
            .max_by_key(|(_, value)| value.len());
        vec![label.map_or_else(
            || object.namespace().to_owned(),
            |label| term(object.namespace(), label),
        )]
    });
}

/// At least the objects whose selectors match `object`.
pub fn selecting<K: HasMeta>(store: &Store<K>, object: &ObjectMeta) -> Vec<Arc<K>> {
    let namespace = object.namespace.as_deref().unwrap_or_default();
    let terms = object.labels.iter().flatten().map(|label| term(namespace, label));
    terms
        .chain([namespace.to_owned()])
        .flat_map(|term| store.by_index(SELECTOR_INDEX, &term))
        .collect()
}
