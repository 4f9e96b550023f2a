//! The body that a client receives: counted for the log, and slowed down if its route says so.

use super::BoxError;
use super::body::{Polled, Reply};
use super::observe::Record;
use crate::routing::rule::Bandwidth;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// A slowed body is sent in this many parts a second.
const PARTS_PER_SECOND: u64 = 10;

pub(super) struct Download {
    pub reply: Reply,
    pub record: Option<Box<Record>>,
    pub throttle: Option<Box<Throttle>>,
}

pub(super) struct Throttle {
    left: Bandwidth,
    held: Bytes,
    pause: Pin<Box<Sleep>>,
}

impl Throttle {
    pub fn new(bandwidth: Bandwidth) -> Box<Throttle> {
        Box::new(Throttle {
            left: bandwidth,
            held: Bytes::new(),
            pause: Box::pin(sleep(Duration::ZERO)),
        })
    }

    fn poll_frame(&mut self, reply: &mut Reply, cx: &mut Context<'_>) -> Polled {
        if self.held.is_empty() {
            match ready!(Pin::new(&mut *reply).poll_frame(cx)) {
                Some(Ok(frame)) if frame.is_data() => self.held = frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            }
        }
        ready!(self.pause.as_mut().poll(cx));
        let Bandwidth {
            bytes_per_second,
            free_bytes,
        } = &mut self.left;
        let length = (self.held.len() as u64).min(*free_bytes + *bytes_per_second / PARTS_PER_SECOND);
        let pause = Duration::from_secs_f64(length.saturating_sub(*free_bytes) as f64 / *bytes_per_second as f64);
        *free_bytes = free_bytes.saturating_sub(length);
        // From the last deadline, so that the timer's rounding does not add up.
        let earliest = Instant::now() - Duration::from_millis(1000 / PARTS_PER_SECOND);
        let deadline = self.pause.deadline().max(earliest) + pause;
        self.pause.as_mut().reset(deadline);
        if let Reply::Relayed { exchange, .. } = reply {
            // The backend is not to blame for this pause.
            exchange.allow(exchange.timeouts.read);
        }
        Poll::Ready(Some(Ok(Frame::data(self.held.split_to(length as usize)))))
    }
}

impl Download {
    fn held_bytes(&self) -> u64 {
        self.throttle.as_ref().map_or(0, |throttle| throttle.held.len() as u64)
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let Download {
            reply,
            record,
            throttle,
        } = &mut *self;
        let polled = match throttle {
            Some(throttle) => throttle.poll_frame(reply, cx),
            None => Pin::new(reply).poll_frame(cx),
        };
        if let (Some(record), Poll::Ready(Some(Ok(frame)))) = (record, &polled) {
            record.response_bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.reply.is_end_stream() && self.held_bytes() == 0
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.reply.size_hint().exact();
        exact.map_or_else(SizeHint::new, |bytes| SizeHint::with_exact(bytes + self.held_bytes()))
    }
}
