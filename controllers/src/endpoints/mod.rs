//! The v1 Endpoints object beside each Service, which older clients read.
mod build;

use crate::common::keyed::{Reconcile, enqueue_own, serve, unless_gone};
use crate::common::pod_control::namespace_terminating;
use crate::common::service_pods::{follow_pods, selected, selector};
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::api::core::v1::{Endpoints, Pod, Service};
use keelson_client::informer::split_key;
use keelson_client::{Api, DeleteParams, Event, Store, WorkQueue};
use std::sync::Arc;

struct Controller {
    ctx: Context,
    services: Store<Service>,
    pods: Store<Pod>,
    endpoints: Store<Endpoints>,
    queue: WorkQueue<String>,
}

pub async fn run(ctx: Context) {
    let services = ctx.factory.informer::<Service>();
    let pods = ctx.factory.informer::<Pod>();
    let endpoints = ctx.factory.informer::<Endpoints>();
    let c = Arc::new(Controller {
        services: services.store(),
        pods: pods.store(),
        endpoints: endpoints.store(),
        queue: WorkQueue::new("endpoint"),
        ctx: ctx.clone(),
    });
    enqueue_own(&services, &c.queue);
    follow_pods(&pods, services.store(), c.queue.clone());
    let q = c.queue.clone();
    endpoints.on_event(move |e| {
        if !matches!(e, Event::Updated(..)) {
            q.add(key(&e.object().metadata));
        }
    });
    services.wait_synced().await;
    pods.wait_synced().await;
    endpoints.wait_synced().await;
    serve(&ctx, &c.queue, c.clone()).await;
}

impl Reconcile for Controller {
    async fn reconcile(&self, k: &str) -> Outcome {
        let (namespace, name) = split_key(k);
        let api = Api::<Endpoints>::namespaced(self.ctx.client.clone(), namespace);
        let current = self.endpoints.get(k);
        let Some(service) = self.services.get(k) else {
            // Only what this controller made: others publish Endpoints without a Service, for elections say.
            if current.is_some_and(|e| build::is_ours(&e)) && self.services.get_unreadable(k).is_none() {
                unless_gone(api.delete(name, &DeleteParams::default()).await)?;
            }
            return Ok(None);
        };
        if selector(&service).is_none() {
            return Ok(None);
        }
        let pods = selected(&self.pods, &service);
        let wanted = match build::endpoints(&service, &pods, current.as_deref()) {
            Ok(wanted) => wanted,
            Err(why) => return self.ctx.refuse(&*service, &why),
        };
        match current {
            None => match api.create(&wanted).await {
                Err(e) if e.is_already_exists() => return Err(Error::Behind),
                Err(e) if e.is_not_found() || namespace_terminating(&e) => return Ok(None),
                other => other.map(|_| ())?,
            },
            Some(c) if build::differ(&c, &wanted) => match api.replace(name, &wanted).await {
                // The deletion queues the Service again.
                Err(e) if e.is_not_found() => {}
                other => other.map(|_| ())?,
            },
            Some(_) => {}
        }
        Ok(None)
    }
}
