//! Marks ServiceCIDRs ready, and keeps a deleted one while an allocated address lies in no other range (KEP-1880).
use crate::common::keyed::{Reconcile, done, enqueue, enqueue_own, keys, serve};
use crate::common::time::{now, remaining};
use crate::common::untyped::{Resource, field};
use crate::common::{Context, Outcome};
use ipnet::IpNet;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Client, DynamicObject, ListParams, ObjectExt, Store, WorkQueue};
use keelson_machinery::tree::{items, text};
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const CIDRS: Resource = Resource("networking.k8s.io", "v1", "servicecidrs");
const ADDRESSES: Resource = Resource("networking.k8s.io", "v1", "ipaddresses");
const ALLOCATED: &str = "ipaddress.kubernetes.io/managed-by=ipallocator.k8s.io";
const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
/// API servers have this long to see the deletion and stop allocating from the range.
const GRACE_SECONDS: i64 = 10;

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let addresses = ADDRESSES
        .filtered_informer(&ctx, "", ListParams::labels(ALLOCATED))
        .await;
    let cidrs = CIDRS.informer(&ctx).await;
    let queue = WorkQueue::new("ipaddresses");
    enqueue_own(&cidrs, &queue);
    for informer in [&cidrs, &addresses] {
        let store = cidrs.store();
        enqueue(informer, &queue, move |_| {
            keys(store.list().into_iter().filter(|c| c.is_deleting()).collect())
        });
    }
    let controller = Ranges {
        client: ctx.client.clone(),
        cidrs: cidrs.store(),
        addresses: addresses.store(),
    };
    serve(&ctx, &queue, controller).await;
}

#[derive(Debug, PartialEq)]
enum Step {
    Finalizer(bool),
    Ready(bool),
    Wait(Option<Duration>),
}

fn ranges(cidr: &DynamicObject) -> impl Iterator<Item = IpNet> {
    items(&field(cidr, "spec")["cidrs"])
        .iter()
        .filter_map(|range| text(range).parse().ok())
}

/// The network address and IPv4's broadcast address cannot be allocated.
fn covers(ranges: &[IpNet], ip: IpAddr) -> bool {
    ranges
        .iter()
        .any(|r| r.contains(&ip) && ip != r.network() && (ip.is_ipv6() || ip != r.broadcast()))
}

fn step(
    cidr: &DynamicObject,
    all: &[Arc<DynamicObject>],
    addresses: impl FnOnce() -> Vec<Arc<str>>,
    now: Timestamp,
) -> Step {
    let deleted = match (&cidr.metadata.deletion_timestamp, cidr.has_finalizer(FINALIZER)) {
        (None, false) => return Step::Finalizer(true),
        (None, true) => return Step::Ready(true),
        (Some(_), false) => return Step::Wait(None),
        (Some(at), true) => at,
    };
    let own: Vec<_> = ranges(cidr).collect();
    // Two ranges that are deleted together must not count on each other.
    let staying: Vec<_> = all
        .iter()
        .filter(|c| !c.is_deleting())
        .flat_map(|c| ranges(c))
        .collect();
    let mut addresses = addresses().into_iter().filter_map(|name| name.parse().ok());
    if addresses.any(|ip| covers(&own, ip) && !covers(&staying, ip)) {
        return Step::Ready(false);
    }
    remaining(deleted, GRACE_SECONDS, now).map_or(Step::Finalizer(false), |left| Step::Wait(Some(left)))
}

struct Ranges {
    client: Client,
    cidrs: Store<DynamicObject>,
    addresses: Store<DynamicObject>,
}

impl Reconcile for Ranges {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(cidr) = self.cidrs.get(name) else {
            return Ok(None);
        };
        match step(&cidr, &self.cidrs.list(), || self.addresses.keys(), Timestamp::now()) {
            Step::Wait(wait) => Ok(wait),
            Step::Finalizer(present) => done(
                CIDRS
                    .replace(&self.client, &cidr.with_finalizer(FINALIZER, present))
                    .await,
            ),
            Step::Ready(true) => {
                self.set_ready(&cidr, "True", "", "Kubernetes Service CIDR is ready")
                    .await
            }
            Step::Ready(false) => {
                let message = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a \
                               new ServiceCIDR";
                self.set_ready(&cidr, "False", "Terminating", message).await
            }
        }
    }
}

impl Ranges {
    async fn set_ready(&self, cidr: &DynamicObject, status: &str, reason: &str, message: &str) -> Outcome {
        let mut conditions = items(&field(cidr, "status")["conditions"]).to_vec();
        if conditions
            .iter()
            .any(|c| c["type"] == "Ready" && c["status"] == status && c["message"] == message)
        {
            return Ok(None);
        }
        conditions.retain(|c| c["type"] != "Ready");
        conditions.push(
            json!({"type": "Ready", "status": status, "reason": reason, "message": message,
            "lastTransitionTime": now()}),
        );
        done(
            CIDRS
                .replace_status(&self.client, cidr, json!({"conditions": conditions}))
                .await,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;

    #[test]
    fn a_range_goes_when_no_address_depends_on_it() {
        let cidr = |ranges: &[&str], deleted: bool| -> DynamicObject {
            let metadata =
                json!({"finalizers": [FINALIZER], "deletionTimestamp": deleted.then_some(Timestamp::UNIX_EPOCH)});
            patched(json!({"spec": {"cidrs": ranges}}), &json!({"metadata": metadata}))
        };
        let going = cidr(&["10.0.0.0/16", "fd00::/112"], true);
        for (address, other_deleted, seconds, expected) in [
            ("10.9.0.1", false, 4, Step::Wait(Some(Duration::from_secs(6)))),
            ("10.9.0.1", false, 10, Step::Finalizer(false)),
            ("10.0.1.1", false, 10, Step::Finalizer(false)),
            ("10.0.1.1", true, 10, Step::Ready(false)),
            ("10.0.1.0", false, 10, Step::Ready(false)),
            ("10.0.1.255", false, 10, Step::Ready(false)),
            ("fd00::ffff", false, 10, Step::Ready(false)),
        ] {
            let all = [going.clone(), cidr(&["10.0.1.0/24"], other_deleted)].map(Arc::new);
            let now = Timestamp::from_second(seconds).unwrap();
            assert_eq!(step(&going, &all, || vec![address.into()], now), expected, "{address}");
        }
    }
}
