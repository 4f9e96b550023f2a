//! Batches of the items that a stream has ready.

use futures::{Stream, StreamExt};
use std::task::Poll;

/// Returns a stream of batches. Each has the items that are ready at once: at least one, and at most `items_max`.
///
/// `StreamExt::ready_chunks` does the same, but allocates room for `items_max` each time. For a lone write that was a
/// block of 40 KB, which costs more than the item.
pub fn ready_batches<S: Stream + Unpin>(stream: S, items_max: usize) -> impl Stream<Item = Vec<S::Item>> + Unpin {
    let mut stream = stream.fuse();
    futures::stream::poll_fn(move |context| {
        let mut batch = Vec::new();
        while batch.len() < items_max {
            match stream.poll_next_unpin(context) {
                Poll::Ready(Some(item)) => batch.push(item),
                Poll::Ready(None) if batch.is_empty() => return Poll::Ready(None),
                Poll::Pending if batch.is_empty() => return Poll::Pending,
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Poll::Ready(Some(batch))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_batch_has_what_is_ready_and_little_spare_room() {
        let (sender, receiver) = futures::channel::mpsc::unbounded();
        let mut batches = ready_batches(receiver, 100);
        let mut next_batch = || batches.next().now_or_never();
        assert_eq!(next_batch(), None);

        sender.unbounded_send(0_u64).unwrap();
        let lone_batch = next_batch().flatten().unwrap();
        assert_eq!(lone_batch, [0]);
        assert!(lone_batch.capacity() < 10);

        (0..101).for_each(|item| sender.unbounded_send(item).unwrap());
        drop(sender);
        assert_eq!(next_batch().flatten(), Some((0..100).collect()));
        assert_eq!(next_batch().flatten(), Some(vec![100]));
        assert_eq!(next_batch(), Some(None));
    }
}
