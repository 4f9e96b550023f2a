//! Encodes the first list of a watch on a task of its own, for a client in this process.
//!
//! Such a client polls the response's body itself. It would encode and decode each object in turn, and so use one core
//! for the seconds that the pods of a large cluster take.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use keelson_client::Body;
use keelson_client::transport::BoxError;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

const FRAMES_PER_CHUNK: usize = 32;
/// On a busy runtime the reader runs rarely, and gets no more than this each time.
const CHUNKS_AHEAD: usize = 32;

/// Returns a body with the same bytes. Another task produces its first `frame_count` frames, a little ahead of the reader.
pub(super) fn encode_ahead(body: Body, frame_count: usize) -> Body {
    let (sender, mut receiver) = mpsc::channel::<Result<Bytes, BoxError>>(CHUNKS_AHEAD);
    let encoder = AbortOnDropHandle::new(tokio::spawn(async move {
        let mut frames = body.into_data_stream().fuse();
        let mut chunks = frames.by_ref().take(frame_count).try_ready_chunks(FRAMES_PER_CHUNK);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map(|frames| frames.concat().into()).map_err(|error| error.1);
            // If the reader has gone, this task is being aborted.
            let _ = sender.send(chunk).await;
        }
        drop(chunks);
        frames
    }));
    let first = stream::poll_fn(move |context| receiver.poll_recv(context));
    let rest = stream::once(encoder).map_err(BoxError::from).try_flatten();
    BodyExt::boxed(StreamBody::new(first.chain(rest).map_ok(Frame::data)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    /// Returns a body of numbered lines that stays open after them, and the number of lines that it has produced.
    fn counted_lines(count: usize) -> (Body, Arc<AtomicUsize>) {
        let produced = Arc::new(AtomicUsize::new(0));
        let counter = produced.clone();
        let lines = stream::iter(0..count).map(move |number| {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok(Frame::data(Bytes::from(format!("{number}\n"))))
        });
        (
            BodyExt::boxed(StreamBody::new(lines.chain(stream::pending()))),
            produced,
        )
    }

    #[tokio::test]
    async fn every_line_arrives_in_order_whatever_number_was_announced() {
        let expected: String = (0..100).map(|number| format!("{number}\n")).collect();
        for announced in [0, 1, FRAMES_PER_CHUNK, 99, 100, 101] {
            let mut body = encode_ahead(counted_lines(100).0, announced).into_data_stream();
            let mut received = Vec::new();
            while received.len() < expected.len() {
                received.extend(body.next().await.unwrap().unwrap());
            }
            assert_eq!(received, expected.as_bytes(), "{announced}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn it_runs_a_little_ahead_of_the_reader_and_ends_with_it() {
        let (lines, produced) = counted_lines(100_000);
        let body = encode_ahead(lines, 100_000);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(produced.load(Ordering::Relaxed), (CHUNKS_AHEAD + 1) * FRAMES_PER_CHUNK);
        drop(body);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(Arc::strong_count(&produced), 1);
    }

    #[tokio::test]
    async fn an_error_reaches_the_reader() {
        let frames = stream::iter([Ok(Frame::data(Bytes::from("a"))), Err(BoxError::from("broken"))]);
        let body = encode_ahead(BodyExt::boxed(StreamBody::new(frames)), 10);
        assert_eq!(body.collect().await.unwrap_err().to_string(), "broken");
    }
}
