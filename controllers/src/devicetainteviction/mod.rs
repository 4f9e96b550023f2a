//! Evicts the pods whose claims hold a device with a `NoExecute` taint that they do not tolerate (KEP-5055).
//!
//! A key of the queue is `NAMESPACE/NAME` for a claim, whose pods may be evicted, or `NAME` for a rule, whose status is written.

mod rule_status;

use crate::common::keyed::{Reconcile, enqueue, enqueue_later, enqueue_own, keys, serve};
use crate::common::pod_control::evict_pod;
use crate::common::untyped::{Resource, field};
use crate::common::{Context, Outcome};
use k8s_openapi::jiff::Timestamp;
use keelson_client::{DynamicObject, ObjectExt, Store, WorkQueue};
use keelson_machinery::tree::{items, text};
use keelson_pods::device_taints;
use keelson_pods::slim::SlimPod;
use keelson_upstream::Gate;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const CLAIMS: Resource = Resource("resource.k8s.io", "v1", "resourceclaims");
const SLICES: Resource = Resource("resource.k8s.io", "v1", "resourceslices");
const RULES: Resource = Resource("resource.k8s.io", "v1", "devicetaintrules");
const BY_POOL: &str = "pool";
const BY_POD: &str = "pod";
/// The longest pause before a claim with a pending eviction is looked at again.
const PAUSE_SECONDS_MAX: u64 = 3600;

/// Runs the controller until it is dropped.
pub async fn run(context: Context) {
    let pods = context.factory.informer::<SlimPod>();
    let (claims, slices) = tokio::join!(CLAIMS.informer(&context), SLICES.informer(&context));
    pods.wait_synced().await;
    slices.store().add_index(BY_POOL, |slice| vec![pool_of_slice(slice)]);
    claims.store().add_index(BY_POOL, |claim| {
        allocated(claim).iter().map(pool_of_allocation).collect()
    });
    claims.store().add_index(BY_POD, |claim| {
        consumers(claim)
            .iter()
            .map(|consumer| text(&consumer["uid"]).into())
            .collect()
    });

    let queue = WorkQueue::new("device-taint-eviction-controller");
    enqueue_own(&claims, &queue);
    let store = claims.store();
    enqueue_later(&slices, &queue, move |slice| {
        keys(store.by_index(BY_POOL, &pool_of_slice(slice)))
    });
    let store = claims.store();
    enqueue_later(&pods, &queue, move |pod| {
        keys(store.by_index(BY_POD, pod.metadata.uid.as_deref().unwrap_or_default()))
    });
    let mut rules = None;
    if context.options.features.has(Gate::DRADeviceTaintRules) {
        let informer = RULES.informer(&context).await;
        enqueue_own(&informer, &queue);
        let store = claims.store();
        enqueue(&informer, &queue, move |rule| {
            let mut selected = store.list();
            selected.retain(|claim| allocated(claim).iter().any(|device| selects(rule, device)));
            keys(selected)
        });
        rules = Some(informer.store());
    }
    let evictor = Evictor {
        context: context.clone(),
        queue: queue.clone(),
        pods: pods.store(),
        claims: claims.store(),
        slices: slices.store(),
        rules,
        evicted_by_rule: Mutex::default(),
    };
    serve(&context, &queue, evictor).await;
}

fn allocated(claim: &DynamicObject) -> &[Value] {
    items(&field(claim, "status")["allocation"]["devices"]["results"])
}

fn consumers(claim: &DynamicObject) -> &[Value] {
    items(&field(claim, "status")["reservedFor"])
}

fn pool_of_allocation(device: &Value) -> String {
    format!("{}/{}", text(&device["driver"]), text(&device["pool"]))
}

fn pool_of_slice(slice: &DynamicObject) -> String {
    let spec = field(slice, "spec");
    format!("{}/{}", text(&spec["driver"]), text(&spec["pool"]["name"]))
}

fn selects(rule: &DynamicObject, allocated: &Value) -> bool {
    let [driver, pool, device] = ["driver", "pool", "device"].map(|key| text(&allocated[key]));
    device_taints::selects(field(rule, "spec"), driver, pool, device)
}

/// Returns when a claim's pods are evicted if the devices that `rule` selects have `taint`.
fn eviction_by_rule(rule: &DynamicObject, taint: &Value, claim: &DynamicObject) -> Option<i64> {
    let selected = allocated(claim).iter().filter(|device| selects(rule, device));
    selected
        .filter_map(|device| device_taints::eviction_time(taint, items(&device["tolerations"])))
        .min()
}

struct Evictor {
    context: Context,
    queue: WorkQueue<String>,
    pods: Store<SlimPod>,
    claims: Store<DynamicObject>,
    slices: Store<DynamicObject>,
    /// It is `None` while the gate of the rules is off.
    rules: Option<Store<DynamicObject>>,
    /// How many pods each rule has evicted since this controller started.
    evicted_by_rule: Mutex<HashMap<String, usize>>,
}

impl Reconcile for Evictor {
    async fn reconcile(&self, key: &str) -> Outcome {
        if !key.contains('/') {
            return self.write_rule_status(key).await;
        }
        let Some(claim) = self.claims.get(key) else {
            return Ok(None);
        };
        let mut times: Vec<i64> = allocated(&claim)
            .iter()
            .filter_map(|device| self.eviction_by_driver(device))
            .collect();
        let mut evicting_rules = Vec::new();
        for rule in self.rules.iter().flat_map(Store::list) {
            if let Some(time) = eviction_by_rule(&rule, &field(&rule, "spec")["taint"], &claim) {
                times.push(time);
                evicting_rules.push(rule.name().to_owned());
            }
        }
        let Some(time) = times.into_iter().min() else {
            return Ok(None);
        };
        if let left @ 1.. = time.saturating_sub(Timestamp::now().as_second()) {
            return Ok(Some(Duration::from_secs(left.unsigned_abs().min(PAUSE_SECONDS_MAX))));
        }
        for pod in self.pods_of(&claim) {
            let message = "Device Taint manager: deleting due to NoExecute taint";
            self.context.event(
                &*pod,
                "Normal",
                "DeviceTaintManagerEviction",
                "Marking for deletion".into(),
            );
            evict_pod(
                &self.context.api_beside(&*pod),
                &pod,
                "DeletionByDeviceTaintManager",
                message,
            )
            .await?;
            for rule in &evicting_rules {
                *self.evicted_by_rule.lock().entry(rule.clone()).or_default() += 1;
                self.queue.add_after(rule.clone(), rule_status::DELAY_AFTER_EVICTION);
            }
        }
        Ok(None)
    }
}

impl Evictor {
    /// Returns when the taints in the newest slices of its pool evict the users of an allocated device.
    fn eviction_by_driver(&self, allocated: &Value) -> Option<i64> {
        let slices = self.slices.by_index(BY_POOL, &pool_of_allocation(allocated));
        let specs = || slices.iter().map(|slice| field(slice, "spec"));
        let generation = specs().map(|spec| spec["pool"]["generation"].as_i64()).max()?;
        let newest = specs().filter(|spec| spec["pool"]["generation"].as_i64() == generation);
        let device = newest
            .flat_map(|spec| items(&spec["devices"]))
            .find(|device| device["name"] == allocated["device"])?;
        let taints = items(&device["taints"]).iter();
        taints
            .filter_map(|taint| device_taints::eviction_time(taint, items(&allocated["tolerations"])))
            .min()
    }

    /// Returns the scheduled pods that use a claim, and are not being deleted.
    fn pods_of(&self, claim: &DynamicObject) -> Vec<Arc<SlimPod>> {
        let pods = consumers(claim).iter().filter_map(|consumer| {
            let pod = self
                .pods
                .get(&format!("{}/{}", claim.namespace(), text(&consumer["name"])))?;
            (pod.metadata.uid.as_deref() == consumer["uid"].as_str()).then_some(pod)
        });
        pods.filter(|pod| !pod.is_deleting() && !crate::common::pods::node_name(pod).is_empty())
            .collect()
    }
}
