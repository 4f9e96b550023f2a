//! A queue whose senders never wait.

use super::{Accounts, Tenant};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, Waker};

struct Queued<T> {
    tenant: Tenant,
    size: usize,
    item: T,
}

struct State<T> {
    items: VecDeque<Queued<T>>,
    accounts: Accounts,
    waiting_receiver: Option<Waker>,
    /// Whether the receiver or the sender has been dropped.
    is_closed: bool,
}

impl<T> State<T> {
    /// Removes the newest item of the tenant that holds the most, if that tenant holds more than `limit`.
    fn remove_from_largest(&mut self, limit: usize) -> Option<()> {
        let (largest, _) = self
            .accounts
            .held
            .iter()
            .filter(|(_, held)| **held > limit)
            .max_by_key(|(_, held)| **held)?;
        let position = self.items.iter().rposition(|queued| queued.tenant == *largest)?;
        let removed = self.items.remove(position)?;
        self.accounts.release(removed.tenant, removed.size);
        Some(())
    }

    fn pop(&mut self) -> Option<T> {
        let queued = self.items.pop_front()?;
        self.accounts.release(queued.tenant, queued.size);
        Some(queued.item)
    }
}

/// The `Sender` adds to a [`queue`]. To share it, put it into an `Arc`.
pub struct Sender<T>(Arc<Mutex<State<T>>>);

/// The `Receiver` takes from a [`queue`], in the order in which the items were sent.
pub struct Receiver<T>(Arc<Mutex<State<T>>>);

/// Returns the two ends of a queue whose items have sizes that add up to at most `capacity`.
pub fn queue<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    let state = Arc::new(Mutex::new(State {
        items: VecDeque::new(),
        accounts: Accounts::new(capacity),
        waiting_receiver: None,
        is_closed: false,
    }));
    (Sender(state.clone()), Receiver(state))
}

impl<T> Sender<T> {
    /// Adds an item, and returns the number of items that are lost by that.
    ///
    /// A full queue makes room at the cost of the tenants that hold more than this one would. Without such a tenant, or
    /// without a receiver, the new item is lost.
    #[must_use = "count the items that are lost"]
    pub fn send(&self, tenant: Tenant, size: usize, item: T) -> u64 {
        let size = size.max(1);
        let mut state = self.0.lock();
        if state.is_closed {
            return 1;
        }
        let mut lost = 0;
        while state.accounts.free < size {
            lost += 1;
            let would_hold = state.accounts.held_by(tenant).saturating_add(size);
            if state.remove_from_largest(would_hold).is_none() {
                return lost;
            }
        }
        state.accounts.charge(tenant, size);
        state.items.push_back(Queued { tenant, size, item });
        let receiver = state.waiting_receiver.take();
        drop(state);
        if let Some(receiver) = receiver {
            receiver.wake();
        }
        lost
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        let receiver = state.waiting_receiver.take();
        drop(state);
        if let Some(receiver) = receiver {
            receiver.wake();
        }
    }
}

impl<T> Receiver<T> {
    /// Returns the oldest item, if there is one.
    pub fn try_receive(&mut self) -> Option<T> {
        self.0.lock().pop()
    }

    /// Waits for the oldest item. Returns `None` if the queue is empty and has no sender. Cancelling it loses no item.
    pub async fn receive(&mut self) -> Option<T> {
        std::future::poll_fn(|context| {
            let mut state = self.0.lock();
            let item = state.pop();
            if item.is_some() || state.is_closed {
                return Poll::Ready(item);
            }
            state.waiting_receiver = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
        while self.try_receive().is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng};

    #[test]
    fn a_modest_tenant_loses_nothing_and_every_loss_is_counted() {
        const CAPACITY: usize = 10_000;
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        for greedy_tenants in [1, 2, 20] {
            let (sender, mut receiver) = queue(CAPACITY);
            let mut lost = 0;
            for number in 0..5000 {
                let (name, size) = match number % 500 {
                    499 => ("modest".to_owned(), 10),
                    _ => (
                        random.random_range(0..greedy_tenants).to_string(),
                        random.random_range(1..200),
                    ),
                };
                lost += sender.send(Tenant::named(name), size, (number, size));
            }
            let received = Vec::from_iter(std::iter::from_fn(|| receiver.try_receive()));
            assert!(received.is_sorted());
            assert_eq!(received.len() as u64 + lost, 5000);
            assert_eq!(received.iter().filter(|(number, _)| number % 500 == 499).count(), 10);
            let total_size: usize = received.iter().map(|(_, size)| size).sum();
            assert!((CAPACITY - 400..=CAPACITY).contains(&total_size), "{total_size}");
            assert!(receiver.0.lock().accounts.held.is_empty());
        }
    }

    #[test]
    fn an_item_beyond_the_capacity_displaces_nothing() {
        let (sender, mut receiver) = queue(10);
        assert_eq!(sender.send(Tenant::named("a"), 10, "fits"), 0);
        assert_eq!(sender.send(Tenant::named("b"), 11, "too large"), 1);
        assert_eq!(receiver.try_receive(), Some("fits"));
        drop(receiver);
        assert_eq!(sender.send(Tenant::named("a"), 1, "too late"), 1);
    }
}
