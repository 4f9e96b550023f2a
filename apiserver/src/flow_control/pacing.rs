//! Keeps long responses from occupying the runtime's threads.
//!
//! Seats limit how many lists run. But a few dozen lists that are always ready to encode would still delay each step of every
//! other request by a whole round of them. So lists take turns, and turns are granted only after the runtime has run its
//! other tasks and polled its sockets. Nobody holds a turn, so a client that stops reading blocks no other client.

use super::fairness::Seats;
use bytes::Bytes;
use http::Response;
use http_body::Frame;
use http_body_util::BodyExt;
use keelson_client::Body;
use keelson_client::transport::BoxError;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};

/// The bytes of a response that are encoded in one turn.
const TURN_BYTES: usize = 64 << 10;
/// The turns that one round grants for each thread of the runtime.
const TURNS_PER_THREAD: usize = 2;

/// An extension of a response: the number of its first frames that are encoded from a snapshot, and therefore paced.
///
/// These are the frames of a long list, or the initial events of a watch.
#[derive(Clone, Copy)]
pub struct Backlog(pub usize);

/// A queue for turns. Its task ends when the last clone is dropped.
#[derive(Clone)]
pub struct Pacer {
    /// The requests for a turn. Each API request has at most one in the queue.
    turn_requests: mpsc::UnboundedSender<oneshot::Sender<()>>,
    /// The number of responses that are sending their [`Backlog`].
    backlog_count: Arc<AtomicUsize>,
}

impl Pacer {
    /// Starts the task that grants the turns.
    pub fn start() -> Pacer {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        let (turn_requests, mut receiver) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        tokio::spawn(async move {
            let mut round = Vec::new();
            while receiver.recv_many(&mut round, TURNS_PER_THREAD * threads).await > 0 {
                for grant in round.drain(..) {
                    // Its request may have been cancelled.
                    let _ = grant.send(());
                }
                tokio::task::yield_now().await;
            }
        });
        Pacer {
            turn_requests,
            backlog_count: Arc::default(),
        }
    }

    /// Joins the queue for a turn. The receiver fails only if the runtime is shutting down, and then nobody needs to wait.
    pub fn request_turn(&self) -> oneshot::Receiver<()> {
        let (grant, turn) = oneshot::channel();
        let _ = self.turn_requests.send(grant);
        turn
    }

    /// Waits for a turn.
    pub async fn wait_for_turn(&self) {
        let _ = self.request_turn().await;
    }

    /// Returns a response that sends its [`Backlog`] in turns, and releases the seats after that.
    pub fn pace(&self, mut response: Response<Body>, seats: Option<Seats>) -> Response<Body> {
        let Some(Backlog(frames @ 1..)) = response.extensions_mut().remove() else {
            return response;
        };
        self.backlog_count.fetch_add(1, Ordering::Relaxed);
        let backlog = Some(BacklogProgress {
            pacer: self.clone(),
            turn: None,
            frames_left: frames,
            bytes_since_turn: 0,
            _seats: seats,
        });
        response.map(|body| PacedBody { body, backlog }.boxed())
    }
}

/// The state of a response that has not sent its whole [`Backlog`] yet.
struct BacklogProgress {
    pacer: Pacer,
    /// The turn that the response waits for.
    turn: Option<oneshot::Receiver<()>>,
    frames_left: usize,
    bytes_since_turn: usize,
    _seats: Option<Seats>,
}

impl Drop for BacklogProgress {
    fn drop(&mut self) {
        self.pacer.backlog_count.fetch_sub(1, Ordering::Relaxed);
    }
}

struct PacedBody {
    body: Body,
    backlog: Option<BacklogProgress>,
}

impl http_body::Body for PacedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        let Some(backlog) = &mut this.backlog else {
            return Pin::new(&mut this.body).poll_frame(cx);
        };
        // A single list needs no turns, because it leaves the other threads free.
        let is_alone = backlog.pacer.backlog_count.load(Ordering::Relaxed) <= 1;
        if backlog.bytes_since_turn >= TURN_BYTES && !is_alone {
            let turn = backlog.turn.get_or_insert_with(|| backlog.pacer.request_turn());
            let _ = ready!(Pin::new(turn).poll(cx));
            backlog.turn = None;
            backlog.bytes_since_turn = 0;
        }
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) if backlog.frames_left > 1 => {
                backlog.frames_left -= 1;
                backlog.bytes_since_turn += frame.data_ref().map_or(0, Bytes::len);
            }
            _ => this.backlog = None,
        }
        Poll::Ready(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use http_body_util::StreamBody;

    fn long_list(pacer: &Pacer) -> Body {
        let frames = (0..10).map(|_| Ok::<_, BoxError>(Frame::data(Bytes::from(vec![0; TURN_BYTES]))));
        let mut response = Response::new(StreamBody::new(futures::stream::iter(frames)).boxed());
        response.extensions_mut().insert(Backlog(usize::MAX));
        pacer.pace(response, None).into_body()
    }

    #[tokio::test]
    async fn a_list_waits_for_turns_only_beside_another() {
        let pacer = Pacer::start();
        let mut list = long_list(&pacer);
        for _ in 0..3 {
            assert!(list.frame().now_or_never().is_some());
        }
        let other_list = long_list(&pacer);
        assert!(list.frame().now_or_never().is_none());
        assert!(list.frame().await.is_some());
        drop(other_list);
        assert!(list.frame().now_or_never().is_some());
    }
}
