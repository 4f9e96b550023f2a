//! Encodes the long first list of a watch on a thread of its own, a little ahead of its reader.
//!
//! While thousands of nodes reconnect, a task runs only once in each long pass of the runtime. A thread gets its share of
//! the cores from the kernel instead, however many tasks are ready.

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use keelson_client::Body;
use keelson_client::transport::BoxError;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

/// Frames are joined until they have this size.
const CHUNK_BYTES: usize = 32 << 10;
/// On a busy runtime the reader runs rarely, and gets no more than this each time.
const CHUNKS_AHEAD: usize = 128;

type Chunk = Result<Bytes, BoxError>;

/// Returns a body with the same bytes. Another thread produces its first `frame_count` frames, and ends with the reader.
pub(super) fn encode_ahead(body: Body, frame_count: usize) -> Body {
    let (sender, mut receiver) = mpsc::channel(CHUNKS_AHEAD);
    let encoder = tokio::task::spawn_blocking(move || {
        let mut frames = body.into_data_stream().fuse();
        Handle::current().block_on(async {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                () = send_in_chunks(frames.by_ref().take(frame_count), &sender) => {}
            }
        });
        frames
    });
    let first = stream::poll_fn(move |context| receiver.poll_recv(context));
    let rest = stream::once(encoder).map_err(BoxError::from).try_flatten();
    BodyExt::boxed(StreamBody::new(first.chain(rest).map_ok(Frame::data)))
}

/// Sends the frames up to the first error. A frame never waits for one that is not ready.
async fn send_in_chunks(mut frames: impl Stream<Item = Chunk> + Unpin, sender: &mpsc::Sender<Chunk>) {
    while let Some(first) = frames.next().await {
        let mut chunk = Vec::with_capacity(2 * CHUNK_BYTES);
        let mut outcome = first.map(|frame| chunk.extend_from_slice(&frame));
        while outcome.is_ok()
            && chunk.len() < CHUNK_BYTES
            && let Some(Some(frame)) = frames.next().now_or_never()
        {
            outcome = frame.map(|frame| chunk.extend_from_slice(&frame));
        }
        if !chunk.is_empty() && sender.send(Ok(chunk.into())).await.is_err() {
            return;
        }
        if let Err(error) = outcome {
            // The reader may have gone.
            let _ = sender.send(Err(error)).await;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    const WAIT_MAX: Duration = Duration::from_secs(30);

    fn line(number: usize, length: usize) -> String {
        format!("{number}{}\n", " ".repeat(length - number.to_string().len() - 1))
    }

    /// Returns a body of numbered lines that stays open after them, and the number of lines that it has produced.
    fn counted_lines(count: usize, length: usize) -> (Body, Arc<AtomicUsize>) {
        let produced = Arc::new(AtomicUsize::new(0));
        let counter = produced.clone();
        let lines = stream::iter(0..count).map(move |number| {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok(Frame::data(Bytes::from(line(number, length))))
        });
        let body = BodyExt::boxed(StreamBody::new(lines.chain(stream::pending())));
        (body, produced)
    }

    async fn until(is_done: impl Fn() -> bool) {
        let wait = async {
            while !is_done() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(WAIT_MAX, wait).await.unwrap();
    }

    #[tokio::test]
    async fn every_line_arrives_in_order_whatever_number_was_announced() {
        let length = CHUNK_BYTES / 32;
        let expected: String = (0..100).map(|number| line(number, length)).collect();
        for announced in [0, 1, 32, 99, 100, 101] {
            let mut body = encode_ahead(counted_lines(100, length).0, announced).into_data_stream();
            let mut received = Vec::new();
            while received.len() < expected.len() {
                received.extend(body.next().await.unwrap().unwrap());
            }
            assert!(received == expected.as_bytes(), "{announced}");
        }
    }

    #[tokio::test]
    async fn it_runs_a_limited_number_of_bytes_ahead_of_the_reader_and_ends_with_it() {
        for (length, lines_per_chunk) in [(CHUNK_BYTES / 32, 32), (3 * CHUNK_BYTES, 1)] {
            let (lines, produced) = counted_lines(100_000, length);
            let body = encode_ahead(lines, 100_000);
            let lines_ahead = (CHUNKS_AHEAD + 1) * lines_per_chunk;
            until(|| produced.load(Ordering::Relaxed) >= lines_ahead).await;
            drop(body);
            until(|| Arc::strong_count(&produced) == 1).await;
            assert_eq!(produced.load(Ordering::Relaxed), lines_ahead);
        }
    }

    #[tokio::test]
    async fn it_ends_with_the_reader_while_it_waits_for_a_frame() {
        let (lines, produced) = counted_lines(1, 10);
        let mut body = encode_ahead(lines, 2);
        assert!(body.frame().await.is_some());
        drop(body);
        until(|| Arc::strong_count(&produced) == 1).await;
    }

    #[tokio::test]
    async fn an_error_reaches_the_reader_after_the_frames_before_it() {
        let frames = stream::iter([Ok(Frame::data(Bytes::from("a"))), Err(BoxError::from("broken"))]);
        let mut body = encode_ahead(BodyExt::boxed(StreamBody::new(frames)), 10).into_data_stream();
        assert_eq!(body.next().await.unwrap().unwrap(), "a");
        assert_eq!(body.next().await.unwrap().unwrap_err().to_string(), "broken");
    }
}
