//! Keeps heavy requests off the runtime's shared threads, which also serve heartbeats, the datastore and `/readyz`.
//!
//! Every request runs in [`Lanes::run`]. It starts on the thread that received it, and most requests end there. A request is
//! heavy if it has a large object (`memory`), or if its tenant's requests have recently computed for a long time (`clock`).
//! A heavy request is polled on blocking threads, and the tenants take turns at those (`lanes`). Light requests take turns
//! too if their tenant sends very many of them (`busy`). A response counts until its client has taken it (`unsent`).
//!
//! Long loops count their steps (`keelson_machinery::work`), and reach a checkpoint every few thousand steps. At a checkpoint
//! a request ends if its deadline has passed or its client has disconnected. A request that turns out to be heavy in the
//! middle of a poll hands the runtime's other tasks to a new thread there.

mod busy;
mod clock;
mod lanes;
mod memory;
mod tenant;
mod unsent;
mod writes;

pub use lanes::Lanes;
pub use memory::{hold, make_room, make_room_for_bytes, resize, wait_to_copy};
pub use tenant::Tenant;
pub use unsent::FirstFrame;
pub use writes::wait_to_store;

use crate::audit;
use clock::ProcessorClock;
use futures::future::BoxFuture;
use keelson_api_common::UserInfo;
use keelson_api_common::limits::{LIGHT_POLL_MAX, TENANT_REQUESTS_MAX};
use keelson_machinery::status::ApiError;
use keelson_machinery::work;
use lanes::Lane;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;

/// The time that a new thread gets to take over the tasks of a shared thread.
const HANDOVER_WAIT: Duration = Duration::from_micros(500);

/// The tenant that a request is charged to, and the limits that apply to it.
#[derive(Clone)]
pub struct RequestLimits {
    /// The name that [`charged_tenant`] returns for the request's user.
    pub tenant: String,
    /// Whether the request is exempt: other tenants cannot keep it waiting, and it never gets 429.
    pub is_exempt: bool,
    /// Whether the request waits while its tenant is slow or busy. Health checks and discovery do not.
    pub follows_tenant: bool,
    /// The time at which the request times out, or `None` for a long-running request.
    pub deadline: Option<Instant>,
}

/// Returns the tenant of a user.
///
/// The service accounts of a namespace are one tenant, because its owner can create any number of them. The service accounts
/// of `kube-system` are the cluster's controllers, which must not wait for each other, so each is a tenant of its own.
pub fn tenant(user: &str) -> &str {
    match user.rsplit_once(':') {
        Some(("system:serviceaccount:kube-system", _)) => user,
        Some((namespace, _)) if user.starts_with("system:serviceaccount:") => namespace,
        _ => user,
    }
}

/// Returns the tenant that is charged for a request. A node is charged for all the users that it acts as.
pub fn charged_tenant(user: &UserInfo) -> &str {
    user.impersonating_node.as_deref().unwrap_or_else(|| tenant(&user.name))
}

/// Returns the error of a request that has run out of time.
pub fn timed_out() -> ApiError {
    let message = "request did not complete within requested timeout - context deadline exceeded";
    ApiError::timeout(message, 0)
}

fn overloaded() -> ApiError {
    let message = "Too many large or costly requests at once, please try again later.";
    ApiError::too_many_requests(message, 1)
}

/// The state of one request, which its task shares with the thread that polls it.
struct RunningRequest {
    lanes: Arc<Lanes>,
    limits: RequestLimits,
    slot: busy::Slot,
    /// The tenant's lane. It is looked up when it is first needed, which for most requests is never.
    lane: OnceLock<Arc<Lane>>,
    is_large: AtomicBool,
    is_abandoned: AtomicBool,
    held: Mutex<memory::HeldMemory>,
    /// The size of the object whose write its tenant has been charged for.
    paid_write_bytes: AtomicUsize,
}

/// One poll of a request.
struct PollSlice {
    request: Arc<RunningRequest>,
    /// Whether the poll runs on one of the runtime's shared threads.
    is_shared: bool,
    clock: ProcessorClock,
}

tokio::task_local! {
    static POLL_SLICE: PollSlice;
}

/// The payload with which a request unwinds when nobody waits for it any more.
struct Interrupted;

/// A guard that marks a request as abandoned when its task is dropped, so that the thread that polls it stops.
struct AbandonOnDrop<'a>(&'a RunningRequest);

impl Drop for AbandonOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_abandoned.store(true, Ordering::Relaxed);
    }
}

/// The waker of a heavy request. It notifies the request's task, which schedules the next poll.
#[derive(Default)]
struct WakeSignal(Notify);

impl Wake for WakeSignal {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// The work of a request, in a form that can move between threads.
pub type RequestFuture<T> = BoxFuture<'static, Result<T, ApiError>>;

impl Lanes {
    /// Runs a request to its end. `on_heavy` is called if it leaves the runtime's threads.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        limits: RequestLimits,
        mut handler: RequestFuture<T>,
        on_heavy: impl FnOnce(),
    ) -> Result<T, ApiError> {
        let request = Arc::new(RunningRequest {
            lanes: self.clone(),
            slot: self.busy.slot(&limits.tenant),
            limits,
            lane: OnceLock::new(),
            is_large: AtomicBool::new(false),
            is_abandoned: AtomicBool::new(false),
            held: Mutex::default(),
            paid_write_bytes: AtomicUsize::new(0),
        });
        let mut is_begun = false;
        let mut turn = None;
        let in_progress = self.busy.begin(request.slot);
        self.busy.let_others_begin(request.slot).await;
        let light = poll_fn(|cx| {
            if request.is_heavy() {
                return Poll::Ready(None);
            }
            if turn.is_some() || (request.limits.follows_tenant && self.busy.takes_turns(request.slot)) {
                let _ = ready!(Pin::new(turn.get_or_insert_with(|| self.pacer.request_turn())).poll(cx));
                turn = None;
            }
            is_begun = true;
            request.poll(&mut handler, true, cx).map(Some)
        });
        if let Some(outcome) = light.await {
            return outcome;
        }
        drop(in_progress);
        on_heavy();
        // A request that has begun may already have written, so it is rejected only for the object that it is about to decode.
        let may_reject = !is_begun || request.is_large.load(Ordering::Relaxed);
        Box::pin(request.run_heavy(Box::pin(audit::carry(handler)), may_reject)).await
    }
}

impl RunningRequest {
    fn lane(&self) -> &Arc<Lane> {
        self.lane.get_or_init(|| self.lanes.lane(&self.limits))
    }

    fn is_heavy(&self) -> bool {
        self.is_large.load(Ordering::Relaxed) || (self.limits.follows_tenant && self.lanes.is_slow(&self.limits.tenant))
    }

    async fn run_heavy<T: Send + 'static>(
        self: Arc<Self>,
        mut handler: RequestFuture<T>,
        may_reject: bool,
    ) -> Result<T, ApiError> {
        let lane = self.lane();
        let _abandon = AbandonOnDrop(&self);
        let _in_lane = lane.requests.enter();
        let is_full = usize::try_from(lane.requests.get()).is_ok_and(|count| count > TENANT_REQUESTS_MAX);
        if is_full && may_reject && !self.limits.is_exempt {
            return Err(overloaded());
        }
        self.lanes.metrics.requests.inc();
        let woken = Arc::new(WakeSignal::default());
        loop {
            let turn = self.lanes.turn(lane, self.limits.is_exempt).await?;
            let request = self.clone();
            let waker = Waker::from(woken.clone());
            let polling = tokio::task::spawn_blocking(move || {
                let _turn = turn;
                let _running = request.lanes.metrics.threads.enter();
                match request.poll(&mut handler, false, &mut Context::from_waker(&waker)) {
                    Poll::Ready(outcome) => Ok(outcome),
                    Poll::Pending => Err(handler),
                }
            });
            handler = match polling.await {
                Ok(Ok(outcome)) => return outcome,
                Ok(Err(pending)) => pending,
                Err(failed) if failed.is_panic() => resume_unwind(failed.into_panic()),
                Err(stopping) => return Err(ApiError::internal(stopping)),
            };
            woken.0.notified().await;
        }
    }

    /// Polls the request once, and counts the time against its tenant.
    fn poll<T>(
        self: &Arc<Self>,
        handler: &mut RequestFuture<T>,
        is_shared: bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<T, ApiError>> {
        let slice = PollSlice {
            request: self.clone(),
            is_shared,
            clock: ProcessorClock::start(),
        };
        let (polled, steps) = POLL_SLICE.sync_scope(slice, || {
            let watched = work::watched(checkpoint, || {
                catch_unwind(AssertUnwindSafe(|| handler.as_mut().poll(cx)))
            });
            POLL_SLICE.with(PollSlice::finish);
            watched
        });
        if steps > 0 {
            self.lanes.metrics.steps.add(steps as u64);
        }
        match polled {
            Ok(polled) => polled,
            Err(payload) if payload.is::<Interrupted>() => {
                self.lanes.metrics.ended.inc();
                Poll::Ready(Err(timed_out()))
            }
            Err(payload) => resume_unwind(payload),
        }
    }
}

impl PollSlice {
    fn finish(&self) {
        let took = self.clock.elapsed();
        if self.is_shared {
            self.request.lanes.busy.charge(self.request.slot, took);
        }
        if took > LIGHT_POLL_MAX {
            self.charge();
        }
    }

    /// Counts the processor time of a long poll against the tenant. Returns whether there was any.
    fn charge(&self) -> bool {
        // Large requests leave the shared threads in any case, and say nothing of the tenant's small ones.
        if !self.is_shared && self.request.is_large.load(Ordering::Relaxed) {
            return false;
        }
        let Some(spent) = self.clock.take_if_over(LIGHT_POLL_MAX) else {
            return false;
        };
        self.request.lanes.charge(self.request.lane(), spent);
        true
    }
}

/// Ends the current request if nobody waits for it, and frees the shared thread if it computes for too long.
///
/// It is called every few thousand steps of a request's work.
fn checkpoint(steps: usize) {
    let _ = POLL_SLICE.try_with(|slice| {
        let request = &slice.request;
        request.lanes.metrics.steps.add(steps as u64);
        let is_late = request
            .limits
            .deadline
            .is_some_and(|deadline| Instant::now() >= deadline);
        if is_late || request.is_abandoned.load(Ordering::Relaxed) {
            // Unlike a panic, this prints nothing.
            resume_unwind(Box::new(Interrupted));
        }
        if !(slice.charge() && slice.is_shared) {
            return;
        }
        // Otherwise the tenant's next requests would begin on shared threads too.
        request.lanes.make_slow(request.lane());
        if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
            // A poll cannot move to another thread, but the runtime's other tasks can. The thread that takes them keeps them.
            tokio::task::block_in_place(|| std::thread::sleep(HANDOVER_WAIT));
        }
    });
}

/// Makes the current request heavy, and returns on a thread where it may compute. Outside a request it does nothing.
pub async fn move_off() {
    poll_fn(|cx| {
        let is_shared = POLL_SLICE.try_with(|slice| {
            slice.request.is_large.store(true, Ordering::Relaxed);
            slice.is_shared
        });
        if !is_shared.unwrap_or(false) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests;
