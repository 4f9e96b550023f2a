//! The v1 Endpoints object beside each Service, which older clients read.
mod build;
#[cfg(test)]
mod tests;

use crate::common::batching::Batching;
use crate::common::keyed::{Reconcile, serve, unless_gone};
use crate::common::pod_control::namespace_terminating;
use crate::common::service_pods::{follow_pods, selected, selector};
use crate::common::trigger_time::{TriggerTimes, stamp};
use crate::common::written::Written;
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::api::core::v1::{Endpoints, Service};
use keelson_client::informer::split_key;
use keelson_client::{Api, DeleteParams, Event, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use std::sync::Arc;

struct Controller {
    ctx: Context,
    services: Store<Service>,
    pods: Store<SlimPod>,
    endpoints: Store<Endpoints>,
    queue: WorkQueue<String>,
    triggers: TriggerTimes,
    batching: Batching,
    written: Written,
}

pub async fn run(ctx: Context) {
    let services = ctx.factory.informer::<Service>();
    let pods = ctx.factory.informer::<SlimPod>();
    let endpoints = ctx.factory.informer::<Endpoints>();
    let c = Arc::new(Controller {
        services: services.store(),
        pods: pods.store(),
        endpoints: endpoints.store(),
        queue: WorkQueue::new("endpoint"),
        triggers: TriggerTimes::default(),
        batching: Batching::default(),
        written: Written::default(),
        ctx: ctx.clone(),
    });
    let q = c.queue.clone();
    services.on_event(move |e| q.add(key(&e.object().metadata)));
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
    c.queue.defer_waiting(|_| false);
    serve(&ctx, &c.queue, c.clone()).await;
}

impl Reconcile for Controller {
    async fn reconcile(&self, k: &str) -> Outcome {
        if let Some(wait) = self.batching.wait(k) {
            return Ok(Some(wait));
        }
        let (namespace, name) = split_key(k);
        let api = Api::<Endpoints>::namespaced(self.ctx.client.clone(), namespace);
        let current = self.endpoints.get(k);
        let Some(service) = self.services.get(k) else {
            self.triggers.forget(k);
            self.written.forget(k);
            // The API server deletes Endpoints with their Service. A user's are newer than that, and wait for the next one.
            if let Some(ours) = current.filter(|e| build::is_ours(e))
                && self.services.get_unreadable(k).is_none()
            {
                let params = DeleteParams {
                    precondition_uid: ours.metadata.uid.clone(),
                    ..Default::default()
                };
                unless_gone(api.delete(name, &params).await)?;
            }
            return Ok(None);
        };
        if selector(&service).is_none() {
            return Ok(None);
        }
        if current
            .as_ref()
            .is_some_and(|current| self.written.is_behind(&current.metadata))
        {
            return Err(Error::Behind);
        }
        let pods = selected(&self.pods, &service);
        let mut wanted = match build::endpoints(&service, &pods, current.as_deref()) {
            Ok(wanted) => wanted,
            Err(why) => return self.ctx.refuse(&*service, &why),
        };
        let trigger = self.triggers.advance(k, &service, &pods);
        if current.as_ref().is_some_and(|c| !build::differ(c, &wanted)) {
            return Ok(None);
        }
        stamp(&mut wanted.metadata, trigger);
        let (written, reason, action) = match current {
            None => (
                api.create_for_metadata(&wanted).await,
                "FailedToCreateEndpoint",
                "create endpoint for service",
            ),
            Some(_) => (
                api.replace_for_metadata(name, &wanted).await,
                "FailedToUpdateEndpoint",
                "update endpoint",
            ),
        };
        match written {
            Ok(metadata) => {
                self.written.note(&metadata);
                self.batching.wrote(k, pods.len());
                Ok(None)
            }
            Err(e) if e.is_already_exists() || e.is_conflict() => Err(Error::Behind),
            // A deletion of the Endpoints queues the Service again.
            Err(e) if e.is_not_found() || namespace_terminating(&e) => Ok(None),
            Err(e) => {
                self.ctx
                    .event(&wanted, "Warning", reason, format!("Failed to {action} {k}: {e}"));
                Err(e.into())
            }
        }
    }
}
