//! Holds a pod's containers back until the rules for its addresses are in the kernel.

use crate::inventory::Sandboxes;
use crate::pod::Pod;
use crate::policy::Selector;
use k8s_openapi::api::core::v1 as api;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use keelson_client::Store;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// How long a pod that no policy selects waits for the engine. It waits at all so that isolated pods accept its first
/// connection.
const PATIENCE: Duration = Duration::from_secs(1);

/// What the kubelet and the engine of one node share. It outlives restarts of either.
#[derive(Default)]
pub struct Gate {
    state: Mutex<State>,
    /// Tells the engine that there is work.
    pub(crate) wake: Arc<Notify>,
    progress: Notify,
}

#[derive(Default)]
struct State {
    sandboxes: Sandboxes,
    /// Counts changes of the sandboxes and requests to catch up.
    generation: u64,
    /// The generation that the kernel's rules reflect.
    written: u64,
    /// The uids for which the kernel's rules were written, by local address.
    owners: HashMap<IpAddr, String>,
    /// The last known policies; `None` until they were read once.
    policies: Option<Store<NetworkPolicy>>,
}

impl State {
    /// Whether no policy selects the pod, and the kernel holds no other pod's rules for its addresses.
    fn needs_no_rules(&self, uid: &str) -> bool {
        let Some(policies) = &self.policies else { return false };
        self.sandboxes
            .iter()
            .filter(|(_, pod)| pod.uid == uid)
            .all(|(ip, pod)| {
                let selected = policies
                    .list_namespace(&pod.namespace)
                    .iter()
                    .any(|p| Selector::of_policy(p).matches(&pod.labels))
                    || !policies.unreadable_in(&pod.namespace).is_empty();
                !selected && self.owners.get(ip).is_none_or(|owner| owner == uid)
            })
    }
}

impl Gate {
    /// Records the addresses of a pod's sandbox; none once that is stopped. Until then the pod stays isolated, even if its
    /// object is deleted.
    pub fn set_addresses(&self, pod: &api::Pod, ips: Vec<IpAddr>) {
        let uid = pod.metadata.uid.as_deref().unwrap_or_default();
        let new = Pod::new(pod, ips, true).map(Arc::new);
        let mut state = self.state.lock();
        if state.sandboxes.values().find(|pod| pod.uid == uid) == new.as_ref() {
            return;
        }
        state.sandboxes.retain(|_, pod| pod.uid != uid);
        if let Some(new) = new {
            state.sandboxes.extend(new.ips.iter().map(|ip| (*ip, new.clone())));
        }
        state.generation += 1;
        self.wake.notify_one();
    }

    /// Returns when containers of the pod may start. It may be cancelled.
    pub async fn wait(&self, uid: &str) {
        let generation = {
            let mut state = self.state.lock();
            state.generation += 1;
            state.generation
        };
        self.wake.notify_one();
        let written = |state: &State| state.written >= generation;
        if tokio::time::timeout(PATIENCE, self.until(&written)).await.is_err() {
            self.until(&|state| written(state) || state.needs_no_rules(uid)).await;
        }
    }

    async fn until(&self, done: &(dyn Fn(&State) -> bool + Sync)) {
        loop {
            let progress = self.progress.notified();
            if done(&self.state.lock()) {
                return;
            }
            progress.await;
        }
    }

    pub(crate) fn set_policies(&self, policies: Store<NetworkPolicy>) {
        self.state.lock().policies = Some(policies);
        self.progress.notify_waiters();
    }

    /// The engine reads this before the objects that it plans for.
    pub(crate) fn generation(&self) -> u64 {
        self.state.lock().generation
    }

    pub(crate) fn sandboxes(&self) -> Sandboxes {
        self.state.lock().sandboxes.clone()
    }

    /// Lets the pods pass that have waited since `generation` or longer.
    pub(crate) fn set_written(&self, generation: u64, owners: HashMap<IpAddr, String>) {
        let mut state = self.state.lock();
        (state.written, state.owners) = (generation, owners);
        self.progress.notify_waiters();
    }
}
