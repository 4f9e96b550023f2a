//! ResourceQuotas: copies the limits to the status, where admission enforces them, and keeps the usage there true.
//!
//! Admission only ever raises the usage. This controller counts what exists, and lowers it.
mod devices;
mod events;
mod ledger;
mod watches;

use crate::common::definition::Definition;
use crate::common::untyped::{Resource, field};
use crate::common::{Context, Error, Outcome, key};
use events::Events;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{DynamicObject, Informer, ListParams, ObjectExt, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use keelson_quota::{Amounts, Footprint, PODS, Quota, RESOURCE_CLAIMS, limits_extended_resource, resource_of};
use ledger::Ledger;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use watches::Watches;

/// Indexes quotas by the resources that they limit.
const RESOURCE_INDEX: &str = "resource";
/// How often a resource that the server does not have is looked for: no event announces an aggregated one.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

const QUOTAS: Resource = Resource("", "v1", "resourcequotas");

struct Controller {
    ctx: Context,
    events: Arc<Events>,
    pods: Store<SlimPod>,
    /// It is `None` while devices do not count as extended resources.
    device_classes: Option<Store<DynamicObject>>,
    watches: Watches,
    memory: Mutex<HashMap<String, Memory>>,
}

/// What is kept of a quota between reconciles.
#[derive(Clone, Default)]
struct Memory {
    ledger: Ledger,
    /// The resourceVersion that the last write replaced. The ledger must not see that state again.
    replaced: Option<String>,
}

/// The result of a recount.
#[derive(Default)]
struct Count {
    used: Amounts,
    /// When the count may change without an event.
    again: Option<Duration>,
    /// Why a resource could not be counted. It keeps its usage, and does not hold up the others.
    error: Option<Error>,
}

pub async fn run(ctx: Context) {
    let quotas = Informer::dynamic(QUOTAS.api(&ctx.client, ""), ListParams::default())
        .with_index(RESOURCE_INDEX, |quota| {
            resources(quota).into_iter().map(str::to_owned).collect()
        })
        .run(ctx.factory.stop.clone());
    let pods = ctx.factory.informer::<SlimPod>();
    let queue = WorkQueue::new("resource_quota_primary");
    let events = Arc::new(Events {
        quotas: quotas.store(),
        queue: queue.clone(),
        freed: Mutex::default(),
    });
    let e = events.clone();
    quotas.on_event(move |event| e.on_quota(event));
    let e = events.clone();
    pods.on_later_event(move |event| e.on_object(PODS, event, |pod| Footprint::of_pod(pod, Timestamp::now())));
    let e = events.clone();
    let on_object: watches::Handler = Arc::new(move |resource, event| {
        e.on_object(resource, event, |object| {
            watches::footprint(resource, object, Timestamp::now())
        });
    });
    let controller = Arc::new(Controller {
        ctx: ctx.clone(),
        device_classes: devices::follow_classes(&ctx, events.clone()).await,
        events,
        pods: pods.store(),
        watches: Watches::new(ctx.clone(), on_object),
        memory: Mutex::default(),
    });
    let c = controller.clone();
    ctx.factory
        .informer::<Definition>()
        .on_event(move |event| c.on_definition(event.object()));
    quotas.wait_synced().await;
    pods.wait_synced().await;
    ctx.stand_by(&queue).await;
    // The leader before may have released these already.
    controller.events.freed.lock().clear();
    ctx.work(&queue, move |key| {
        let c = controller.clone();
        async move { c.reconcile(key).await }
    })
    .await;
}

fn read(quota: &DynamicObject) -> Quota {
    Quota::read(quota.name(), field(quota, "spec"), field(quota, "status"))
}

/// The resources that a quota's spec limits.
fn resources(quota: &DynamicObject) -> BTreeSet<&str> {
    let hard = field(quota, "spec")["hard"].as_object().into_iter().flatten();
    hard.flat_map(|(name, _)| {
        [
            resource_of(name),
            limits_extended_resource(name).then_some(RESOURCE_CLAIMS),
        ]
    })
    .flatten()
    .collect()
}

impl Count {
    fn add(&mut self, footprint: &Footprint, now: Timestamp) {
        self.used.add_all(&footprint.usage);
        self.again_after(footprint.expires.map(|at| at.duration_since(now).unsigned_abs()));
    }

    fn again_after(&mut self, delay: Option<Duration>) {
        self.again = self.again.into_iter().chain(delay).min();
    }
}

impl Controller {
    /// A definition is named like its resource, which may now be served in another version, or not at all.
    fn on_definition(&self, definition: &Definition) {
        let changed = key(&definition.metadata);
        self.watches.retain(|resource| resource != changed);
        for quota in self.events.quotas.by_index(RESOURCE_INDEX, &changed) {
            self.events.queue.add(key(&quota.metadata));
        }
    }

    async fn reconcile(&self, key: String) -> Outcome {
        let limited = self.events.quotas.index_values(RESOURCE_INDEX);
        self.watches.retain(|resource| limited.iter().any(|r| r == resource));
        let Some(object) = self.events.quotas.get(&key) else {
            self.memory.lock().remove(&key);
            self.events.freed.lock().remove(&key);
            return Ok(None);
        };
        let mut memory = self.memory.lock().get(&key).cloned().unwrap_or_default();
        if memory.replaced == object.metadata.resource_version {
            return Err(Error::Behind);
        }
        let (quota, hard) = (read(&object), Amounts::read(&field(&object, "spec")["hard"]));
        let mut count = self.count(&object, &quota, &hard).await;
        // Taken after the count, so that a deletion in between is released late rather than twice.
        let freed = self.events.freed.lock().remove(&key).unwrap_or_default();
        let (used, again) = memory.ledger.settle(&quota.used, &count.used, &freed, Instant::now());
        count.again_after(again);
        if hard != quota.hard || used != quota.used {
            let status = json!({"hard": hard.to_json(), "used": used.to_json()});
            match QUOTAS.replace_status(&self.ctx.client, &object, status).await {
                Ok(written) => {
                    let version = written.metadata.resource_version.unwrap_or_default();
                    memory.replaced = object.metadata.resource_version.clone().filter(|old| *old != version);
                }
                Err(e) if e.is_not_found() => return Ok(None),
                Err(e) => {
                    self.events.add_freed(&key, &freed);
                    return Err(e.into());
                }
            }
        }
        self.memory.lock().insert(key.clone(), memory);
        if let Some(delay) = count.again {
            self.events.queue.add_after(key, delay);
        }
        count.error.map_or(Ok(None), Err)
    }

    async fn count(&self, object: &DynamicObject, quota: &Quota, hard: &Amounts) -> Count {
        let namespace = object.namespace();
        let mut count = Count::default();
        for resource in resources(object) {
            let now = Timestamp::now();
            let footprints = self.footprints(resource, namespace, now).await;
            let names = hard.names().filter(|name| resource_of(name) == Some(resource));
            let stated = quota
                .used
                .iter()
                .filter(|(name, _)| resource_of(name) == Some(resource));
            match footprints {
                Ok(Some(all)) => {
                    names.for_each(|name| count.used.add_count(name, 0));
                    all.filter(|footprint| quota.selects(footprint))
                        .for_each(|footprint| count.add(&footprint, now));
                }
                // A resource that was never served gets no usage, which shows a typing error in its name.
                Ok(None) => {
                    stated.for_each(|(name, _)| count.used.add_count(name, 0));
                    count.again_after(Some(DISCOVERY_INTERVAL));
                }
                Err(error) => {
                    stated.for_each(|(name, amount)| count.used.add(name, amount));
                    count.again_after(Some(DISCOVERY_INTERVAL));
                    count.error = Some(error);
                }
            }
        }
        count.used = count.used.masked_by(hard);
        count
    }

    async fn footprints<'a>(
        &self,
        resource: &'a str,
        namespace: &str,
        now: Timestamp,
    ) -> Result<Option<Box<dyn Iterator<Item = Footprint> + Send + 'a>>, Error> {
        if resource == PODS {
            let pods = self.pods.list_namespace(namespace).into_iter();
            return Ok(Some(Box::new(pods.map(move |pod| Footprint::of_pod(&pod, now)))));
        }
        let Some(store) = self.watches.store(resource).await? else {
            return Ok(None);
        };
        let objects = store.list_namespace(namespace).into_iter();
        if let Some(classes) = self.device_classes.as_ref().filter(|_| resource == RESOURCE_CLAIMS) {
            return Ok(Some(Box::new(
                devices::footprints(objects, classes, &self.pods, now).into_iter(),
            )));
        }
        Ok(Some(Box::new(
            objects.map(move |object| watches::footprint(resource, &object, now)),
        )))
    }
}
