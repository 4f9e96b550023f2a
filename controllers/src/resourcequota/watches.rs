//! Informers for the resources that quotas name, each running only as long as a quota does. Pods have a shared one.
use crate::common::untyped::field;
use crate::common::{Context, Error, mapper};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use keelson_client::informer::InformerHandle;
use keelson_client::{DynamicApi, DynamicObject, Event, Informer, ListParams, Store};
use keelson_quota::{Footprint, is_only_counted};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::DropGuard;

/// How long a new informer may delay the status of a quota. Admission refuses what the status has no usage for.
const SYNC_WAIT_MAX: Duration = Duration::from_secs(10);
/// The field of a stored object under which [`slim`] keeps what its footprint is computed from.
pub const CONTENT: &str = "content";

pub type Handler = Arc<dyn Fn(&str, &Event<DynamicObject>) + Send + Sync>;

struct Watch {
    informer: InformerHandle<DynamicObject>,
    sync_deadline: Instant,
    _stop: DropGuard,
}

pub struct Watches {
    ctx: Context,
    on_event: Handler,
    running: Mutex<HashMap<String, Arc<Watch>>>,
}

/// The footprint of an object from one of these informers.
pub fn footprint(resource: &str, object: &DynamicObject, now: Timestamp) -> Footprint {
    Footprint::of(resource, field(object, CONTENT), now)
}

fn slim(object: &mut DynamicObject, keeps_content: bool) {
    let DynamicObject { metadata, mut data, .. } = std::mem::take(object);
    object.metadata = ObjectMeta {
        name: metadata.name,
        namespace: metadata.namespace,
        uid: metadata.uid,
        resource_version: metadata.resource_version,
        ..ObjectMeta::default()
    };
    if keeps_content {
        data.insert(
            "metadata".into(),
            json!({"annotations": metadata.annotations, "ownerReferences": metadata.owner_references}),
        );
        object.data.insert(CONTENT.into(), data.into());
    }
}

impl Watches {
    pub fn new(ctx: Context, on_event: Handler) -> Self {
        Watches {
            ctx,
            on_event,
            running: Mutex::default(),
        }
    }

    /// The objects of a resource, watched from the first call on. `None` if the server has no such namespaced resource.
    pub async fn store(&self, resource: &str) -> Result<Option<Store<DynamicObject>>, Error> {
        let running = self.running.lock().get(resource).cloned();
        let watch = match running {
            Some(watch) => watch,
            None => {
                let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
                let is_wanted = |m: &mapper::Mapping| m.gvr.resource == plural && m.namespaced && m.can_watch;
                let Some(mapping) = mapper::find(&self.ctx.client, group, &is_wanted).await? else {
                    return Ok(None);
                };
                let mut running = self.running.lock();
                running
                    .entry(resource.to_owned())
                    .or_insert_with(|| self.start(mapping))
                    .clone()
            }
        };
        match tokio::time::timeout_at(watch.sync_deadline, watch.informer.wait_synced()).await {
            Ok(()) => Ok(Some(watch.informer.store())),
            Err(_) => Err(Error::Other(format!("{resource} could not be listed yet"))),
        }
    }

    /// Stops the informers of all other resources.
    pub fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.running.lock().retain(|resource, _| keep(resource));
    }

    fn start(&self, mapping: mapper::Mapping) -> Arc<Watch> {
        let resource = mapping.qualified();
        let needs_content = !is_only_counted(&resource);
        let mut api = DynamicApi::new(self.ctx.client.clone(), mapping.gvr, None);
        api.metadata_only = !needs_content;
        let informer = Informer::dynamic(api, ListParams::default()).with_transform(move |o| slim(o, needs_content));
        let on_event = self.on_event.clone();
        informer.on_event(move |event| on_event(&resource, event));
        let stop = self.ctx.factory.stop.child_token();
        Arc::new(Watch {
            informer: informer.run(stop.clone()),
            sync_deadline: Instant::now() + SYNC_WAIT_MAX,
            _stop: stop.drop_guard(),
        })
    }
}
