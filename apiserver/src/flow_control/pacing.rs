//! Keeps large responses from occupying the runtime's threads.
//!
//! Seats bound how many lists run, but a few dozen that are always ready to encode would still delay each step of every
//! other request by a whole round of them. So lists take turns, and turns are given out only after the runtime has
//! run its other tasks and polled its sockets. Nobody holds a turn, so a client that stops reading blocks no other.

use crate::flow_control::fairness::Seats;
use bytes::Bytes;
use http::Response;
use http_body::Frame;
use http_body_util::BodyExt;
use keelson_client::Body;
use keelson_client::transport::BoxError;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};

/// How much of a response is encoded in one turn.
const TURN_BYTES: usize = 64 << 10;
const TURNS_PER_THREAD: usize = 2;

/// Marks a response whose first so many frames are encoded from a snapshot: a long list, or the start of a watch.
#[derive(Clone, Copy)]
pub struct Backlog(pub usize);

/// The queue for turns. Each request has at most one entry in it.
type Turns = mpsc::UnboundedSender<oneshot::Sender<()>>;

/// The receiver fails only if the runtime is shutting down, and then the caller need not wait.
fn ask(turns: &Turns) -> oneshot::Receiver<()> {
    let (grant, turn) = oneshot::channel();
    let _ = turns.send(grant);
    turn
}

pub struct Pacer {
    turns: Turns,
}

impl Pacer {
    pub fn start() -> Pacer {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        let (turns, mut asked): (Turns, _) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let mut round = Vec::new();
            while asked.recv_many(&mut round, TURNS_PER_THREAD * threads).await > 0 {
                for grant in round.drain(..) {
                    // Its request may have been cancelled.
                    let _ = grant.send(());
                }
                tokio::task::yield_now().await;
            }
        });
        Pacer { turns }
    }

    /// Joins the queue for a turn.
    pub fn ask(&self) -> oneshot::Receiver<()> {
        ask(&self.turns)
    }

    /// Waits for a turn.
    pub async fn turn(&self) {
        let _ = self.ask().await;
    }

    /// Sends the [`Backlog`] of a response in turns, and frees the seats after it.
    pub fn pace(&self, mut response: Response<Body>, seats: Option<Seats>) -> Response<Body> {
        let Some(Backlog(frames @ 1..)) = response.extensions_mut().remove() else {
            return response;
        };
        let pace = Some(Pace {
            turns: self.turns.clone(),
            turn: None,
            frames,
            bytes: 0,
            _seats: seats,
        });
        response.map(|body| Paced { body, pace }.boxed())
    }
}

struct Pace {
    turns: Turns,
    turn: Option<oneshot::Receiver<()>>,
    /// What is left of the backlog.
    frames: usize,
    /// Sent since the last turn.
    bytes: usize,
    _seats: Option<Seats>,
}

struct Paced {
    body: Body,
    pace: Option<Pace>,
}

impl http_body::Body for Paced {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        let Some(pace) = &mut this.pace else {
            return Pin::new(&mut this.body).poll_frame(cx);
        };
        // The pacer has one sender and this response another. A single list leaves the other threads free.
        let is_alone = pace.turns.strong_count() <= 2;
        if pace.bytes >= TURN_BYTES && !is_alone {
            let _ = ready!(Pin::new(pace.turn.get_or_insert_with(|| ask(&pace.turns))).poll(cx));
            (pace.turn, pace.bytes) = (None, 0);
        }
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) if pace.frames > 1 => {
                pace.frames -= 1;
                pace.bytes += frame.data_ref().map_or(0, Bytes::len);
            }
            _ => this.pace = None,
        }
        Poll::Ready(frame)
    }
}
