//! A pool of something that cannot be taken back, such as requests in flight.

use super::{Accounts, Tenant};
use parking_lot::Mutex;
use std::sync::Arc;

/// A tenant gets no more once it holds this many times what is still free. One tenant alone gets seven eighths.
const HELD_PER_FREE_MAX: usize = 7;

/// A `Pool` is a semaphore that refuses the tenants that hold the most before it is empty.
#[derive(Clone)]
pub struct Pool(Arc<Mutex<Accounts>>);

/// A `Permit` is a part of a [`Pool`], which returns when the permit is dropped.
pub struct Permit {
    pool: Pool,
    tenant: Tenant,
    amount: usize,
}

impl Pool {
    /// Returns a pool of which everything is free.
    pub fn new(capacity: usize) -> Pool {
        Pool(Arc::new(Mutex::new(Accounts::new(capacity))))
    }

    /// Returns the amount that no tenant holds.
    pub fn free(&self) -> usize {
        self.0.lock().free
    }

    /// Takes `amount` for a tenant. Returns `None` if that is not free, or if the tenant has had its share.
    pub fn try_take(&self, tenant: Tenant, amount: usize) -> Option<Permit> {
        let mut accounts = self.0.lock();
        if amount > accounts.free || accounts.held_by(tenant) / HELD_PER_FREE_MAX >= accounts.free {
            return None;
        }
        accounts.charge(tenant, amount);
        Some(Permit {
            pool: self.clone(),
            tenant,
            amount,
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.pool.0.lock().release(self.tenant, self.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_tenants_leave_room_for_another_and_permits_return() {
        let pool = Pool::new(8000);
        let take_all = |name| Vec::from_iter(std::iter::from_fn(|| pool.try_take(Tenant::named(name), 1)));
        let greedy = ["first", "second", "third"].map(take_all);
        assert_eq!(greedy.each_ref().map(Vec::len), [7000, 875, 110]);
        assert!(pool.try_take(Tenant::named("modest"), 16).is_none());
        assert!(pool.try_take(Tenant::named("modest"), 15).is_some());
        drop(greedy);
        assert!(pool.0.lock().held.is_empty());
        assert_eq!(take_all("second").len(), 7000);
    }
}
