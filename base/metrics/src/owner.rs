//! The owners of series. When a family is full, they decide which series is dropped.

use std::hash::{DefaultHasher, Hash, Hasher};

/// Labels whose value is a status code of HTTP.
const STATUS_LABELS: [&str; 3] = ["code", "rejection_code", "status"];

/// The party that has chosen the label values of a series, and is charged for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Owner(Option<u64>);

impl Owner {
    /// The owner of values that only the code, a setting or an administrator's object can choose. No tenant displaces
    /// its series.
    pub const CLUSTER: Owner = Owner(None);

    /// Returns the owner for a namespace, a user, a client's address or whatever else tells tenants apart.
    pub fn tenant(identity: impl Hash) -> Owner {
        let mut hasher = DefaultHasher::new();
        identity.hash(&mut hasher);
        Owner(Some(hasher.finish()))
    }
}

/// What a series counts against. An owner's errors have an account of their own, so that its other series cannot hide
/// them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Account {
    pub owner: Owner,
    is_for_errors: bool,
}

impl Account {
    /// Returns the account of a series. An error is a status of 429, or from 500 on.
    pub fn new(owner: Owner, labels: &[&str], values: &[&str]) -> Account {
        let is_error = |(label, value): (&&str, &&str)| {
            STATUS_LABELS.contains(label) && matches!(value.parse::<u16>(), Ok(429 | 500..))
        };
        Account {
            owner,
            is_for_errors: labels.iter().zip(values).any(is_error),
        }
    }
}
