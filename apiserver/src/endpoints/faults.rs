//! The filter that lets an authorized request meet the Faults of a test cluster.

use super::{respond, watch};
use crate::registry::{MODIFIED, Registry};
use crate::test_group::TestGroup;
use crate::test_group::faults::{Answer, Candidate, Effect, FaultTable};
use bytes::Bytes;
use futures::StreamExt;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::BodyDataStream;
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::time::Instant;

/// The size of the events that a lagging watch holds back. Beyond it, further events arrive later still.
const LAGGING_BYTES_MAX: usize = 4 << 20;

/// Returns whether Faults apply to a request. A test can always remove its Faults and find out what has happened.
pub fn applies_to(info: &RequestInfo) -> bool {
    info.is_resource && ![crate::test_group::GROUP, keelson_insight::GROUP].contains(&info.group.as_str())
}

/// Runs the handler of a request, unless a Fault prevents that.
pub async fn filter(
    registry: Arc<Registry>,
    group: Arc<TestGroup>,
    candidate: Candidate,
    handler: impl Future<Output = Result<Response<Body>, ApiError>>,
) -> Result<Response<Body>, ApiError> {
    let fault_changes = group.faults.changes();
    if let Some((name, effect)) = group
        .faults
        .meet(&registry, &candidate, |effect| effect.lag.is_none())
        .await
    {
        if let Some(delay) = effect.delay {
            registry.draining.run_until_cancelled(tokio::time::sleep(delay)).await;
        }
        match effect.answer {
            Some(Answer::Status(code)) => return Err(failure(code, &name, &candidate.info)),
            Some(Answer::Lost) => {
                drop(handler.await);
                return Err(failure(504, &name, &candidate.info));
            }
            None => {}
        }
    }
    let response = handler.await?;
    if candidate.info.verb != "watch" || response.status() != StatusCode::OK {
        return Ok(response);
    }
    let (head, body) = response.into_parts();
    let watch = OpenWatch {
        registry,
        group,
        candidate,
        fault_changes,
        content_type: head.headers.get(CONTENT_TYPE).cloned(),
        events: Some(BodyDataStream::new(body)),
        lagging: VecDeque::new(),
        lagging_bytes: 0,
    };
    let events = futures::stream::unfold(watch, |mut watch| async { Some((watch.next_event().await?, watch)) });
    Ok(Response::from_parts(
        head,
        respond::stream("application/json", events.boxed()).into_body(),
    ))
}

/// Returns the error that the server really sends with this code, so that a client takes the same branch. It has no
/// `Retry-After`, with which client-go would hide the error from the code under test.
fn failure(code: u16, fault_name: &str, info: &RequestInfo) -> ApiError {
    let plain = |reason| ApiError::new(code, reason, format!("the request has failed with status {code}"));
    let mut error = match code {
        400 => plain("BadRequest"),
        401 => ApiError::unauthorized(),
        403 => ApiError::forbidden(&info.group, &info.resource, &info.name, "the request is denied"),
        404 => ApiError::not_found(&info.group, &info.resource, &info.name),
        405 => ApiError::method_not_allowed(&info.group, &info.resource, &info.verb),
        409 if info.verb == "create" && info.subresource.is_empty() => plain("AlreadyExists"),
        409 => ApiError::conflict(&info.group, &info.resource, &info.name, MODIFIED),
        410 => ApiError::gone("too old resource version"),
        413 => plain("RequestEntityTooLarge"),
        422 => plain("Invalid"),
        429 => plain("TooManyRequests"),
        500 => plain("InternalError"),
        503 => plain("ServiceUnavailable"),
        504 => plain("Timeout"),
        _ => plain(""),
    };
    error.message += &format!(" (injected by the Fault {fault_name})");
    error
}

/// A watch that also meets the Faults which are created while it is open.
struct OpenWatch {
    registry: Arc<Registry>,
    group: Arc<TestGroup>,
    candidate: Candidate,
    fault_changes: tokio::sync::watch::Receiver<FaultTable>,
    content_type: Option<HeaderValue>,
    /// The encoded events, until they end.
    events: Option<BodyDataStream<Body>>,
    /// The events that are held back, each with the time at which it is due.
    lagging: VecDeque<(Instant, Bytes)>,
    lagging_bytes: usize,
}

impl OpenWatch {
    async fn next_event(&mut self) -> Option<Result<Bytes, ApiError>> {
        while self.events.is_some() || !self.lagging.is_empty() {
            let due = self.lagging.front().map(|(due, _)| *due);
            let events = self.events.as_mut().filter(|_| self.lagging_bytes < LAGGING_BYTES_MAX);
            tokio::select! {
                biased;
                Ok(()) = self.fault_changes.changed() => {
                    if let Some((name, _)) = self.meet(|effect| effect.answer == Some(Answer::Status(410))).await {
                        return self.expire(&name);
                    }
                }
                Some(()) = async { tokio::time::sleep_until(due?).await; Some(()) } => {
                    let (_, event) = self.lagging.pop_front()?;
                    self.lagging_bytes -= event.len();
                    return Some(Ok(event));
                }
                Some(next) = async { Some(events?.next().await) } => match next {
                    Some(Ok(event)) => {
                        if let Some(event) = self.hold_back(event).await {
                            return Some(Ok(event));
                        }
                    }
                    Some(Err(error)) => return Some(Err(ApiError::internal(error))),
                    None => self.events = None,
                },
            }
        }
        None
    }

    async fn meet(&self, is_wanted: fn(&Effect) -> bool) -> Option<(String, Effect)> {
        self.group.faults.meet(&self.registry, &self.candidate, is_wanted).await
    }

    /// Queues an event that must lag or that follows one. It returns any other.
    async fn hold_back(&mut self, event: Bytes) -> Option<Bytes> {
        let lag = self
            .meet(|effect| effect.lag.is_some())
            .await
            .and_then(|(_, effect)| effect.lag);
        if lag.is_none() && self.lagging.is_empty() {
            return Some(event);
        }
        self.lagging_bytes += event.len();
        self.lagging
            .push_back((Instant::now() + lag.unwrap_or_default(), event));
        None
    }

    /// Ends the watch, and returns its last event.
    fn expire(&mut self, fault_name: &str) -> Option<Result<Bytes, ApiError>> {
        self.events = None;
        self.lagging.clear();
        watch::error_event(
            self.content_type.as_ref()?,
            &failure(410, fault_name, &self.candidate.info),
        )
    }
}
