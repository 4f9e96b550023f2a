//! Moves the concurrent writes of one connection to other threads.
//!
//! A request runs on its connection's task until it first waits, which saves a hand-over. A write waits only after its
//! validation, so one client's writes would all do that part on one core.

use http::Method;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

/// The largest number of threads with which no write moves. The rest of each write then keeps the other thread busy.
const UNSPREAD_THREADS_MAX: usize = 2;

/// The writes that one connection has in flight.
pub(crate) struct WritesInFlight {
    count: Arc<AtomicUsize>,
    has_spare_threads: bool,
}

/// One of those writes. It counts until it is dropped, as when its stream is reset.
pub(crate) struct WriteInFlight {
    count: Arc<AtomicUsize>,
    is_first: bool,
}

impl WritesInFlight {
    /// Begins to count for a connection whose runtime has `threads` threads.
    pub(crate) fn new(threads: usize) -> WritesInFlight {
        WritesInFlight {
            count: Arc::default(),
            has_spare_threads: threads > UNSPREAD_THREADS_MAX,
        }
    }

    /// Counts a request if it is a write that might be moved.
    pub(crate) fn begin(&self, method: &Method) -> Option<WriteInFlight> {
        (self.has_spare_threads && !method.is_safe()).then(|| WriteInFlight {
            is_first: self.count.fetch_add(1, Ordering::Relaxed) == 0,
            count: self.count.clone(),
        })
    }
}

impl WriteInFlight {
    /// Waits once if other writes are in flight. The connection gives a request that waits a task of its own.
    pub(crate) async fn leave_busy_connection(&self) {
        let mut may_run = self.is_first;
        std::future::poll_fn(|context| {
            if std::mem::replace(&mut may_run, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }
}

impl Drop for WriteInFlight {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn stays(write: &WriteInFlight) -> bool {
        write.leave_busy_connection().now_or_never().is_some()
    }

    #[tokio::test]
    async fn only_a_write_beside_another_leaves_and_only_with_spare_threads() {
        assert!(WritesInFlight::new(2).begin(&Method::POST).is_none());
        let writes = WritesInFlight::new(3);
        assert!(writes.begin(&Method::GET).is_none());
        let first = writes.begin(&Method::POST).unwrap();
        let second = writes.begin(&Method::PATCH).unwrap();
        assert!(stays(&first) && !stays(&second));
        second.leave_busy_connection().await;
        drop((first, second));
        assert!(stays(&writes.begin(&Method::DELETE).unwrap()));
    }
}
