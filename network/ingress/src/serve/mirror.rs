//! Sends copies of a request. The client never waits for one: a copy that does not fit is dropped.

use super::body::{Exchange, Polled, Source, Upload};
use super::headers;
use super::request::Routed;
use super::upstream::{Target, discard};
use crate::limits::{MIRROR_BYTES_MAX, MIRRORS_MAX};
use crate::routing::rule::{Mirror, MirrorTarget};
use bytes::Bytes;
use http::header;
use http::request::Parts;
use http_body::{Body, Frame, SizeHint};
use keelson_stdx::fair::{Permit, Pool};
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// What a waiting frame costs beside its data, in bytes.
const FRAME_BYTES: usize = 256;

/// A frame and its share of [`MIRROR_BYTES_MAX`], which bounds the channels. `None` ends the body.
type Message = Option<(Frame<Bytes>, Permit)>;

/// What the copies in flight may take.
pub struct Room {
    requests: Pool,
    bytes: Pool,
}

impl Default for Room {
    fn default() -> Room {
        Room {
            requests: Pool::new(MIRRORS_MAX),
            bytes: Pool::new(MIRROR_BYTES_MAX),
        }
    }
}

/// Takes the frames of the client's body for one copy.
pub(super) struct Tap(UnboundedSender<Message>);

impl Tap {
    /// Returns `None` if the copy is given up.
    pub fn feed(&self, exchange: &Exchange, frame: Option<&Frame<Bytes>>, is_last: bool) -> Option<()> {
        if let Some(frame) = frame {
            let bytes = frame.data_ref().map_or(0, Bytes::len) + FRAME_BYTES;
            let permit = exchange.peer.proxy.mirrors.bytes.try_take(exchange.tenant, bytes)?;
            let copy = match frame.data_ref() {
                // A clone would keep the connection's whole buffer alive.
                Some(data) => Frame::data(Bytes::copy_from_slice(data)),
                None => Frame::trailers(frame.trailers_ref()?.clone()),
            };
            self.0.send(Some((copy, permit))).ok()?;
        }
        if is_last { self.0.send(None).ok() } else { Some(()) }
    }
}

/// The body of a copy.
pub(super) struct Copied {
    frames: UnboundedReceiver<Message>,
    pub size: SizeHint,
}

impl Copied {
    pub fn poll_frame(&mut self, cx: &mut Context<'_>) -> Polled {
        Poll::Ready(match ready!(self.frames.poll_recv(cx)) {
            Some(message) => message.map(|(frame, _)| Ok(frame)),
            None => Some(Err("the copy of the body is incomplete".into())),
        })
    }
}

/// Starts a copy of the request `head`, which is ready for the backend. Returns `None` if it is left out.
pub(super) fn start(mirror: &Mirror, request: &Routed, head: &Parts, upload: &mut Upload) -> Option<()> {
    if rand::random::<f64>() >= mirror.share {
        return None;
    }
    let permit = request
        .peer
        .proxy
        .mirrors
        .requests
        .try_take(upload.exchange.tenant, 1)?;
    let mut own = head.clone();
    own.headers
        .insert(headers::HOPS, headers::next_hop(&head.headers).ok()?);
    let backend = match &mirror.target {
        MirrorTarget::Backend(backend) => backend.clone(),
        MirrorTarget::Url(url, named_host) => {
            let (backend, host, target) = request.locate(url, head).ok()?;
            let named_host = named_host.as_ref().and_then(|host| request.header(host, head));
            own.headers.insert(header::HOST, named_host.unwrap_or(host));
            own.uri = target;
            backend
        }
    };
    request.check_expansions().ok()?;
    let mut copy = Exchange::begin(request.peer, &request.route.rule, upload.exchange.timeouts, None)
        .ok()?
        .upload(None);
    if !mirror.with_body {
        own.headers.remove(header::CONTENT_LENGTH);
    } else if !upload.is_end_stream() {
        let (sender, frames) = unbounded_channel();
        copy.source = Source::Copy(Copied {
            frames,
            size: upload.size_hint(),
        });
        upload.taps.push(Tap(sender));
    }
    tokio::spawn(async move {
        let _permit = permit;
        if let Ok(response) = Target::new(&backend).fetch(own, copy).await {
            discard(response.into_body()).await;
        }
    });
    Some(())
}
