//! Bounded resources that tenants share. When one is full, the tenant that holds the most loses.

mod pool;
mod queue;

pub use pool::{Permit, Pool};
pub use queue::{Receiver, Sender, queue};

use std::collections::HashMap;
use std::collections::hash_map::{Entry, RandomState};
use std::hash::{BuildHasher, Hash};
use std::sync::LazyLock;

/// A `Tenant` identifies whoever is charged. It is a hash with a secret key, so nobody can choose a name that shares
/// another tenant's account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Tenant(u64);

impl Tenant {
    /// Returns the tenant of a name, such as a namespace, a user or a client's address.
    pub fn named(name: impl Hash) -> Tenant {
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        Tenant(KEY.hash_one(name))
    }
}

/// `Accounts` records how much of a resource each tenant holds. A tenant that holds nothing has no entry.
struct Accounts {
    held: HashMap<Tenant, usize>,
    free: usize,
}

impl Accounts {
    fn new(capacity: usize) -> Accounts {
        Accounts {
            held: HashMap::new(),
            free: capacity,
        }
    }

    fn held_by(&self, tenant: Tenant) -> usize {
        self.held.get(&tenant).copied().unwrap_or(0)
    }

    /// The caller has checked that `amount` is free.
    fn charge(&mut self, tenant: Tenant, amount: usize) {
        self.free -= amount;
        *self.held.entry(tenant).or_default() += amount;
    }

    fn release(&mut self, tenant: Tenant, amount: usize) {
        self.free += amount;
        if let Entry::Occupied(mut held) = self.held.entry(tenant) {
            *held.get_mut() -= amount;
            if *held.get() == 0 {
                held.remove();
            }
        }
    }
}
