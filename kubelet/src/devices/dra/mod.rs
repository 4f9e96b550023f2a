//! Prepares ResourceClaims before a pod's sandbox, and unprepares them after their last pod (upstream:
//! pkg/kubelet/cm/dra).
//!
//! A claim is recorded before its driver is called, because a call that fails may have prepared it all the same.
mod driver;
mod drivers;
mod health;
mod resolve;

pub use driver::Device;
pub use resolve::comes_from_claim;

use super::checkpoint::Checkpoint;
use crate::Options;
use crate::pod::PodExt;
use drivers::Drivers;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_client::Client;
use keelson_proto_node::dra as pb;
use resolve::Reserved;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Claim {
    namespace: String,
    name: String,
    uid: String,
    drivers: BTreeSet<String>,
    /// Uids of the pods that use it.
    pods: BTreeSet<String>,
    devices: Vec<Device>,
    /// Not stored: the machine may have been rebooted, so a new agent prepares again before a new sandbox.
    #[serde(skip)]
    prepared: bool,
}

/// The devices that a container gets by one reference to a claim.
pub struct UsedDevices {
    pub claim_name: String,
    /// The name under which the container's status lists them.
    pub status_name: String,
    pub devices: Vec<Device>,
}

pub struct Claims {
    pub drivers: Drivers,
    client: Client,
    /// By [`key`].
    state: Checkpoint<BTreeMap<String, Claim>>,
    /// One per claim, so that a slow driver delays only the pods that need it.
    locks: parking_lot::Mutex<BTreeMap<String, Weak<Mutex<()>>>>,
}

fn key(pod: &Pod, claim: &str) -> String {
    format!("{}/{claim}", pod.namespace())
}

/// One call per driver.
fn batches<'a>(claims: impl Iterator<Item = &'a Claim>) -> BTreeMap<String, pb::Claims> {
    let mut batches = BTreeMap::<String, pb::Claims>::new();
    for claim in claims {
        for driver in &claim.drivers {
            batches.entry(driver.clone()).or_default().claims.push(pb::Claim {
                namespace: claim.namespace.clone(),
                uid: claim.uid.clone(),
                name: claim.name.clone(),
            });
        }
    }
    batches
}

impl Claims {
    pub fn open(
        options: &Options,
        client: &Client,
        health_changed: Arc<Notify>,
        stop: &CancellationToken,
    ) -> crate::Result<Self> {
        Ok(Claims {
            drivers: Drivers::open(options, client.clone(), health_changed, stop.clone())?,
            client: client.clone(),
            state: Checkpoint::open(options.root_dir.join("dra-claims.json"))?,
            locks: Default::default(),
        })
    }

    /// Locks in sorted order, so that pods which share claims cannot deadlock.
    async fn lock(&self, keys: BTreeSet<String>) -> Vec<OwnedMutexGuard<()>> {
        let mut guards = Vec::new();
        for key in keys {
            let lock = {
                let mut locks = self.locks.lock();
                locks.retain(|_, lock| lock.strong_count() > 0);
                let lock = locks.get(&key).and_then(Weak::upgrade).unwrap_or_default();
                locks.insert(key, Arc::downgrade(&lock));
                lock
            };
            guards.push(lock.lock_owned().await);
        }
        guards
    }

    /// Prepares all claims of the pod, also those that no container names.
    pub async fn prepare(&self, pod: &Pod) -> Result<(), String> {
        let reserved = resolve::fetch(&self.client, pod).await?;
        if reserved.is_empty() {
            return Ok(());
        }
        // Nothing is recorded while a driver is missing: the pod can then be deleted without it.
        for claim in reserved.values() {
            for driver in &claim.drivers {
                self.drivers.get(driver).await?;
            }
        }
        let _guards = self.lock(reserved.keys().cloned().collect()).await;
        self.record(pod, reserved)?;
        let due = |claim: &Claim| !claim.prepared && claim.pods.contains(pod.uid());
        let batches = batches(self.state.lock().values().filter(|claim| due(claim)));
        let mut devices = BTreeMap::<String, Vec<Device>>::new();
        for (driver, batch) in batches {
            for (uid, device) in self.drivers.get(&driver).await?.prepare(batch).await? {
                devices.entry(uid).or_default().push(device);
            }
        }
        self.state.commit(|state| {
            for claim in state.values_mut().filter(|claim| due(claim)) {
                claim.devices = devices.remove(&claim.uid).unwrap_or_default();
                claim.prepared = true;
            }
        })
    }

    fn record(&self, pod: &Pod, reserved: BTreeMap<String, Reserved>) -> Result<(), String> {
        for (key, new) in &reserved {
            if let Some(Claim { name, uid, .. }) = self.state.lock().get(key).filter(|old| old.uid != new.uid) {
                return Err(format!(
                    "old ResourceClaim with same name {name} and different UID {uid} still exists \
                     (previous pod force-deleted?!)"
                ));
            }
        }
        self.state.commit(|state| {
            for (key, Reserved { name, uid, drivers }) in reserved {
                let namespace = pod.namespace().to_owned();
                let claim = Claim {
                    namespace,
                    name,
                    uid,
                    drivers,
                    ..Claim::default()
                };
                state.entry(key).or_insert(claim).pods.insert(pod.uid().to_owned());
            }
        })
    }

    /// Ends the pod's use of its claims, and unprepares those that no other pod uses.
    pub async fn unprepare(&self, pod_uid: &str) -> Result<(), String> {
        let used = |(key, claim): (&String, &Claim)| claim.pods.contains(pod_uid).then(|| key.clone());
        let keys: BTreeSet<String> = self.state.lock().iter().filter_map(used).collect();
        if keys.is_empty() {
            return Ok(());
        }
        let _guards = self.lock(keys).await;
        let last = |claim: &&mut Claim| claim.pods.iter().all(|uid| uid == pod_uid);
        let batches = batches(self.state.lock().values_mut().filter(last).map(|claim| {
            // A call that fails may have done half of it.
            claim.prepared = false;
            &*claim
        }));
        for (driver, batch) in batches {
            self.drivers.get(&driver).await?.unprepare(batch).await?;
        }
        self.state.commit(|state| {
            state.retain(|_, claim| {
                claim.pods.remove(pod_uid);
                !claim.pods.is_empty()
            });
        })
    }

    /// The claims that the container names, each with the devices that the container gets of it.
    pub fn of_container(&self, pod: &Pod, c: &Container) -> Result<Vec<UsedDevices>, String> {
        let mut found = Vec::new();
        for reference in resolve::references(pod, c)? {
            let name = reference.claim_name;
            let state = self.state.lock();
            let claim = state
                .get(&key(pod, name))
                .filter(|claim| claim.pods.contains(pod.uid()));
            let claim = claim.ok_or_else(|| format!("unable to get claim info for ResourceClaim {name}"))?;
            let devices = claim
                .devices
                .iter()
                .filter(|device| device.serves(reference.request))
                .cloned()
                .collect();
            found.push(UsedDevices {
                claim_name: name.to_owned(),
                status_name: reference.status_name,
                devices,
            });
        }
        Ok(found)
    }

    /// Uids of the pods that use claims.
    pub fn pods(&self) -> BTreeSet<String> {
        self.state
            .lock()
            .values()
            .flat_map(|claim| claim.pods.clone())
            .collect()
    }
}
