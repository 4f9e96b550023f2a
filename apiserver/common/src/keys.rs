//! Keys and values of the store, as upstream lays them out: `/registry/<prefix>/<namespace>/<name>`.

use bytes::Bytes;

pub const ROOT: &str = "/registry/";

/// Upstream: etcd3/compact.go.
pub const COMPACT_REV_KEY: &[u8] = b"compact_rev_key";

/// The first key after every key with `prefix` (etcd's `GetPrefixRangeEnd`); `\0` when there is none.
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end;
        }
    }
    vec![0]
}

/// Namespace and name from a key under `prefix`.
pub fn split<'a>(key: &'a [u8], prefix: &str, namespaced: bool) -> Option<(&'a str, &'a str)> {
    let rest = std::str::from_utf8(key).ok()?.strip_prefix(prefix)?;
    if namespaced {
        rest.split_once('/')
    } else {
        Some(("", rest))
    }
}

/// A state of the store. Each write makes the next one.
pub type Revision = u64;

/// A stored value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Bytes,
    pub mod_revision: Revision,
    /// The revision at which the key was created. It is 0 in a value that was not read from the store.
    pub create_revision: Revision,
    /// Whether a write would now encrypt the value with another key.
    pub is_stale: bool,
}
