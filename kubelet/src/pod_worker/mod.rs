//! One task owns one pod, from the moment it is bound here until its API object is gone (upstream:
//! pkg/kubelet/pod_workers.go).
//!
//! The loop: look at the runtime, plan, do, look again; when there is nothing to do, report and wait for the next
//! word of the API, the runtime, a probe, an object it refers to, or the clock.
//!
//! Cancellation: a worker dropped at any point leaves the runtime's state as it is; the next one adopts it.
mod admit;
mod adopt;
mod container;
mod crash_loop;
mod create;
mod devices;
mod ending;
mod handle;
mod hooks;
mod image_volumes;
mod kill;
mod mounts;
pub mod network_gate;
mod plan;
mod readiness;
mod refuse;
mod resize;
mod restart_all;
mod sandbox;
pub mod stop_all;
mod sync;
mod terminate;
mod volumes;

use crate::admission::Turn;
use crate::agent::Agent;
use crate::cri::PodView;
use crate::devices::health::{self, DeviceStatuses};
use crate::pod::{PodExt, all_containers, is_static};
use crate::probes::ProbeSet;
use crate::status::{self, Context, Messages, Resize, StatusWriter};
use crate::trace;
use crash_loop::{CrashLoops, Subject};
use handle::{Desired, Progress};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use resize::Resizing;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

pub use ending::{Cause, Ending};
pub use handle::WorkerHandle;
pub use kill::kill_orphan;
pub use sandbox::log_dir;

/// When to look again without being told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// Something was done: look again at once.
    Again,
    Wait(Option<Instant>),
    /// The pod is gone.
    Done,
}

/// A start that failed is not tried again before then, unless the container is changed.
struct Hold {
    subject: Subject,
    until: Instant,
}

struct Worker {
    agent: Arc<Agent>,
    desired: watch::Receiver<Desired>,
    wake: Arc<Notify>,
    progress: Arc<Progress>,
    turn: Option<Turn>,
    /// When a new pod arrived, until it runs.
    arrived: Option<Instant>,
    /// The span that has brought it here.
    cause: Option<keelson_trace::Context>,
    writer: StatusWriter,
    probes: ProbeSet,
    context: Context,
    messages: Messages,
    last_status: PodStatus,
    last_view: PodView,
    last_revision: u64,
    /// When the last full look wanted the next one.
    last_until: Option<Instant>,
    crash_loops: CrashLoops,
    /// By container name.
    holds: HashMap<String, Hold>,
    /// Containers that were ended to be started again, by id.
    to_restart: HashSet<String>,
    resizing: Resizing,
    adopted: bool,
    cgroup_ready: bool,
    volumes: volumes::VolumeState,
    sandbox_failures: u32,
    /// The last step made a sandbox, which may yet turn out to be of no use.
    sandbox_is_new: bool,
    devices_failing_since: Option<Instant>,
    device_statuses: DeviceStatuses,
    torn_down: bool,
}

/// A runtime or API that fails is asked again after this.
const RETRY: Duration = Duration::from_secs(1);
/// The termination messages of all containers together.
const POD_MESSAGE_BYTES_MAX: usize = 12 << 10;

impl Worker {
    fn new(agent: Arc<Agent>, handle: &WorkerHandle, turn: Option<Turn>) -> Self {
        let desired = handle.desired.subscribe();
        let pod = desired.borrow().pod.clone();
        let writer = StatusWriter::new(agent.clone(), &pod);
        let last_status = pod.status.clone().unwrap_or_default();
        let known = last_status.start_time.as_ref().map(|t| t.0);
        // A pod that was over before it came here has never started.
        let started_at = known.or_else(|| (!pod.over()).then(Timestamp::now));
        Worker {
            crash_loops: CrashLoops::up_to(agent.options.restart_delay_max),
            agent,
            desired,
            wake: handle.wake.clone(),
            progress: handle.progress.clone(),
            arrived: turn.as_ref().map(|_| Instant::now()),
            cause: None,
            turn,
            writer,
            probes: ProbeSet::default(),
            context: Context {
                started_at,
                failure: ending::resumed(&pod),
                ..Default::default()
            },
            messages: Messages::new(),
            last_status,
            last_view: PodView::default(),
            last_revision: 0,
            last_until: None,
            holds: HashMap::new(),
            to_restart: HashSet::new(),
            resizing: Resizing::default(),
            adopted: false,
            cgroup_ready: false,
            volumes: Default::default(),
            sandbox_failures: 0,
            sandbox_is_new: false,
            devices_failing_since: None,
            device_statuses: DeviceStatuses::new(),
            torn_down: false,
        }
    }

    async fn run(mut self) {
        let uid = self.desired.borrow().pod.uid().to_owned();
        let pod = self.desired.borrow().pod.clone();
        if keelson_trace::is_enabled() && self.arrived.is_some() && !is_static(&pod) {
            self.cause = Box::pin(trace::cause(&self.agent.client, &pod)).await;
        }
        drop(pod);
        let mut woken = true;
        loop {
            let desired = self.desired.borrow_and_update().clone();
            let ended_by_others = desired.pod.over() && !self.context.terminal;
            let only_status = !woken && self.adopted && desired.revision == self.last_revision && !ended_by_others;
            self.last_revision = desired.revision;
            let next = if only_status {
                // A condition of someone else's may be a readiness gate.
                let view = self.last_view.clone();
                self.report(&self.as_agreed(&desired.pod), &view);
                Next::Wait(self.last_until)
            } else {
                self.step(&desired).await
            };
            let until = match next {
                Next::Again => {
                    woken = true;
                    continue;
                }
                Next::Done => break,
                Next::Wait(until) => until,
            };
            self.last_until = until;
            woken = self.wait(until).await;
        }
        self.agent.objects.set(&uid, &std::collections::BTreeSet::new());
        self.agent.tokens.forget(&uid);
        self.agent.pod_certificates.forget(&uid);
        self.agent.trust_bundles.forget(&uid);
        self.agent.probes.forget_pod(&uid);
        self.agent.stats.forget(&uid);
        self.agent.metrics.forget(&uid);
        tracing::debug!(uid, "the pod is gone");
    }

    /// Returns whether more than a word of the API ended the wait.
    async fn wait(&mut self, until: Option<Instant>) -> bool {
        let timer = async {
            match until {
                Some(at) => tokio::time::sleep_until(at.into()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = self.desired.changed() => {
                if changed.is_err() {
                    // The manager is gone: so is the agent.
                    std::future::pending::<()>().await;
                }
                false
            }
            () = self.wake.notified() => true,
            () = timer => true,
        }
    }

    async fn step(&mut self, desired: &Desired) -> Next {
        let pod = &desired.pod;
        self.check_deadline(pod);
        if let Some(ending) = &desired.ending {
            self.accept_ending(pod, ending);
        }
        if desired.must_stop() || self.has_outcome(pod) {
            self.turn = None;
            return trace::pod_step("syncTerminatingPod", pod, None)
                .around(self.terminate(desired))
                .await;
        }
        if self.turn.is_some() || !self.agent.admission.holds(pod.uid()) {
            self.admit(pod).await;
            return Next::Again;
        }
        let operation = if self.arrived.is_some() { "create" } else { "sync" };
        let durations = self.agent.metrics.pod_worker.with(&[operation]);
        let _timer = durations.time();
        let span = trace::pod_step("syncPod", pod, self.arrived.and(self.cause));
        span.with("k8s.pod.update_type", operation).around(self.sync(pod)).await
    }

    /// activeDeadlineSeconds ends the pod, however well it does.
    fn check_deadline(&mut self, pod: &Pod) {
        if !self.has_outcome(pod) && self.deadline(pod).is_some_and(|d| d <= Timestamp::now()) {
            let message = "Pod was active on the node longer than the specified deadline";
            self.agent.normal(pod, None, "DeadlineExceeded", message);
            self.context.failure = Some(("DeadlineExceeded".to_owned(), message.to_owned()));
        }
    }

    fn deadline(&self, pod: &Pod) -> Option<Timestamp> {
        let seconds = pod.spec().active_deadline_seconds?;
        self.context
            .started_at?
            .checked_add(jiff::SignedDuration::from_secs(seconds))
            .ok()
    }

    /// Computes the status and has it written.
    fn report(&mut self, pod: &Pod, view: &PodView) {
        self.read_messages(pod, view);
        self.mark_stopped_as_waiting(pod, view);
        self.context.resize = Resize {
            pending: self.resizing.pending.clone(),
            in_progress: self.resizing.progress_in(view),
        };
        let mirror = self.desired.borrow().mirror.clone();
        if let Some(since) = mirror.as_ref().and_then(|m| m.status.as_ref()?.start_time.clone()) {
            // The static pod may be older than this kubelet.
            self.last_status.start_time = Some(since);
        }
        let status = status::compute(&self.agent, pod, view, &self.context, &self.messages, &self.last_status);
        // A pod that has ended keeps the last health of the devices that it had, which may be why it failed.
        self.device_statuses.extend(health::of_pod(&self.agent, pod));
        self.agent.metrics.count_terminations(pod, &self.last_status, &status);
        if self.agent.options.features.has(keelson_upstream::Gate::PodsAPI) {
            self.agent
                .pod_feed
                .publish(self.desired.borrow().pod.clone(), &status, &self.device_statuses);
        }
        if is_static(pod) {
            *self.progress.status.lock() = Some(Box::new(status.clone()));
            if let Some(mirror) = &mirror {
                self.writer.set(mirror, &status, &self.device_statuses);
            }
        } else {
            self.writer.set(pod, &status, &self.device_statuses);
        }
        if let Some(arrived) = self.arrived.take_if(|_| status.phase.as_deref() == Some("Running")) {
            self.agent
                .metrics
                .pod_start
                .with(&[])
                .observe_seconds(arrived.elapsed());
        }
        self.last_status = status;
        self.last_view = view.clone();
    }

    fn read_messages(&mut self, pod: &Pod, view: &PodView) {
        let share = POD_MESSAGE_BYTES_MAX / all_containers(pod).count().max(1);
        for c in view.containers.iter().filter(|c| c.exited()) {
            if !self.messages.contains_key(&c.id) {
                let mut message = crate::logs::termination_message(c);
                message.truncate(message.floor_char_boundary(share));
                self.messages.insert(c.id.clone(), message);
            }
        }
        self.messages
            .retain(|id, _| view.containers.iter().any(|c| &c.id == id));
    }

    /// Resolves when the pod is to stop: what may take long is given up then.
    fn interrupted(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut desired = self.desired.clone();
        async move {
            if desired.wait_for(Desired::must_stop).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// The earlier of two moments that may not be.
fn earlier(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

/// A moment of the wall clock as one to wait for.
fn instant_of(t: Timestamp) -> Instant {
    let left = t.duration_since(Timestamp::now());
    Instant::now() + Duration::try_from(left).unwrap_or(Duration::ZERO)
}
