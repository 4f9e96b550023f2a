//! Endpoints that someone wrote for a Service without selector, mirrored to EndpointSlices: those are what proxies and
//! DNS read.
mod plan;

use crate::common::keyed::{Reconcile, serve};
use crate::common::slices::{Plan, Slices};
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::api::core::v1::{Endpoints, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{Event, ObjectExt, Store, WorkQueue};
use std::sync::Arc;

/// Value of the label `endpointslice.kubernetes.io/managed-by`.
const MANAGED_BY: &str = "endpointslicemirroring-controller.k8s.io";
/// Asks, with the value `true`, not to mirror.
const SKIP_LABEL: &str = "endpointslice.kubernetes.io/skip-mirror";
/// Endpoints with it are a lock of an election, not addresses.
const LEADER_ANNOTATION: &str = "control-plane.alpha.kubernetes.io/leader";

struct Controller {
    ctx: Context,
    services: Store<Service>,
    endpoints: Store<Endpoints>,
    slices: Slices,
    queue: WorkQueue<String>,
}

pub async fn run(ctx: Context) {
    let services = ctx.factory.informer::<Service>();
    let endpoints = ctx.factory.informer::<Endpoints>();
    let slices = ctx.factory.informer::<EndpointSlice>();
    let c = Arc::new(Controller {
        services: services.store(),
        endpoints: endpoints.store(),
        slices: Slices::new(&ctx, slices.store(), MANAGED_BY),
        queue: WorkQueue::new("endpoint_slice_mirroring"),
        ctx: ctx.clone(),
    });
    let q = c.queue.clone();
    services.on_event(move |e| {
        let concerns = match e {
            Event::Updated(old, new) => has_selector(old) != has_selector(new),
            e => !has_selector(e.object()),
        };
        if concerns {
            q.add(key(&e.object().metadata));
        }
    });
    let q = c.queue.clone();
    endpoints.on_event(move |e| {
        let old = match e {
            Event::Updated(old, _) => is_mirrored(old),
            _ => false,
        };
        if old || is_mirrored(e.object()) {
            q.add(key(&e.object().metadata));
        }
    });
    let h = c.clone();
    slices.on_event(move |e| {
        for service in h.slices.observe(e) {
            h.queue.add(service);
        }
    });
    services.wait_synced().await;
    endpoints.wait_synced().await;
    slices.wait_synced().await;
    serve(&ctx, &c.queue, c.clone()).await;
}

fn has_selector(s: &Service) -> bool {
    let selector = s.spec.as_ref().and_then(|s| s.selector.as_ref());
    selector.is_some_and(|s| !s.is_empty())
}

fn is_mirrored(e: &Endpoints) -> bool {
    e.label(SKIP_LABEL) != Some("true") && e.annotation(LEADER_ANNOTATION).is_none()
}

impl Reconcile for Controller {
    async fn reconcile(&self, k: &str) -> Outcome {
        if let Some(wait) = self.slices.pending(k) {
            return Ok(Some(wait));
        }
        if self.services.get_unreadable(k).is_some() || self.endpoints.get_unreadable(k).is_some() {
            return Ok(Some(crate::common::owned::UNREADABLE_RECHECK));
        }
        let existing = self.slices.of(k);
        let service = self.services.get(k).filter(|s| !has_selector(s));
        let endpoints = self.endpoints.get(k).filter(|e| service.is_some() && is_mirrored(e));
        let Some(endpoints) = endpoints else {
            self.slices.forget(k);
            let delete = Plan {
                delete: existing,
                ..Plan::default()
            };
            return self.apply(k, delete).await;
        };
        let (mut plan, skipped) = match plan::plan(&endpoints, &existing) {
            Ok(planned) => planned,
            Err(why) => return self.ctx.refuse(&*endpoints, &why),
        };
        if endpoints.is_deleting() {
            plan.avoid_creations();
        }
        if skipped.invalid > 0 {
            let n = skipped.invalid;
            let message = format!("Skipped {n} invalid IP addresses when mirroring to EndpointSlices");
            self.ctx.event(&*endpoints, "Warning", "InvalidIPAddress", message);
        }
        if skipped.surplus > 0 {
            let message = format!(
                "A max of {} addresses can be mirrored to EndpointSlices per Endpoints subset. {} addresses were skipped",
                plan::ADDRESSES_PER_SUBSET_MAX,
                skipped.surplus + skipped.invalid
            );
            let reason = "TooManyAddressesToMirror";
            self.ctx.event(&*endpoints, "Warning", reason, message);
        }
        self.apply(k, plan).await
    }
}

impl Controller {
    async fn apply(&self, k: &str, plan: Plan) -> Outcome {
        self.slices.apply(k, plan).await.map(|()| None).map_err(Error::Client)
    }
}
