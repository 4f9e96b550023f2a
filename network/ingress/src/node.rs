//! The proxy of one node: keeps its table, endpoints and ports in step with the API.

use crate::Options;
use crate::guard::services::{BY_SERVICE, Services, service_of};
use crate::serve::egress::is_routable;
use crate::serve::observe::METRICS_PORT;
use crate::serve::{Listen, Proxy};
use crate::sources::{Reader, Sources};
use crate::translate::{Plan, Problem};
use crate::warnings::Warnings;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::informer::InformerHandle;
use keelson_client::{Client, Event, InformerFactory};
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};

/// How long running requests may take after the stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a taken port is tried again and idle connections are closed.
const UPKEEP_PERIOD: Duration = Duration::from_secs(5);

/// Serves Ingresses and Gateways on this node until `stop`. A port that cannot be opened is reported by an Event.
pub async fn run_proxy(options: Options, client: Client, listen: Listen, stop: CancellationToken) {
    let ports = Ports {
        warnings: Warnings::new(client.clone(), &options.node_name),
        node: options.node_name.clone(),
        listen,
        open: BTreeMap::new(),
    };
    let mut sources = Sources::new(options.clone(), client, Reader::Proxy);
    let proxy = Proxy::new(sources.secrets.secrets.clone(), &options, is_routable);
    let _end = proxy.end.token().drop_guard_ref();
    stop.run_until_cancelled(follow(&options, &mut sources, &proxy, ports))
        .await;
    proxy.tasks.close();
    if tokio::time::timeout(DRAIN_TIMEOUT, proxy.tasks.wait()).await.is_err() {
        tracing::info!(
            connections = proxy.tasks.len(),
            "the ingress stops with requests in flight"
        );
    }
}

async fn follow(options: &Options, sources: &mut Sources, proxy: &Arc<Proxy>, mut ports: Ports) {
    let InformerFactory { client, stop, .. } = sources.watcher.factory.clone();
    let mut slices = None;
    let mut upkeep = tokio::time::interval(UPKEEP_PERIOD);
    upkeep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let (mut plan, _) = sources.plan(&[]).await;
        plan.statuses = Vec::new();
        plan.connections = Vec::new();
        if plan.in_use {
            let slices = slices.get_or_insert_with(|| follow_slices(&sources.watcher.factory, proxy.clone()));
            slices.wait_synced().await;
            if let Some(services) = sources.services() {
                proxy.guard.use_services(|| Services::new(services, slices.store()));
            }
            if options.isolates_namespaces {
                proxy.guard.watch_policies(&client, &stop).await;
            }
            proxy
                .backends
                .add(&plan.services, &|service| slices.store().by_index(BY_SERVICE, service));
        }
        let has_relays = plan.table.sites.values().any(|site| !site.streams.is_empty());
        proxy.set_table(std::mem::take(&mut plan.table));
        let mut changed = std::pin::pin!(sources.watcher.wait());
        if !plan.in_use {
            proxy.backends.retain(&plan.services);
        }
        loop {
            if has_relays || proxy.guard.has_policies() {
                proxy.guard.watch_nodes(&client, &stop);
            }
            ports.update(proxy, &plan);
            tokio::select! {
                () = &mut changed => break,
                _ = upkeep.tick(), if plan.in_use => {
                    // Not at once, because requests that the old table has routed still need their backends.
                    proxy.backends.retain(&plan.services);
                    proxy.backends.close_idle();
                    proxy.egress.close_idle();
                }
            }
        }
    }
}

fn follow_slices(factory: &InformerFactory, proxy: Arc<Proxy>) -> InformerHandle<EndpointSlice> {
    let slices = keelson_client::node::slices(&factory.client, Default::default(), &factory.stop);
    let store = slices.store();
    store.add_index(BY_SERVICE, |slice| service_of(slice).into_iter().collect());
    slices.on_event(move |event| {
        let current = service_of(event.object());
        let former = match event {
            Event::Updated(old, _) => service_of(old).filter(|old| Some(old) != current.as_ref()),
            _ => None,
        };
        for service in current.iter().chain(&former) {
            proxy
                .backends
                .refresh(service, &|service| store.by_index(BY_SERVICE, service));
        }
    });
    slices
}

struct Ports {
    node: String,
    listen: Listen,
    /// By number, and whether it serves the metrics.
    open: BTreeMap<(u16, bool), DropGuard>,
    warnings: Warnings,
}

impl Ports {
    fn update(&mut self, proxy: &Arc<Proxy>, plan: &Plan) {
        let is_metrics = |port| plan.has_metrics && port == METRICS_PORT;
        self.open
            .retain(|(port, was_metrics), _| plan.ports.contains_key(port) && *was_metrics == is_metrics(*port));
        let mut problems = proxy.backends.problems(&plan.services);
        for (&port, users) in &plan.ports {
            let Entry::Vacant(entry) = self.open.entry((port, is_metrics(port))) else {
                continue;
            };
            let opened = if is_metrics(port) {
                proxy.open_metrics(&self.listen)
            } else {
                proxy.open(port, &self.listen)
            };
            match opened {
                Ok(guard) => {
                    entry.insert(guard);
                }
                Err(error) => {
                    let problem = Problem(
                        "PortUnavailable",
                        format!("node {} cannot listen on port {port}: {error}", self.node),
                    );
                    problems.extend(users.iter().map(|user| (user.clone(), problem.clone())));
                }
            }
        }
        self.warnings.update(&problems);
    }
}
