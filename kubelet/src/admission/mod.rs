//! Whether a pod that was bound here may run here (upstream: pkg/kubelet/lifecycle, pkg/kubelet/allocation).
//!
//! The scheduler has looked already, but pods may be bound by hand, or by another scheduler. What admitted pods hold is
//! kept here until their containers have ended. After a restart it is rebuilt from the pods' statuses.
mod checks;
mod ledger;
mod preemption;
mod sysctls;

pub use sysctls::with_dots;

use crate::cgroups::Cgroups;
use crate::eviction::Pressure;
use crate::node::machine::Machine;
use crate::options::Options;
use crate::pod::PodExt;
use crate::pod::resources::{self, is_critical};
use k8s_openapi::api::core::v1::{Node, Pod};
use keelson_pods::Qos;
use ledger::{Amounts, Held, Ledger, Shortage};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Why not: one word, and a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: String,
    pub message: String,
}

impl Refusal {
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Refusal {
            reason: reason.into(),
            message: message.into(),
        }
    }

    fn predicate(name: &str, why: &str) -> Self {
        Refusal::new(name, format!("Predicate {name} failed: {why}"))
    }
}

/// A place in the order of admission. Dropping it lets the next pod go on.
pub struct Turn {
    previous: Option<CancellationToken>,
    _own: DropGuard,
}

impl Turn {
    pub async fn wait(&self) {
        if let Some(previous) = &self.previous {
            previous.cancelled().await;
        }
    }
}

/// The pods that must end before an admitted one starts. Usually there are none.
#[derive(Default)]
pub struct Preemption {
    /// Their uids.
    pub victims: Vec<String>,
    /// The first resource that is short.
    pub resource: String,
    /// The longest of their grace periods, and time to clean up.
    pub wait_max: Duration,
}

const CLEANUP_SECONDS: u64 = 10;

pub struct Admission {
    ledger: Mutex<Ledger>,
    last_turn: Mutex<Option<CancellationToken>>,
    pressures: Mutex<Vec<Pressure>>,
    shutting_down: AtomicBool,
    allocatable: Amounts,
    allowed_sysctls: Vec<String>,
    kernel: String,
    cgroups: Cgroups,
    wake: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Admission {
    /// `wake` is called with the uid of a pod whose resize fits now.
    pub fn new(options: &Options, machine: &Machine, cgroups: Cgroups, wake: Arc<dyn Fn(&str) + Send + Sync>) -> Self {
        let free = machine.allocatable(options);
        let allocatable = [
            ("pods", i64::from(options.pods_max)),
            ("cpu", free.cpu_milli),
            ("memory", free.memory_bytes),
            ("ephemeral-storage", free.ephemeral_storage_bytes),
        ];
        let allocatable = allocatable.map(|(name, amount)| (name.to_owned(), amount));
        let huge_pages = machine.huge_pages.iter().map(|pool| (pool.resource(), pool.bytes));
        Admission {
            ledger: Mutex::default(),
            last_turn: Mutex::default(),
            pressures: Mutex::default(),
            shutting_down: AtomicBool::new(false),
            allocatable: allocatable.into_iter().chain(huge_pages).collect(),
            allowed_sysctls: options.allowed_unsafe_sysctls.clone(),
            kernel: machine.kernel_version.clone(),
            cgroups,
            wake,
        }
    }

    /// The place behind all pods that have arrived so far.
    pub fn enqueue(&self) -> Turn {
        let own = CancellationToken::new();
        Turn {
            previous: self.last_turn.lock().replace(own.clone()),
            _own: own.drop_guard(),
        }
    }

    /// Whether the pod is admitted and has not ended.
    pub fn holds(&self, uid: &str) -> bool {
        self.ledger.lock().pods.contains_key(uid)
    }

    /// The admitted pods that have not ended, with the resources allocated to them.
    pub fn active_pods(&self) -> Vec<Arc<Pod>> {
        self.ledger.lock().pods.values().map(|held| held.pod.clone()).collect()
    }

    pub fn pressures(&self) -> Vec<Pressure> {
        self.pressures.lock().clone()
    }

    /// Returns the previous ones.
    pub fn set_pressures(&self, pressures: Vec<Pressure>) -> Vec<Pressure> {
        std::mem::replace(&mut self.pressures.lock(), pressures)
    }

    pub fn is_shutting_down(&self) -> bool {
        self.shutting_down.load(Ordering::SeqCst)
    }

    /// Returns whether that is a change.
    pub fn set_shutting_down(&self, value: bool) -> bool {
        self.shutting_down.swap(value, Ordering::SeqCst) != value
    }

    /// Records the resources of a pod that runs here already, and withdraws its deferred resize.
    pub fn adopt(&self, pod: &Arc<Pod>) {
        let mut ledger = self.ledger.lock();
        ledger.withdraw(pod.uid());
        ledger.hold(Held::of(pod));
        self.settle(ledger);
    }

    /// Takes in a new pod, or says why it may not run here.
    pub fn admit(&self, pod: &Arc<Pod>, node: &Node) -> Result<Preemption, Refusal> {
        if self.is_shutting_down() {
            return Err(Refusal::new(
                "NodeShutdown",
                "Pod was rejected as the node is shutting down.",
            ));
        }
        crate::limits::check_pod(pod).map_err(|why| Refusal::new("PodTooLarge", why))?;
        checks::pressure(pod, &self.pressures())?;
        sysctls::check(pod, &self.allowed_sysctls, &self.kernel).map_err(|why| Refusal::new("SysctlForbidden", why))?;
        checks::operating_system(pod)?;
        checks::app_armor(pod, || {
            std::fs::read("/sys/module/apparmor/parameters/enabled").is_ok_and(|text| text.starts_with(b"Y"))
        })?;
        let wants = Held::of(pod);
        let mut ledger = self.ledger.lock();
        let shortages = ledger.shortages(&wants, &self.allocatable_for(pod, node));
        if let Some(shortage) = shortages.first().filter(|_| !is_critical(pod)) {
            return Err(shortage.refusal.clone());
        }
        checks::placement(pod, node)?;
        ledger.check_ports(&wants)?;
        let preemption = preempt(&mut ledger, pod, &shortages)?;
        ledger.hold(wants);
        self.settle(ledger);
        Ok(preemption)
    }

    /// An extended resource that the Node does not list belongs to the cluster, and is not checked.
    /// A size of huge pages that the machine lacks is.
    fn allocatable_for(&self, pod: &Pod, node: &Node) -> Amounts {
        let listed = node
            .status
            .iter()
            .flat_map(|status| status.allocatable.iter().flatten());
        let extended = listed
            .filter(|(name, _)| name.contains('/') && !crate::devices::comes_from_claim(pod, name))
            .map(|(name, amount)| (name.clone(), resources::parse(amount).value()));
        let mut lacking = crate::pod::huge_pages::requested(pod);
        lacking.retain(|name| self.allocatable.iter().all(|(known, _)| known != name));
        let lacking = lacking.into_iter().map(|name| (name, 0));
        self.allocatable
            .iter()
            .cloned()
            .chain(extended)
            .chain(lacking)
            .collect()
    }

    /// Allocates the resources of `wanted` to a pod that has those of `current`, or says why not: `Infeasible` for
    /// ever, `Deferred` until there is room.
    pub fn resize(&self, current: &Arc<Pod>, wanted: &Arc<Pod>) -> Result<(), Refusal> {
        let wants = Held::of(wanted);
        let mut resizable = self
            .allocatable
            .iter()
            .filter(|(name, _)| name == "cpu" || name == "memory");
        if let Some((name, capacity)) = resizable.rfind(|(name, capacity)| wants.request(name) > *capacity) {
            self.adopt(current);
            let requested = wants.request(name);
            let message =
                format!("Node didn't have enough capacity: {name}, requested: {requested}, capacity: {capacity}");
            return Err(Refusal::new("Infeasible", message));
        }
        let mut ledger = self.ledger.lock();
        let shortage = ledger.shortages(&wants, &self.allocatable).into_iter().next();
        if shortage.is_some() {
            // Room may have been granted for an earlier wish.
            ledger.hold(Held::of(current));
            ledger.defer(wants);
        } else {
            ledger.withdraw(wanted.uid());
            ledger.hold(wants);
        }
        self.settle(ledger);
        shortage.map_or(Ok(()), |shortage| {
            Err(Refusal::new("Deferred", shortage.refusal.message))
        })
    }

    /// The pod's containers have ended.
    pub fn release(&self, uid: &str) {
        let mut ledger = self.ledger.lock();
        ledger.withdraw(uid);
        if ledger.pods.remove(uid).is_some() {
            self.settle(ledger);
        }
    }

    /// Follows each change: deferred resizes may fit, and the Burstable cgroup weighs as much as its pods request.
    fn settle(&self, mut ledger: MutexGuard<'_, Ledger>) {
        let granted = ledger.grant_deferred(&self.allocatable);
        let burstable = ledger.pods.values().filter(|held| held.qos == Qos::Burstable);
        self.cgroups
            .weigh_burstable(burstable.map(|held| held.request("cpu")).fold(0, i64::saturating_add));
        if self.cgroups.protects_memory {
            let requested = |qos| {
                ledger
                    .pods
                    .values()
                    .filter(|held| held.qos == qos)
                    .map(|held| held.request("memory"))
                    .fold(0, i64::saturating_add)
            };
            self.cgroups
                .protect_classes(requested(Qos::Guaranteed), requested(Qos::Burstable));
        }
        drop(ledger);
        granted.iter().for_each(|uid| (self.wake)(uid));
    }
}

fn preempt(ledger: &mut Ledger, pod: &Pod, shortages: &[Shortage]) -> Result<Preemption, Refusal> {
    let Some(first) = shortages.first() else {
        return Ok(Preemption::default());
    };
    let missing = shortages.iter().map(|s| (s.resource.clone(), s.missing)).collect();
    let victims = preemption::victims(pod, ledger.pods.values(), &missing).map_err(|left| {
        let left: Vec<_> = left
            .iter()
            .map(|(name, amount)| format!("(res: {name}, q: {amount}), "))
            .collect();
        let message = format!(
            "Unexpected error while attempting to recover from admission failure: preemption: error finding a set of \
             pods to preempt: no set of running pods found to reclaim resources: [{}]",
            left.concat()
        );
        Refusal::new("UnexpectedAdmissionError", message)
    })?;
    let grace = victims.iter().map(|held| held.pod.grace_seconds()).fold(0, i64::max);
    let victims: Vec<String> = victims.iter().map(|held| held.pod.uid().to_owned()).collect();
    for uid in &victims {
        ledger.withdraw(uid);
        ledger.pods.entry(uid.clone()).and_modify(Held::give_up_resources);
    }
    Ok(Preemption {
        victims,
        resource: first.resource.clone(),
        wait_max: Duration::from_secs(grace.unsigned_abs() + CLEANUP_SECONDS),
    })
}
