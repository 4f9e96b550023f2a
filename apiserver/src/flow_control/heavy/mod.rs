//! Keeps heavy requests off the runtime's threads, which also serve heartbeats, the datastore and `/readyz`.
//!
//! Every request runs in [`Lanes::run`]. It starts on the thread that received it, and most end there. A request is
//! heavy if it has a large object (`memory`), or if its tenant's requests have lately computed for long (`clock`). It is
//! then polled on blocking threads, in turns that go round the tenants (`lanes`). Light requests take turns
//! too if their tenant has very many (`busy`).
//!
//! Long loops count their steps (`keelson_machinery::work`). There a request ends once its deadline has passed or its
//! client has gone, and a request that proves heavy in the middle of a poll gives the runtime another thread.

mod busy;
mod clock;
mod lanes;
mod memory;

pub use lanes::Lanes;
pub use memory::{hold, make_room, resize, until_sent};

use crate::audit;
use clock::Clock;
use futures::future::BoxFuture;
use keelson_api_common::limits::{LIGHT_POLL_MAX, TENANT_REQUESTS_MAX};
use keelson_machinery::status::ApiError;
use keelson_machinery::work;
use lanes::Lane;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;

/// Time for a new thread to take over the tasks of a shared one.
const HANDOVER_WAIT: Duration = Duration::from_micros(500);

/// Whom a request counts against, and when it ends.
#[derive(Clone)]
pub struct Terms {
    /// See [`tenant`].
    pub tenant: String,
    /// Exempt from flow control: other tenants cannot keep it waiting, and it never gets 429.
    pub is_exempt: bool,
    /// Whether it waits while its tenant is slow or busy. Health checks and discovery do not.
    pub follows_tenant: bool,
    /// None for a stream.
    pub deadline: Option<Instant>,
}

/// The tenant of a user. The service accounts of a namespace are one, since its owner can make any number of them. Those
/// of `kube-system` are the cluster's controllers, and do not wait for each other.
pub fn tenant(user: &str) -> &str {
    match user.rsplit_once(':') {
        Some(("system:serviceaccount:kube-system", _)) => user,
        Some((namespace, _)) if user.starts_with("system:serviceaccount:") => namespace,
        _ => user,
    }
}

/// The error of a request that has run out of time.
pub fn timed_out() -> ApiError {
    let why = "request did not complete within requested timeout - context deadline exceeded";
    ApiError::timeout(why, 0)
}

fn overloaded() -> ApiError {
    let why = "Too many large or costly requests at once, please try again later.";
    ApiError::too_many_requests(why, 1)
}

/// One request, shared by its task and the thread that polls it.
struct Job {
    lanes: Arc<Lanes>,
    terms: Terms,
    slot: busy::Slot,
    /// Looked up when it is first needed, which for most requests is never.
    lane: OnceLock<Arc<Lane>>,
    is_large: AtomicBool,
    is_abandoned: AtomicBool,
    held: Mutex<memory::Held>,
}

/// One poll of a request.
struct Stretch {
    job: Arc<Job>,
    /// Whether it runs on one of the runtime's threads.
    is_shared: bool,
    clock: Clock,
}

tokio::task_local! {
    static STRETCH: Stretch;
}

/// What a request unwinds with when nobody waits for it any more.
struct Ended;

/// Tells the thread that polls a request that its task is gone.
struct Abandon<'a>(&'a Job);

impl Drop for Abandon<'_> {
    fn drop(&mut self) {
        self.0.is_abandoned.store(true, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

type Serve<T> = BoxFuture<'static, Result<T, ApiError>>;

impl Lanes {
    /// Runs a request to its end. `on_heavy` is called if it leaves the runtime's threads.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        terms: Terms,
        mut serve: Serve<T>,
        on_heavy: impl FnOnce(),
    ) -> Result<T, ApiError> {
        let job = Arc::new(Job {
            lanes: self.clone(),
            slot: self.busy.slot(&terms.tenant),
            terms,
            lane: OnceLock::new(),
            is_large: AtomicBool::new(false),
            is_abandoned: AtomicBool::new(false),
            held: Mutex::default(),
        });
        let (mut is_begun, mut turn, in_progress) = (false, None, self.busy.begin(job.slot));
        self.busy.let_others_begin(job.slot).await;
        let light = poll_fn(|cx| {
            if job.is_heavy() {
                return Poll::Ready(None);
            }
            if turn.is_some() || (job.terms.follows_tenant && self.busy.takes_turns(job.slot)) {
                let _ = ready!(Pin::new(turn.get_or_insert_with(|| self.pacer.ask())).poll(cx));
                turn = None;
            }
            is_begun = true;
            job.poll(&mut serve, true, cx).map(Some)
        });
        if let Some(outcome) = light.await {
            return outcome;
        }
        drop(in_progress);
        on_heavy();
        // One that has begun may have written, and is refused only for the object that it is about to decode.
        let may_refuse = !is_begun || job.is_large.load(Ordering::Relaxed);
        Box::pin(job.run_heavy(Box::pin(audit::carry(serve)), may_refuse)).await
    }
}

impl Job {
    fn lane(&self) -> &Arc<Lane> {
        self.lane.get_or_init(|| self.lanes.of(&self.terms))
    }

    fn is_heavy(&self) -> bool {
        self.is_large.load(Ordering::Relaxed) || (self.terms.follows_tenant && self.lanes.is_slow(&self.terms.tenant))
    }

    async fn run_heavy<T: Send + 'static>(
        self: Arc<Self>,
        mut serve: Serve<T>,
        may_refuse: bool,
    ) -> Result<T, ApiError> {
        let (lane, _abandon) = (self.lane(), Abandon(&self));
        let _in_lane = lane.requests.enter();
        let is_full = usize::try_from(lane.requests.get()).is_ok_and(|count| count > TENANT_REQUESTS_MAX);
        if is_full && may_refuse && !self.terms.is_exempt {
            return Err(overloaded());
        }
        self.lanes.metrics.requests.inc();
        let woken = Arc::new(Woken::default());
        loop {
            let turn = self.lanes.turn(lane, self.terms.is_exempt).await?;
            let (job, waker) = (self.clone(), Waker::from(woken.clone()));
            let polling = tokio::task::spawn_blocking(move || {
                let (_turn, _running) = (turn, job.lanes.metrics.threads.enter());
                match job.poll(&mut serve, false, &mut Context::from_waker(&waker)) {
                    Poll::Ready(outcome) => Ok(outcome),
                    Poll::Pending => Err(serve),
                }
            });
            serve = match polling.await {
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
        serve: &mut Serve<T>,
        is_shared: bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<T, ApiError>> {
        let stretch = Stretch {
            job: self.clone(),
            is_shared,
            clock: Clock::start(),
        };
        let (polled, steps) = STRETCH.sync_scope(stretch, || {
            let watched = work::watched(checkpoint, || {
                catch_unwind(AssertUnwindSafe(|| serve.as_mut().poll(cx)))
            });
            STRETCH.with(Stretch::finish);
            watched
        });
        if steps > 0 {
            self.lanes.metrics.steps.add(steps as u64);
        }
        match polled {
            Ok(polled) => polled,
            Err(payload) if payload.is::<Ended>() => {
                self.lanes.metrics.ended.inc();
                Poll::Ready(Err(timed_out()))
            }
            Err(payload) => resume_unwind(payload),
        }
    }
}

impl Stretch {
    fn finish(&self) {
        let took = self.clock.elapsed();
        if self.is_shared {
            self.job.lanes.busy.charge(self.job.slot, took);
        }
        if took > LIGHT_POLL_MAX {
            self.charge();
        }
    }

    /// Counts the processor time of a long stretch against the tenant. Returns whether there was any.
    fn charge(&self) -> bool {
        // Large requests leave the shared threads in any case, and say nothing of the tenant's small ones.
        if !self.is_shared && self.job.is_large.load(Ordering::Relaxed) {
            return false;
        }
        let spent = self.clock.take_if_over(LIGHT_POLL_MAX);
        spent
            .inspect(|spent| self.job.lanes.charge(self.job.lane(), *spent))
            .is_some()
    }
}

/// Called every few thousand steps of a request's work.
fn checkpoint(steps: usize) {
    let _ = STRETCH.try_with(|stretch| {
        let job = &stretch.job;
        job.lanes.metrics.steps.add(steps as u64);
        let is_late = job.terms.deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if is_late || job.is_abandoned.load(Ordering::Relaxed) {
            // Unlike a panic, this prints nothing.
            resume_unwind(Box::new(Ended));
        }
        if !(stretch.charge() && stretch.is_shared) {
            return;
        }
        // Or the tenant's next requests would begin on shared threads too.
        job.lanes.make_slow(job.lane());
        if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
            // A poll cannot move to another thread, but the runtime's other tasks can. The thread that takes them keeps them.
            tokio::task::block_in_place(|| std::thread::sleep(HANDOVER_WAIT));
        }
    });
}

/// Makes the current request heavy, and returns on a thread where it may compute. Outside a request it does nothing.
pub async fn move_off() {
    poll_fn(|cx| {
        let is_shared = STRETCH.try_with(|stretch| {
            stretch.job.is_large.store(true, Ordering::Relaxed);
            stretch.is_shared
        });
        if !is_shared.unwrap_or(false) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The tenant of a stream, whose work goes on after its request has returned.
#[derive(Clone)]
pub struct Tenant(Arc<Lanes>, Terms);

impl Tenant {
    /// That of the current request.
    pub fn current() -> Option<Tenant> {
        let of = |stretch: &Stretch| Tenant(stretch.job.lanes.clone(), stretch.job.terms.clone());
        STRETCH.try_with(of).ok()
    }

    /// Runs a piece of the stream's work like a request.
    pub async fn run<T: Send + 'static>(self, work: Serve<T>) -> Result<T, ApiError> {
        self.0.run(self.1, work, || {}).await
    }
}

#[cfg(test)]
mod tests;
