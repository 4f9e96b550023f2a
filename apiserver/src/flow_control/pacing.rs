//! Keeps long responses from occupying the runtime's threads.
//!
//! Seats limit how many lists run. But a few dozen lists that are always ready to encode would still delay each step of every
//! other request by a whole round of them. So lists take turns, and turns are granted only after the runtime has run its
//! other tasks and polled its sockets. Nobody holds a turn, so a client that stops reading blocks no other client.
//!
//! Such a client does hold its seats and a snapshot of the objects, so its response is broken off after a while.

use super::encode_ahead::encode_ahead;
use super::fairness::Seats;
use bytes::Bytes;
use http::Response;
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use keelson_api_common::UserInfo;
use keelson_api_common::limits::STALLED_TIME_MAX;
use keelson_client::Body;
use keelson_client::transport::{BoxError, empty};
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// The bytes of a response that are encoded in one turn.
const TURN_BYTES: usize = 64 << 10;
/// The same for a response with [`LongTurns`].
const LONG_TURN_BYTES: usize = 1 << 20;
/// A response with [`LongTurns`] and a longer [`Backlog`] than this is encoded on a thread of its own, and takes no turns.
const FRAMES_IN_TURNS_MAX: usize = 10_000;
/// The turns that one round grants for each thread of the runtime.
const TURNS_PER_THREAD: usize = 2;

/// An extension of a response: the number of its first frames that are encoded from a snapshot, and therefore paced.
///
/// These are the frames of a long list, or the initial events of a watch.
#[derive(Clone, Copy)]
pub struct Backlog(pub usize);

/// An extension of a response, which marks a watch of the scheduler or the controller manager.
///
/// No new pod runs before these have their first lists. With ordinary turns they would get next to no time while thousands of
/// nodes reconnect.
#[derive(Clone, Copy)]
pub struct LongTurns;

impl LongTurns {
    /// Returns the mark if this user's watches get it.
    pub fn for_user(user: &UserInfo) -> Option<LongTurns> {
        matches!(&*user.name, "system:kube-scheduler" | "system:kube-controller-manager").then_some(LongTurns)
    }
}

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
        let has_long_turns = response.extensions().get::<LongTurns>().is_some();
        let has_own_thread = has_long_turns && frames > FRAMES_IN_TURNS_MAX;
        let turn_bytes = if has_own_thread {
            usize::MAX
        } else if has_long_turns {
            LONG_TURN_BYTES
        } else {
            TURN_BYTES
        };
        response.map(|body| {
            let progress = Arc::new(Mutex::new(Some(BacklogProgress {
                body,
                pacer: self.clone(),
                turn: None,
                turn_bytes,
                frames_left: frames,
                bytes_since_turn: 0,
                unread_since: Some(Instant::now()),
                _seats: seats,
            })));
            let watchdog = tokio::spawn(drop_when_stalled(progress.clone())).abort_handle();
            let body = PacedBody::Backlog { progress, watchdog }.boxed();
            if has_own_thread {
                encode_ahead(body, frames)
            } else {
                body
            }
        })
    }
}

/// The state of a response that has not sent its whole [`Backlog`] yet.
struct BacklogProgress {
    body: Body,
    pacer: Pacer,
    /// The turn that the response waits for.
    turn: Option<oneshot::Receiver<()>>,
    turn_bytes: usize,
    frames_left: usize,
    bytes_since_turn: usize,
    /// The time of the last frame, or `None` if the client has asked for the next.
    unread_since: Option<Instant>,
    _seats: Option<Seats>,
}

impl BacklogProgress {
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        self.unread_since = None;
        // A single list needs no turns, because it leaves the other threads free.
        let is_alone = self.pacer.backlog_count.load(Ordering::Relaxed) <= 1;
        if self.bytes_since_turn >= self.turn_bytes && !is_alone {
            let turn = self.turn.get_or_insert_with(|| self.pacer.request_turn());
            let _ = ready!(Pin::new(turn).poll(context));
            self.turn = None;
            self.bytes_since_turn = 0;
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame {
            self.frames_left -= 1;
            self.bytes_since_turn += frame.data_ref().map_or(0, Bytes::len);
            self.unread_since = Some(Instant::now());
        } else {
            self.frames_left = 0;
        }
        Poll::Ready(frame)
    }
}

impl Drop for BacklogProgress {
    fn drop(&mut self) {
        self.pacer.backlog_count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The progress that a body shares with its watchdog. It is `None` once the response has been broken off.
type SharedProgress = Arc<Mutex<Option<BacklogProgress>>>;

/// Drops a response whose client has stopped reading. It needs a task, because nobody polls such a body.
async fn drop_when_stalled(progress: SharedProgress) {
    let mut unread_for = std::time::Duration::ZERO;
    while unread_for < STALLED_TIME_MAX {
        tokio::time::sleep(STALLED_TIME_MAX - unread_for).await;
        let unread_since = progress.lock().as_ref().and_then(|progress| progress.unread_since);
        unread_for = unread_since.map(|time| time.elapsed()).unwrap_or_default();
    }
    progress.lock().take();
}

enum PacedBody {
    Backlog {
        progress: SharedProgress,
        watchdog: AbortHandle,
    },
    Rest(Body),
}

impl Drop for PacedBody {
    fn drop(&mut self) {
        if let PacedBody::Backlog { progress, watchdog } = self {
            watchdog.abort();
            progress.lock().take();
        }
    }
}

impl http_body::Body for PacedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let mut locked = match &mut *self {
            PacedBody::Rest(body) => return Pin::new(body).poll_frame(context),
            PacedBody::Backlog { progress, .. } => progress.lock(),
        };
        let Some(progress) = locked.as_mut() else {
            return Poll::Ready(Some(Err("the client has stopped reading the response".into())));
        };
        let frame = ready!(progress.poll_frame(context));
        let rest = (progress.frames_left == 0).then(|| std::mem::replace(&mut progress.body, empty()));
        drop(locked);
        if let Some(body) = rest {
            *self = PacedBody::Rest(body);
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

    #[tokio::test(start_paused = true)]
    async fn a_list_is_broken_off_only_if_its_client_stops_reading() {
        let pacer = Pacer::start();
        let mut list = long_list(&pacer);
        for _ in 0..3 {
            tokio::time::sleep(STALLED_TIME_MAX * 9 / 10).await;
            assert!(list.frame().await.is_some_and(|frame| frame.is_ok()));
        }
        tokio::time::sleep(STALLED_TIME_MAX * 11 / 10).await;
        assert_eq!(pacer.backlog_count.load(Ordering::Relaxed), 0);
        assert!(list.frame().await.is_some_and(|frame| frame.is_err()));
    }

    #[tokio::test]
    async fn only_the_scheduler_and_the_controllers_have_long_turns() {
        let has_long_turns = |name: &str| {
            let user = UserInfo {
                name: name.to_owned(),
                ..UserInfo::default()
            };
            LongTurns::for_user(&user).is_some()
        };
        assert!(has_long_turns("system:kube-scheduler") && !has_long_turns("system:node:worker"));
        let pacer = Pacer::start();
        let _other_list = long_list(&pacer);
        let frames = (0..100).map(|_| Ok::<_, BoxError>(Frame::data(Bytes::from(vec![0; TURN_BYTES]))));
        let mut response = Response::new(StreamBody::new(futures::stream::iter(frames)).boxed());
        response.extensions_mut().insert(Backlog(100));
        response.extensions_mut().insert(LongTurns);
        let mut list = pacer.pace(response, None).into_body();
        let frames_in_one_turn = std::iter::from_fn(|| list.frame().now_or_never()?).count();
        assert_eq!(frames_in_one_turn, LONG_TURN_BYTES / TURN_BYTES);
    }

    #[tokio::test]
    async fn only_a_very_long_list_with_long_turns_is_encoded_on_another_thread() {
        let pacer = Pacer::start();
        let runtime_thread = std::thread::current().id();
        for (frame_count, has_long_turns, expected) in [
            (FRAMES_IN_TURNS_MAX + 1, true, 0),
            (FRAMES_IN_TURNS_MAX, true, 1),
            (FRAMES_IN_TURNS_MAX + 1, false, 1),
        ] {
            let frames = (0..frame_count).map(move |_| {
                let is_on_runtime = std::thread::current().id() == runtime_thread;
                Ok::<_, BoxError>(Frame::data(Bytes::from(vec![u8::from(is_on_runtime)])))
            });
            let mut response = Response::new(StreamBody::new(futures::stream::iter(frames)).boxed());
            response.extensions_mut().insert(Backlog(frame_count));
            if has_long_turns {
                response.extensions_mut().insert(LongTurns);
            }
            let received = pacer.pace(response, None).into_body().collect().await.unwrap();
            assert!(received.to_bytes() == vec![expected; frame_count]);
        }
        assert_eq!(pacer.backlog_count.load(Ordering::Relaxed), 0);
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
