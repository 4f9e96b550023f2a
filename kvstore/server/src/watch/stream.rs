//! One watch stream: requests in, answers out. Backpressure of the client stops at this stream's queue.

use super::hub::Hub;
use super::queue::{Item, Shared};
use super::respond::Responder;
use super::watchers::{Interest, Watcher};
use crate::auth::{self, Caller};
use crate::core::Core;
use crate::status;
use crate::threads::aside_if;
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use keelson_mvcc::KeyRange;
use keelson_proto::etcdserverpb as pb;
use keelson_raft::runtime::Bulky;
use pb::watch_create_request::FilterType;
use pb::watch_request::RequestUnion;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Nobody listens any more.
#[derive(Debug)]
pub struct Gone;

/// Where a stream's answers go.
pub trait Responses: Send {
    /// Sends an answer to its own watcher and to `others`. It waits until there is room, and may hold it until a flush.
    fn send(&mut self, response: pb::WatchResponse, others: &[i64]) -> impl Future<Output = Result<(), Gone>> + Send;
    /// Sends what is held.
    fn flush(&mut self) -> impl Future<Output = Result<(), Gone>> + Send {
        async { Ok(()) }
    }
    /// Resolves when nobody listens any more.
    fn gone(&mut self) -> impl Future<Output = ()> + Send;
    /// Ends the answers.
    fn fail(&mut self, status: Status) -> impl Future<Output = ()> + Send;
    /// The same, without waiting for anybody.
    fn fail_now(&mut self, status: Status);
}

/// The answer, and the same for each of `others`.
pub fn copies(response: pb::WatchResponse, others: &[i64]) -> impl Iterator<Item = pb::WatchResponse> + Send {
    let ids = std::iter::once(response.watch_id).chain(others.iter().copied());
    std::iter::repeat_n(response, others.len() + 1)
        .zip(ids)
        .map(|(copy, watch_id)| pb::WatchResponse { watch_id, ..copy })
}

impl Responses for mpsc::Sender<Result<pb::WatchResponse, Status>> {
    async fn send(&mut self, response: pb::WatchResponse, others: &[i64]) -> Result<(), Gone> {
        for response in copies(response, others) {
            mpsc::Sender::send(self, Ok(response)).await.map_err(|_| Gone)?;
        }
        Ok(())
    }

    async fn gone(&mut self) {
        self.closed().await;
    }

    async fn fail(&mut self, status: Status) {
        // Nobody listens: nobody has to be told.
        let _ = mpsc::Sender::send(self, Err(status)).await;
    }

    fn fail_now(&mut self, status: Status) {
        let _ = self.try_send(Err(status));
    }
}

/// Items sent before a request gets its turn.
const ITEMS_BETWEEN_REQUESTS: usize = 64;
/// Previous values of one revision that are read on the thread that serves.
const PREVIOUS_VALUES_HERE_MAX: usize = 16;
/// What answers carry instead of an id where no watcher came to be.
const NO_WATCH_ID: i64 = -1;

/// Serves a stream until the client goes, storage fails or `stop`.
pub async fn run<R: Responses>(
    core: Arc<Core>,
    caller: Caller,
    requests: impl Stream<Item = pb::WatchRequest> + Send + Unpin,
    responses: R,
    stop: CancellationToken,
) {
    let (id, shared) = core.hub.open_stream();
    let period = core.progress_period();
    let mut stream = WatchStream {
        caller,
        hub: core.hub.clone(),
        core,
        id,
        shared,
        responses,
        period,
        last_lagging: -1,
    };
    tokio::select! {
        outcome = stream.serve(requests) => {
            if let Err(Ended::Failed(status)) = outcome {
                stream.responses.fail(status).await;
            }
        }
        () = stop.cancelled() => stream.responses.fail_now(status::stopped()),
    }
}

pub(super) struct WatchStream<R> {
    pub(super) core: Arc<Core>,
    /// Judged at each creation: a token may have ended meanwhile.
    caller: Caller,
    pub(super) hub: Arc<Hub>,
    pub(super) id: u64,
    pub(super) shared: Arc<Shared>,
    responses: R,
    period: Duration,
    /// The watcher that had the last turn at catching up.
    pub(super) last_lagging: i64,
}

impl<R> Drop for WatchStream<R> {
    fn drop(&mut self) {
        self.hub.close_stream(self.id);
    }
}

pub(super) enum Ended {
    /// The client is gone.
    Gone,
    Failed(Status),
}

impl<R: Responses> WatchStream<R> {
    async fn serve(&mut self, mut requests: impl Stream<Item = pb::WatchRequest> + Send + Unpin) -> Result<(), Ended> {
        let mut open = true;
        let mut tick = Instant::now() + self.period;
        loop {
            self.send_queued().await?;
            self.responses.flush().await.map_err(|Gone| Ended::Gone)?;
            tokio::task::consume_budget().await;
            if open && let Some(Some(request)) = requests.next().now_or_never() {
                self.handle(request).await;
                continue;
            }
            if !self.shared.queue.lock().is_empty() {
                continue;
            }
            if self.catch_up_once().await? {
                continue;
            }
            let ticking = self.shared.queue.lock().watchers.are_notified();
            tokio::select! {
                request = requests.next(), if open => match request {
                    Some(request) => self.handle(request).await,
                    // A client that has said all it wants may go on listening.
                    None => open = false,
                },
                () = self.shared.wake.notified() => {}
                () = self.responses.gone() => return Err(Ended::Gone),
                () = tokio::time::sleep_until(tick), if ticking => {
                    tick = Instant::now() + self.period;
                    self.hub.tick(self.id);
                }
            }
        }
    }

    async fn send(&mut self, response: pb::WatchResponse) -> Result<(), Ended> {
        self.responses.send(response, &[]).await.map_err(|Gone| Ended::Gone)
    }

    pub(super) async fn send_events(&mut self, responses: Vec<pb::WatchResponse>, others: &[i64]) -> Result<(), Ended> {
        let times = &self.core.metrics.watch;
        let mut unsent = Bulky::new(responses.into_iter());
        for response in unsent.get_mut() {
            let (begun, events) = (Instant::now(), response.events.len() * (others.len() + 1));
            self.responses
                .send(response, others)
                .await
                .map_err(|Gone| Ended::Gone)?;
            let took = begun.elapsed();
            times.events_seconds.observe_seconds(took);
            times
                .each_event_seconds
                .observe(took.as_secs_f64() / events.max(1) as f64);
            times.events_sent.add(events as u64);
        }
        drop(unsent.into_inner());
        Ok(())
    }

    async fn send_queued(&mut self) -> Result<(), Ended> {
        let metrics = self.core.metrics.clone();
        for _ in 0..ITEMS_BETWEEN_REQUESTS {
            let (item, style, others) = {
                let mut queue = self.shared.queue.lock();
                let Some(item) = queue.pop() else { return Ok(()) };
                let style = match &item {
                    Item::Events { watch_id, .. } => queue.watchers.get_mut(*watch_id).map(|w| {
                        w.quiet = false;
                        w.style(*watch_id, self.core.limits.message_bytes())
                    }),
                    _ => None,
                };
                let others = style.map(|style| queue.pop_alike(&item, style)).unwrap_or_default();
                (item, style, others)
            };
            match item {
                Item::Control(response) => {
                    let _timed = metrics.watch.control_seconds.time();
                    self.send(*response).await?;
                }
                Item::Progress { watch_id, revision } => {
                    let _timed = metrics.watch.progress_seconds.time();
                    let header = Some(self.core.header(revision));
                    let response = pb::WatchResponse {
                        header,
                        watch_id,
                        ..Default::default()
                    };
                    self.send(response).await?;
                }
                Item::Events {
                    revision, positions, ..
                } => {
                    let Some(style) = style else { continue };
                    let header = self.core.header(revision.revision);
                    let mut responder = Responder::new(self.hub.store.clone(), style);
                    let responses = aside_if(style.prev_kv && positions.len() > PREVIOUS_VALUES_HERE_MAX, move || {
                        responder
                            .add(
                                positions.iter().filter_map(|at| revision.events.get(*at as usize)),
                                &header,
                            )
                            .map_err(|e| status::storage(&e))?;
                        responder.finish(&header);
                        Ok(responder.responses)
                    });
                    self.send_events(responses.await.flatten().map_err(Ended::Failed)?, &others)
                        .await?;
                }
            }
        }
        Ok(())
    }

    async fn handle(&mut self, request: pb::WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
            Some(RequestUnion::CancelRequest(cancel)) => {
                let watch_id = cancel.watch_id;
                let core = self.core.clone();
                self.hub.remove(self.id, watch_id, |revision| {
                    let header = Some(core.header(revision));
                    let response = pb::WatchResponse {
                        header,
                        watch_id,
                        canceled: true,
                        ..Default::default()
                    };
                    Item::Control(Box::new(response))
                });
            }
            Some(RequestUnion::ProgressRequest(_)) => self.hub.request_progress(self.id),
            None => {}
        }
    }

    fn refuse(&self, reason: &str) {
        let response = pb::WatchResponse {
            header: self.core.current_header(),
            watch_id: NO_WATCH_ID,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..Default::default()
        };
        self.shared.queue.lock().push(Item::Control(Box::new(response)));
    }

    async fn create(&self, request: pb::WatchCreateRequest) {
        let key = if request.key.is_empty() {
            Bytes::from_static(b"\0")
        } else {
            request.key
        };
        if request.start_revision < 0 {
            return self.refuse("etcdserver: mvcc: required revision has been compacted");
        }
        if let Err(status) = self.core.require_range(&self.caller, &key, &request.range_end).await {
            return self.refuse(&auth::refusal_reason(&status));
        }
        let range = KeyRange::new(key, request.range_end);
        if range.is_empty() {
            return self.refuse("mvcc: watcher range is empty");
        }
        let watch_id = {
            let mut queue = self.shared.queue.lock();
            let mut id = request.watch_id;
            if id == 0 {
                while queue.watchers.contains(queue.next_id) {
                    queue.next_id += 1;
                }
                id = queue.next_id;
                queue.next_id += 1;
            } else if queue.watchers.contains(id) {
                drop(queue);
                return self.refuse("mvcc: duplicate watch ID provided on the WatchStream");
            }
            id
        };
        let filtered = |kind: FilterType| request.filters.contains(&(kind as i32));
        let interest = Interest {
            range: Arc::new(range.detached()),
            no_put: filtered(FilterType::Noput),
            no_delete: filtered(FilterType::Nodelete),
        };
        let watcher = Watcher::new(interest, request.prev_kv, request.fragment, request.progress_notify);
        let core = self.core.clone();
        self.hub
            .add(self.id, watch_id, watcher, request.start_revision, |revision| {
                let header = Some(core.header(revision));
                let response = pb::WatchResponse {
                    header,
                    watch_id,
                    created: true,
                    ..Default::default()
                };
                Item::Control(Box::new(response))
            });
    }
}
