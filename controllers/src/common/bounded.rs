//! Many requests of one reconcile, a few at a time.
use futures::{StreamExt, stream};

/// An API server refuses every client's writes beyond 200 at once. Five workers stay below that together.
const REQUESTS_AT_ONCE: usize = 32;

/// Runs all `requests`, at most [`REQUESTS_AT_ONCE`] at a time, and returns their results in order.
pub fn join_bounded<I>(requests: I) -> stream::Collect<Running<I::Item>, Vec<<I::Item as Future>::Output>>
where
    I: IntoIterator<Item: Future>,
{
    // Collected first: a future that holds the caller's closure cannot be proven `Send`.
    stream::iter(Vec::from_iter(requests))
        .buffered(REQUESTS_AT_ONCE)
        .collect()
}

type Running<F> = stream::Buffered<stream::Iter<std::vec::IntoIter<F>>>;

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn requests_overlap_up_to_the_bound() {
        let (running, peak) = (&Cell::new(0), &Cell::new(0));
        let request = |n| async move {
            running.set(running.get() + 1);
            peak.set(peak.get().max(running.get()));
            tokio::task::yield_now().await;
            running.set(running.get() - 1);
            n
        };
        assert_eq!(join_bounded((0..500).map(request)).await, Vec::from_iter(0..500));
        assert_eq!(peak.get(), REQUESTS_AT_ONCE);
    }
}
