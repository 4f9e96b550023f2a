//! Limits the responses that wait for the clients of one tenant.
//!
//! The HTTP library takes the frames of a body ahead of its client, and nothing can take them back. So every frame counts
//! until the library drops it. As a tenant's count grows:
//!
//! 1. Its streams stop running ahead of their clients. Hundreds of slow clients fit into the rest.
//! 2. Its streams wait, and its reads are refused unless their responses are small. It can still renew a Lease.
//! 3. All its requests are refused before they run, because the response to a write must not be lost. These refusals have
//!    no body, so they cannot wait for the client themselves.

use super::{Lane, Tenant};
use bytes::Bytes;
use futures::task::AtomicWaker;
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use keelson_api_common::limits::{
    SMALL_RESPONSE_BYTES_MAX, STALLED_TIME_MAX, TENANT_READ_AHEAD_BYTES_MAX, TENANT_UNSENT_BYTES_FOR_ANY_REQUEST_MAX,
    TENANT_UNSENT_BYTES_MAX,
};
use keelson_client::Body;
use keelson_client::transport::BoxError;
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The memory that a waiting frame takes besides its payload.
const FRAME_OVERHEAD_BYTES: usize = 512;
/// The memory of a small response that waits, besides its payload: a task, a stream, and the spare room of its buffer.
const SMALL_RESPONSE_OVERHEAD_BYTES: usize = 8 << 10;
/// The bytes by which a stream may always be ahead of its client, so that short events still share a packet.
const STREAM_READ_AHEAD_BYTES: usize = 16 << 10;
/// The time between two log lines about the same tenant.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The count of one tenant's response bytes that have not been sent yet.
#[derive(Default)]
pub(super) struct UnsentBytes {
    bytes: AtomicUsize,
    fell_below_limit: Notify,
    last_warning: Mutex<Option<Instant>>,
}

impl UnsentBytes {
    fn exceeds(&self, bytes: usize) -> bool {
        self.bytes.load(Ordering::SeqCst) > bytes
    }

    async fn wait_until_below_limit(&self) {
        loop {
            let mut notified = pin!(self.fell_below_limit.notified());
            notified.as_mut().enable();
            if !self.exceeds(TENANT_UNSENT_BYTES_MAX) {
                // Each stream wakes the next. If thousands woke at once, most would find no room.
                return self.fell_below_limit.notify_one();
            }
            notified.await;
        }
    }
}

fn too_much_unread() -> ApiError {
    let message = format!(
        "too many unread responses: limit is {} MiB for one tenant; read or close them, and try again",
        TENANT_UNSENT_BYTES_MAX >> 20
    );
    ApiError::too_many_requests(message, 1)
}

fn is_small(body: &Body) -> bool {
    let length = body.size_hint().exact();
    length.is_some_and(|length| length <= SMALL_RESPONSE_BYTES_MAX as u64)
}

/// When a body's first frame is encoded.
#[derive(Clone, Copy, PartialEq)]
pub enum FirstFrame {
    /// The body holds it already, so waiting would only keep it from being counted.
    Encoded,
    /// It is encoded when the body is polled.
    OnDemand,
}

impl Tenant {
    /// Returns whether the tenant has no room for even a small response.
    pub fn has_no_room(&self) -> bool {
        self.lane().unsent.exceeds(TENANT_UNSENT_BYTES_FOR_ANY_REQUEST_MAX)
    }

    /// Fails with 429 if the tenant has no room for any response.
    pub fn admit_request(&self) -> Result<(), ApiError> {
        if self.has_no_room() {
            return Err(self.refuse());
        }
        Ok(())
    }

    /// Fails with 429 if the tenant has no room for this response to a read.
    pub fn admit_response(&self, body: &Body) -> Result<(), ApiError> {
        if !is_small(body) && self.lane().unsent.exceeds(TENANT_UNSENT_BYTES_MAX) {
            return Err(self.refuse());
        }
        Ok(())
    }

    /// Returns a body that counts its frames, and waits while the tenant has no room.
    ///
    /// Its consumer must drop each frame without waiting for the next.
    pub fn limit_unsent(&self, body: Body, first_frame: FirstFrame) -> Body {
        if body.is_end_stream() {
            return body;
        }
        let is_small = is_small(&body);
        let overhead_bytes = if is_small {
            SMALL_RESPONSE_OVERHEAD_BYTES
        } else {
            FRAME_OVERHEAD_BYTES
        };
        let limited = LimitedBody {
            body,
            account: self.open_account(overhead_bytes),
            has_encoded_frame: is_small || first_frame == FirstFrame::Encoded,
            wait_for_room: None,
        };
        limited.boxed()
    }

    /// Returns a body that counts its frames and never waits. It is for a copy of a body that is limited already.
    pub fn count_unsent(&self, body: Body) -> Body {
        // The copy's size is unknown, so its first frame may be the whole response.
        let account = self.open_account(SMALL_RESPONSE_OVERHEAD_BYTES);
        body.map_frame(move |frame| account.count(frame)).boxed()
    }

    /// Returns the error for a refused request, and tells the administrator which tenant is at its limit.
    fn refuse(&self) -> ApiError {
        let mut last_warning = self.lane().unsent.last_warning.lock();
        if last_warning.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            *last_warning = Some(Instant::now());
            tracing::warn!(
                tenant = self.name(),
                "refuse requests of a tenant that has too many unread responses"
            );
        }
        too_much_unread()
    }

    fn open_account(&self, overhead_bytes: usize) -> Arc<ResponseAccount> {
        Arc::new(ResponseAccount {
            lane: self.lane().clone(),
            overhead_bytes,
            bytes: AtomicUsize::new(0),
            waker: AtomicWaker::new(),
        })
    }
}

/// The count of one response's unsent bytes.
struct ResponseAccount {
    lane: Arc<Lane>,
    /// What each frame counts besides its payload.
    overhead_bytes: usize,
    bytes: AtomicUsize,
    /// Wakes the body when one of its frames has been sent.
    waker: AtomicWaker,
}

impl ResponseAccount {
    fn count(self: &Arc<Self>, frame: Frame<Bytes>) -> Frame<Bytes> {
        frame.map_data(|payload| {
            let bytes = payload.len() + self.overhead_bytes;
            self.bytes.fetch_add(bytes, Ordering::SeqCst);
            self.lane.unsent.bytes.fetch_add(bytes, Ordering::SeqCst);
            let account = self.clone();
            Bytes::from_owner(UnsentFrame { payload, account })
        })
    }
}

struct UnsentFrame {
    payload: Bytes,
    account: Arc<ResponseAccount>,
}

impl AsRef<[u8]> for UnsentFrame {
    fn as_ref(&self) -> &[u8] {
        &self.payload
    }
}

impl Drop for UnsentFrame {
    fn drop(&mut self) {
        let bytes = self.payload.len() + self.account.overhead_bytes;
        let unsent = &self.account.lane.unsent;
        let before = unsent.bytes.fetch_sub(bytes, Ordering::SeqCst);
        if (before - bytes..before).contains(&TENANT_UNSENT_BYTES_MAX) {
            unsent.fell_below_limit.notify_one();
        }
        self.account.bytes.fetch_sub(bytes, Ordering::SeqCst);
        self.account.waker.wake();
    }
}

type WaitForRoom = Pin<Box<dyn Future<Output = Result<(), ApiError>> + Send + Sync>>;

struct LimitedBody {
    body: Body,
    account: Arc<ResponseAccount>,
    has_encoded_frame: bool,
    wait_for_room: Option<WaitForRoom>,
}

impl LimitedBody {
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ApiError>> {
        let account = &self.account;
        if self.wait_for_room.is_none() && account.lane.unsent.exceeds(TENANT_READ_AHEAD_BYTES_MAX) {
            account.waker.register(context.waker());
            if account.bytes.load(Ordering::SeqCst) > STREAM_READ_AHEAD_BYTES {
                return Poll::Pending;
            }
            if account.lane.unsent.exceeds(TENANT_UNSENT_BYTES_MAX) {
                let lane = account.lane.clone();
                // A watch that waited for ever would look to its client as if nothing changed.
                self.wait_for_room = Some(Box::pin(async move {
                    let waited = tokio::time::timeout(STALLED_TIME_MAX, lane.unsent.wait_until_below_limit());
                    waited.await.map_err(|_| too_much_unread())
                }));
            }
        }
        let Some(wait_for_room) = &mut self.wait_for_room else {
            return Poll::Ready(Ok(()));
        };
        let outcome = ready!(wait_for_room.as_mut().poll(context));
        self.wait_for_room = None;
        Poll::Ready(outcome)
    }
}

impl http_body::Body for LimitedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if !std::mem::take(&mut self.has_encoded_frame) && !self.body.is_end_stream() {
            ready!(self.poll_room(context))?;
        }
        let polled = Pin::new(&mut self.body).poll_frame(context);
        polled.map_ok(|frame| self.account.count(frame))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
