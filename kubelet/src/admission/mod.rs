//! Whether a pod that was bound here may run here (upstream: pkg/kubelet/lifecycle, pkg/kubelet/allocation).
//!
//! The scheduler has looked already, but pods may be bound by hand, or by another scheduler. What admitted pods hold is
//! kept here until their containers have ended.
mod sysctls;

pub use sysctls::with_dots;

use crate::cgroups::Cgroups;
use crate::node::machine::{Allocatable, Machine};
use crate::options::Options;
use crate::pod::PodExt;
use crate::pod::resources::{is_critical, pod_amounts, pod_request};
use k8s_openapi::api::core::v1::Pod;
use keelson_pods::Qos;
use keelson_pods::ports::{HostPort, host_ports};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Why not: one word, and a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: String,
    pub message: String,
}

impl Refusal {
    fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Refusal {
            reason: reason.into(),
            message: message.into(),
        }
    }
}

/// What one pod asks for: name, amount.
const RESOURCES: [&str; 5] = ["cpu", "memory", "ephemeral-storage", "hugepages-1Gi", "hugepages-2Mi"];
type Requests = [i64; RESOURCES.len()];

struct Held {
    requests: Requests,
    burstable: bool,
    ports: Vec<HostPort>,
}

fn held(pod: &Pod) -> Held {
    let a = pod_amounts(pod);
    let other = |name: &str| pod_request(pod, name);
    Held {
        requests: [
            a.cpu_request_milli,
            a.memory_request,
            other("ephemeral-storage"),
            other("hugepages-1Gi"),
            other("hugepages-2Mi"),
        ],
        burstable: Qos::of(pod) == Qos::Burstable,
        ports: host_ports(pod),
    }
}

#[derive(Default)]
struct Ledger {
    /// By uid.
    pods: BTreeMap<String, Held>,
    /// Pods whose resize waits for room.
    waiting: BTreeSet<String>,
}

pub struct Admission {
    ledger: Mutex<Ledger>,
    capacity: Requests,
    pods_max: usize,
    allowed_sysctls: Vec<String>,
    kernel: String,
    cgroups: Cgroups,
    wake: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Admission {
    /// `wake` is called with the uid of a pod whose resize may fit now.
    pub fn new(options: &Options, machine: &Machine, cgroups: Cgroups, wake: Arc<dyn Fn(&str) + Send + Sync>) -> Self {
        let Allocatable {
            cpu_milli,
            memory_bytes,
            ephemeral_storage_bytes,
        } = machine.allocatable(&options.reserved);
        Admission {
            ledger: Mutex::default(),
            // The node offers no huge pages.
            capacity: [cpu_milli, memory_bytes, ephemeral_storage_bytes, 0, 0],
            pods_max: usize::try_from(options.pods_max).unwrap_or(usize::MAX),
            allowed_sysctls: options.allowed_unsafe_sysctls.clone(),
            kernel: machine.kernel_version.clone(),
            cgroups,
            wake,
        }
    }

    /// Takes in a pod that runs here already, with the resources that were agreed then.
    pub fn adopt(&self, pod: &Pod) {
        let mut ledger = self.ledger.lock();
        ledger.pods.insert(pod.uid().to_owned(), held(pod));
        self.share_out(&ledger);
    }

    /// Takes in a new pod, or says why it may not run here.
    pub fn admit(&self, pod: &Pod) -> Result<(), Refusal> {
        if pod.spec().os.as_ref().is_some_and(|os| os.name != "linux") {
            let message = "Failed to admit pod as the OS field doesn't match node OS";
            return Err(Refusal::new("PodOSNotSupported", message));
        }
        sysctls::check(pod, &self.allowed_sysctls, &self.kernel).map_err(|why| Refusal::new("SysctlForbidden", why))?;
        let mut ledger = self.ledger.lock();
        let wants = held(pod);
        // The node's own services come first, whoever else is here.
        if !is_critical(pod) {
            self.fits(&ledger, pod.uid(), &wants.requests)?;
        }
        let others = ledger.pods.iter().filter(|(uid, _)| *uid != pod.uid());
        let mut taken = others.flat_map(|(_, other)| &other.ports);
        if taken.any(|port| wants.ports.iter().any(|wanted| wanted.conflicts_with(port))) {
            let message = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports";
            return Err(Refusal::new("NodePorts", message));
        }
        ledger.pods.insert(pod.uid().to_owned(), wants);
        self.share_out(&ledger);
        Ok(())
    }

    /// Takes in other resources of an admitted pod, or says why not: `Infeasible` for ever, `Deferred` until there is
    /// room.
    pub fn resize(&self, pod: &Pod) -> Result<(), Refusal> {
        let wants = held(pod);
        let mut ledger = self.ledger.lock();
        ledger.waiting.remove(pod.uid());
        for i in [1, 0] {
            if wants.requests[i] > self.capacity[i] {
                let message = format!(
                    "Node didn't have enough capacity: {}, requested: {}, capacity: {}",
                    RESOURCES[i], wants.requests[i], self.capacity[i]
                );
                return Err(Refusal::new("Infeasible", message));
            }
        }
        if let Err(refusal) = self.fits(&ledger, pod.uid(), &wants.requests) {
            ledger.waiting.insert(pod.uid().to_owned());
            return Err(Refusal::new("Deferred", refusal.message));
        }
        ledger.pods.insert(pod.uid().to_owned(), wants);
        self.share_out(&ledger);
        self.tell_waiting(ledger);
        Ok(())
    }

    /// The pod's containers have ended.
    pub fn release(&self, uid: &str) {
        let mut ledger = self.ledger.lock();
        ledger.waiting.remove(uid);
        if ledger.pods.remove(uid).is_some() {
            self.share_out(&ledger);
            self.tell_waiting(ledger);
        }
    }

    /// There may be room for others now.
    fn tell_waiting(&self, ledger: MutexGuard<'_, Ledger>) {
        let waiting = ledger.waiting.clone();
        drop(ledger);
        for uid in waiting {
            (self.wake)(&uid);
        }
    }

    fn fits(&self, ledger: &Ledger, uid: &str, wants: &Requests) -> Result<(), Refusal> {
        let refuse = |name: &str, requested: i64, used: i64, capacity: i64| {
            let message = format!(
                "Node didn't have enough resource: {name}, requested: {requested}, used: {used}, capacity: {capacity}"
            );
            Err(Refusal::new(format!("OutOf{name}"), message))
        };
        let others = || ledger.pods.iter().filter(|(other, _)| *other != uid).map(|(_, h)| h);
        let count = others().count();
        if count >= self.pods_max {
            let number = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
            return refuse("pods", 1, number(count), number(self.pods_max));
        }
        for (i, name) in RESOURCES.iter().enumerate() {
            let used = others().map(|h| h.requests[i]).fold(0, i64::saturating_add);
            if wants[i] > 0 && wants[i] > self.capacity[i].saturating_sub(used) {
                return refuse(name, wants[i], used, self.capacity[i]);
            }
        }
        Ok(())
    }

    /// Burstable pods share a cgroup, which weighs as much as all of them ask for.
    fn share_out(&self, ledger: &Ledger) {
        let burstable = ledger.pods.values().filter(|h| h.burstable);
        let cpu_milli = burstable.map(|h| h.requests[0]).fold(0, i64::saturating_add);
        self.cgroups.weigh_burstable(cpu_milli);
    }
}
