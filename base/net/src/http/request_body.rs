//! The body of a request, and what becomes of it when a handler responds without reading it.
//!
//! In HTTP/1 the next request follows the body. hyper closes a connection whose body has not arrived by the time of the
//! response, and does not announce that. A client that sends head and body separately, as Python's do, then loses its
//! next request after each refusal. So the rest of a small body is read and discarded, as Go's server does. Any other
//! response says that the connection will close.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, EXPECT, HeaderValue};
use hyper::{Request, Response, StatusCode, Version};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;

/// The most of a body that is read only to keep the connection. Go's server has the same limit.
const DISCARDED_BYTES_MAX: u64 = 256 << 10;
/// How long a response waits for the rest of such a body.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(1);

/// The body of a request. If it is dropped before its end, the rest goes to its [`UnreadBody`].
pub struct RequestBody {
    /// It is `None` after the last frame.
    incoming: Option<Incoming>,
    unread_sender: Option<oneshot::Sender<Incoming>>,
}

/// The part of a request's body that its handler has left.
pub struct UnreadBody {
    /// It is `None` where the connection does not depend on the body: in HTTP/2, and if there is no body.
    receiver: Option<oneshot::Receiver<Incoming>>,
    /// Whether the client sends the body only when it is asked to. Reading would ask for it.
    expects_continue: bool,
}

impl UnreadBody {
    /// Returns the request for the handler, and what will hold the rest of its body.
    pub fn track(request: Request<Incoming>) -> (Request<RequestBody>, UnreadBody) {
        let blocks_connection = request.version() < Version::HTTP_2 && !request.body().is_end_stream();
        let (unread_sender, receiver) = blocks_connection.then(oneshot::channel).unzip();
        let unread_body = UnreadBody {
            receiver,
            expects_continue: blocks_connection && request.headers().contains_key(EXPECT),
        };
        let request = request.map(|incoming| RequestBody {
            incoming: Some(incoming),
            unread_sender,
        });
        (request, unread_body)
    }

    /// Discards the rest of the body, or else adds `Connection: close` to the response. A body that the handler still
    /// holds is left to it.
    pub async fn discard_before<B>(self, mut response: Response<B>) -> Response<B> {
        let Some(rest) = self.receiver.and_then(|mut receiver| receiver.try_recv().ok()) else {
            return response;
        };
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return response;
        }
        // The box keeps the timer out of the future of every other request.
        let discarding = Box::pin(tokio::time::timeout(DISCARD_TIME_MAX, read_to_end(rest)));
        if self.expects_continue || discarding.await != Ok(true) {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    }
}

/// Reads a body without keeping it. Returns whether it has ended within [`DISCARDED_BYTES_MAX`].
async fn read_to_end(mut body: Incoming) -> bool {
    let mut discarded_bytes = 0_u64;
    while discarded_bytes.saturating_add(body.size_hint().lower()) <= DISCARDED_BYTES_MAX {
        match body.frame().await {
            Some(Ok(frame)) => discarded_bytes += frame.data_ref().map_or(0, Bytes::len) as u64,
            Some(Err(_)) => return false,
            None => return true,
        }
    }
    false
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Self::Data>>>> {
        let Some(incoming) = &mut self.incoming else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(incoming).poll_frame(context));
        if frame.is_none() {
            self.incoming = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let Some(sender) = self.unread_sender.take()
            && let Some(rest) = self.incoming.take().filter(|incoming| !incoming.is_end_stream())
        {
            // It fails if the response has left already.
            let _ = sender.send(rest);
        }
    }
}
