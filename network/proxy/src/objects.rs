//! The informers, and which objects have changed.

use crate::host::Host;
use crate::limits::{Budget, Exceeded};
use crate::metrics::Metrics;
use crate::rules::Rules;
use crate::written::Source;
use crate::{Options, host_ports, service};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::jiff::Timestamp;
use keelson_client::informer::{HasMeta, InformerHandle, key_of};
use keelson_client::node;
use keelson_client::{Client, DynamicApi, DynamicObject, Event, GroupVersionResource, Informer, ListParams, Store};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Index of EndpointSlices by `namespace/service`.
const BY_SERVICE: &str = "proxy/service";
const HEADLESS: &str = "service.kubernetes.io/headless";
/// Trigger times that are kept between two transactions.
const TRIGGERS_MAX: usize = 10_000;

/// What has changed since the last transaction.
#[derive(Default)]
pub struct Changed {
    pub sources: BTreeSet<Source>,
    /// Whether the Node or a ServiceCIDR has.
    pub host: bool,
    /// When the changes behind updated EndpointSlices happened.
    pub triggers: Vec<Timestamp>,
}

#[derive(Default)]
pub struct Queue {
    pub changed: Mutex<Changed>,
    pub wake: Notify,
}

impl Queue {
    fn follow<K: HasMeta>(
        self: &Arc<Self>,
        informer: &InformerHandle<K>,
        note: impl Fn(&Event<K>, &mut Changed) + Send + Sync + 'static,
    ) {
        let queue = self.clone();
        informer.on_event(move |event| {
            note(event, &mut queue.changed.lock());
            queue.wake.notify_one();
        });
    }
}

pub struct Objects {
    pub services: Store<Service>,
    slices: Store<EndpointSlice>,
    /// Those of this node; none unless host ports are served.
    pods: Store<Pod>,
    /// Only this node.
    pub nodes: Store<Node>,
    ranges: Store<DynamicObject>,
    pub queue: Arc<Queue>,
}

fn service_of(slice: &EndpointSlice) -> Option<String> {
    // A shared informer has the slices of headless Services too.
    let labels = slice
        .metadata
        .labels
        .as_ref()
        .filter(|labels| !labels.contains_key(HEADLESS))?;
    let name = labels.get("kubernetes.io/service-name")?;
    Some(format!("{}/{name}", slice.metadata.namespace.as_deref()?))
}

fn trigger_of(slice: &EndpointSlice) -> Option<Timestamp> {
    let annotations = slice.metadata.annotations.as_ref()?;
    annotations
        .get("endpoints.kubernetes.io/last-change-trigger-time")?
        .parse()
        .ok()
}

fn note_slice(event: &Event<EndpointSlice>, changed: &mut Changed) {
    changed.sources.extend(service_of(event.object()).map(Source::Service));
    if let Event::Updated(old, new) = event {
        changed.sources.extend(service_of(old).map(Source::Service));
        changed
            .triggers
            .extend(trigger_of(new).filter(|at| Some(*at) != trigger_of(old)));
        changed.triggers.truncate(TRIGGERS_MAX);
    }
}

impl Objects {
    /// Starts the informers, and returns when they have their first lists.
    pub async fn follow(options: &Options, client: &Client, metrics: &Metrics, stop: &CancellationToken) -> Objects {
        let proxied = ListParams {
            label_selector: format!("!{HEADLESS}"),
            ..ListParams::default()
        };
        let (services, slices) = (node::services(client, stop), node::slices(client, proxied, stop));
        slices
            .store()
            .add_index(BY_SERVICE, |s| service_of(s).into_iter().collect());
        let pods = options
            .host_ports
            .then(|| node::own_pods(client, &options.node_name, stop));
        let nodes = node::own_node(client, &options.node_name, stop);
        let resource = GroupVersionResource {
            group: "networking.k8s.io".into(),
            version: "v1".into(),
            resource: "servicecidrs".into(),
        };
        let ranges =
            Informer::dynamic(DynamicApi::new(client.clone(), resource, None), ListParams::default()).run(stop.clone());

        let queue = Arc::new(Queue::default());
        let (service_changes, endpoint_changes) = (metrics.service_changes.clone(), metrics.endpoint_changes.clone());
        queue.follow(&services, move |event, changed| {
            service_changes.inc();
            changed.sources.insert(Source::Service(key_of(&**event.object())));
        });
        queue.follow(&slices, move |event, changed| {
            endpoint_changes.inc();
            note_slice(event, changed);
        });
        if let Some(pods) = &pods {
            queue.follow(pods, |event, changed| {
                changed.sources.insert(Source::Pod(key_of(&**event.object())));
            });
            pods.wait_synced().await;
        }
        queue.follow(&nodes, |_, changed| changed.host = true);
        queue.follow(&ranges, |_, changed| changed.host = true);
        let objects = Objects {
            services: services.store(),
            slices: slices.store(),
            pods: pods.map(|pods| pods.store()).unwrap_or_default(),
            nodes: nodes.store(),
            ranges: ranges.store(),
            queue,
        };

        // Nothing waits for ServiceCIDRs: clusters before 1.33 do not have them.
        tokio::join!(services.wait_synced(), slices.wait_synced(), nodes.wait_synced());
        objects
    }

    pub fn sources(&self) -> impl Iterator<Item = Source> {
        let services = self.services.keys().into_iter().map(|k| Source::Service(k.to_string()));
        services.chain(self.pods.keys().into_iter().map(|k| Source::Pod(k.to_string())))
    }

    pub fn host(&self, options: &Options) -> Host {
        let objects = self.ranges.list();
        let texts = objects
            .iter()
            .filter_map(|o| o.data.get("spec")?["cidrs"].as_array())
            .flatten();
        let ranges = texts.filter_map(|text| text.as_str()?.parse().ok()).collect();
        Host::new(options, self.nodes.get(&options.node_name).as_deref(), ranges)
    }

    /// What `source` asks for now; nothing if it is gone.
    pub fn rules(
        &self,
        source: &Source,
        options: &Options,
        host: &Host,
        budget: &mut Budget,
    ) -> Result<Rules, Exceeded> {
        match source {
            Source::Service(key) => match self.services.get(key) {
                Some(s) => service::rules(key, &s, &self.slices.by_index(BY_SERVICE, key), options, host, budget),
                None => {
                    budget.release(key);
                    Ok(Rules::default())
                }
            },
            Source::Pod(key) => {
                let rules = self.pods.get(key).map(|pod| host_ports::rules(&pod, &options.families));
                Ok(rules.unwrap_or_default())
            }
        }
    }
}
