//! Streams bodies in both directions, within the limits of the rule.

use super::limiter::Slot;
use super::mirror::{Copied, Tap};
use super::pool::Lease;
use super::{BoxError, Peer};
use crate::routing::rule::{Rule, Timeouts};
use bytes::Bytes;
use http::{Response, StatusCode, Version};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use keelson_net::http::RequestBody;
use keelson_stdx::fair::{Permit, Tenant};
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

pub(super) type Polled = Poll<Option<Result<Frame<Bytes>, BoxError>>>;

/// A request in flight. Data in either direction postpones its timeout.
pub(super) struct Exchange {
    pub timeouts: Timeouts,
    /// Why the client's body was cut off.
    pub refused: OnceLock<StatusCode>,
    deadline: Mutex<Instant>,
    end: Instant,
    pub peer: Arc<Peer>,
    /// The namespace of the rule, which is charged for the request.
    pub tenant: Tenant,
    _in_flight: (Permit, Option<Slot>),
}

impl Exchange {
    /// Fails if too many requests are in flight, on the node or for the namespace of `rule`.
    pub fn begin(
        peer: &Arc<Peer>,
        rule: &Rule,
        timeouts: Timeouts,
        slot: Option<Slot>,
    ) -> Result<Arc<Exchange>, StatusCode> {
        let tenant = Tenant::named(&rule.origin.namespace);
        let permit = peer
            .proxy
            .requests
            .try_take(tenant, 1)
            .ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
        let end = Instant::now() + timeouts.total;
        Ok(Arc::new(Exchange {
            timeouts,
            refused: OnceLock::new(),
            deadline: Mutex::new(end),
            end,
            peer: peer.clone(),
            tenant,
            _in_flight: (permit, slot),
        }))
    }

    /// The body of its request, without a limit.
    pub fn upload(self: &Arc<Self>, body: Option<RequestBody>) -> Upload {
        Upload {
            source: body.map_or(Source::Empty, Source::Client),
            taps: Vec::new(),
            bytes_left: u64::MAX,
            exchange: self.clone(),
        }
    }

    /// Allows `pause` from now until the next progress.
    pub fn allow(&self, pause: Duration) {
        *self.deadline.lock() = self.end.min(Instant::now() + pause);
    }

    /// Returns when the time is up.
    pub async fn expired(&self) {
        loop {
            let (now, deadline) = (Instant::now(), *self.deadline.lock());
            if deadline <= now {
                return;
            }
            // The deadline moves closer when a short read timeout follows a long send timeout.
            sleep_until(deadline.min(now + self.timeouts.read)).await;
        }
    }

    /// The result of `work`, or `None` if the time is up first.
    pub async fn in_time<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = self.expired() => None,
        }
    }
}

/// The body of a request to a backend.
pub(super) struct Upload {
    pub source: Source,
    pub taps: Vec<Tap>,
    pub bytes_left: u64,
    pub exchange: Arc<Exchange>,
}

pub(super) enum Source {
    Empty,
    Client(RequestBody),
    Copy(Copied),
}

impl Body for Upload {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let frame = ready!(match &mut self.source {
            Source::Empty => return Poll::Ready(None),
            Source::Client(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
            Source::Copy(body) => body.poll_frame(cx),
        });
        let ended = frame.is_none() || self.is_end_stream();
        let Upload {
            taps,
            bytes_left,
            exchange,
            ..
        } = &mut *self;
        exchange.allow(if ended {
            exchange.timeouts.read
        } else {
            exchange.timeouts.send
        });
        let refuse = |status| BoxError::from(exchange.refused.get_or_init(|| status).to_string());
        let frame = frame.map(|frame| {
            let frame = frame.map_err(|_| refuse(StatusCode::BAD_REQUEST))?;
            let length = frame.data_ref().map_or(0, Bytes::len) as u64;
            *bytes_left = bytes_left
                .checked_sub(length)
                .ok_or_else(|| refuse(StatusCode::PAYLOAD_TOO_LARGE))?;
            Ok(frame)
        });
        if let Ok(frame) = frame.as_ref().map(Result::as_ref).transpose() {
            taps.retain(|tap| tap.feed(exchange, frame, ended).is_some());
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Empty => true,
            Source::Client(body) => body.is_end_stream(),
            Source::Copy(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Empty => SizeHint::with_exact(0),
            Source::Client(body) => body.size_hint(),
            Source::Copy(body) => body.size,
        }
    }
}

/// The body of a response to a client.
pub(super) enum Reply {
    Own(Option<Bytes>),
    Relayed {
        body: Incoming,
        lease: Option<Lease>,
        exchange: Arc<Exchange>,
        /// Created when the backend first makes the client wait.
        timer: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    },
}

impl Reply {
    /// A backend's response as one for the client.
    pub fn relay(mut response: Response<Incoming>, lease: Lease, exchange: Arc<Exchange>) -> Response<Reply> {
        exchange.allow(exchange.timeouts.read);
        *response.version_mut() = Version::HTTP_11;
        response.map(|body| Reply::Relayed {
            body,
            lease: Some(lease),
            exchange,
            timer: None,
        })
    }
}

impl Body for Reply {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        match &mut *self {
            Reply::Own(text) => Poll::Ready(text.take().map(|text| Ok(Frame::data(text)))),
            Reply::Relayed {
                body, exchange, timer, ..
            } => {
                if let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) {
                    exchange.allow(exchange.timeouts.read);
                    return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
                }
                let expired = timer.get_or_insert_with(|| {
                    let exchange = exchange.clone();
                    Box::pin(async move { exchange.expired().await })
                });
                ready!(expired.as_mut().poll(cx));
                *timer = None;
                Poll::Ready(Some(Err("the backend's response timed out".into())))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Reply::Own(text) => text.is_none(),
            Reply::Relayed { body, .. } => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Reply::Own(text) => SizeHint::with_exact(text.as_ref().map_or(0, Bytes::len) as u64),
            Reply::Relayed { body, .. } => body.size_hint(),
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Reply::Relayed { lease, .. } = self
            && let Some(lease) = lease.take()
        {
            lease.release();
        }
    }
}
