//! The keys of a kind in the store.
use crate::Kind;
pub use keelson_api_common::keys::*;

/// `/registry/pods/`: every object of a kind.
pub fn prefix(kind: &Kind) -> String {
    format!("{ROOT}{}/", kind.storage_prefix)
}

/// The prefix of a namespace's objects, or of all when `namespace` is empty or the kind has none.
pub fn list_prefix(kind: &Kind, namespace: &str) -> String {
    if kind.namespaced && !namespace.is_empty() {
        format!("{ROOT}{}/{namespace}/", kind.storage_prefix)
    } else {
        prefix(kind)
    }
}

pub fn object(kind: &Kind, namespace: &str, name: &str) -> String {
    if kind.namespaced {
        format!("{ROOT}{}/{namespace}/{name}", kind.storage_prefix)
    } else {
        format!("{ROOT}{}/{name}", kind.storage_prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_its_successor() {
        assert_eq!(prefix_end(b"/registry/pods/"), b"/registry/pods0");
        assert_eq!(prefix_end(b"a\xff"), b"b");
        assert_eq!(prefix_end(b"\xff"), b"\0");
    }

    #[test]
    fn keys_split_into_namespace_and_name() {
        assert_eq!(
            split(b"/registry/pods/ns/a", "/registry/pods/", true),
            Some(("ns", "a"))
        );
        assert_eq!(
            split(b"/registry/minions/n", "/registry/minions/", false),
            Some(("", "n"))
        );
        assert_eq!(split(b"/registry/pods/a", "/registry/pods/", true), None);
    }
}
