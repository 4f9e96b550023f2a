//! Follows the API. A kind is watched only from the moment when something needs it.

use crate::json::{Fields, Parts};
use crate::kinds::{DEFINITION, GATEWAY_API, INGRESS, INGRESS_CLASS, Kind, NAMESPACE, ROLES};
use crate::secrets::Watches;
use crate::translate::{self, Input, Object, Objects, Plan, Regexes};
use crate::{Options, ROLE};
use k8s_openapi::api::core::v1::Service;
use keelson_client::informer::{InformerHandle, key_of};
use keelson_client::{Client, DynamicObject, Event, Informer, InformerFactory, ListParams};
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Changes within this time are translated together.
const BATCH: Duration = Duration::from_millis(20);
/// How long Gateway API or a Secret may hold up everything else while it is first read.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// An informer that wakes the translation, and stops when it is dropped.
pub struct Watch {
    pub kind: Kind,
    pub informer: InformerHandle<DynamicObject>,
    _stop: DropGuard,
}

impl Watch {
    fn oldest_first(&self) -> Vec<Object> {
        let mut objects = self.informer.store().list();
        objects.sort_by_cached_key(|object| (object.metadata.creation_timestamp.clone(), key_of(&**object)));
        objects
    }
}

/// Who follows the API.
#[derive(Clone, Copy, PartialEq)]
pub enum Reader {
    /// Reads every Secret that is named, and corrects statuses.
    Controller,
    /// Reads the Secrets that the controller has granted.
    Proxy,
}

/// Starts watches that wake one loop.
pub struct Watcher {
    pub factory: InformerFactory,
    pub changed: Arc<Notify>,
    reader: Reader,
}

impl Watcher {
    /// Watches a kind in all namespaces.
    pub fn watch(&self, kind: Kind, params: ListParams) -> Watch {
        let mut api = kind.api(&self.factory.client, "");
        // Definitions are large, also in their annotations, and only their names matter.
        let names_only = kind.3 == DEFINITION.3;
        api.metadata_only = names_only;
        let informer = Informer::dynamic(api, params).with_transform(move |object| {
            // The items of a list come without these.
            object.api_version = kind.api_version();
            object.kind = kind.3.into();
            object.metadata.annotations.take_if(|_| names_only);
        });
        let (changed, reader) = (self.changed.clone(), self.reader);
        informer.on_event(move |event| {
            let only_status = matches!(event, Event::Updated(old, new) if old.metadata.generation.is_some()
                && old.spec() == new.spec() && old.metadata.annotations == new.metadata.annotations && old.metadata.labels == new.metadata.labels);
            if reader == Reader::Controller || !only_status {
                changed.notify_one();
            }
        });
        let stop = CancellationToken::new();
        Watch {
            kind,
            informer: informer.run(stop.clone()),
            _stop: stop.drop_guard(),
        }
    }

    /// Watches our Roles or RoleBindings.
    pub fn watch_roles(&self, kind: Kind) -> Watch {
        self.watch(kind, ListParams::fields(format!("metadata.name={ROLE}")))
    }

    /// Returns when something has changed.
    pub async fn wait(&self) {
        self.changed.notified().await;
        sleep(BATCH).await;
    }
}

/// The copies of everything that a translation reads.
pub struct Sources {
    pub watcher: Watcher,
    pub secrets: Watches,
    pub ingress_classes: Watch,
    options: Options,
    ingresses: Watch,
    definitions: Watch,
    /// The kinds of [`GATEWAY_API`], and Namespaces.
    gateway_api: Option<([Watch; 4], Watch)>,
    roles: Option<Watch>,
    services: Option<InformerHandle<Service>>,
    /// The Services that the last translation looked for. Changes of others are ignored.
    looked_up: Arc<Mutex<HashSet<String>>>,
    regexes: Regexes,
    _stop: DropGuard,
}

impl Sources {
    /// Starts the watches that tell whether there is anything to do.
    pub fn new(options: Options, client: Client, reader: Reader) -> Sources {
        let stop = CancellationToken::new();
        let watcher = Watcher {
            factory: InformerFactory::new(client, stop.clone()),
            changed: Arc::default(),
            reader,
        };
        let [ingress_classes, ingresses, definitions] =
            [INGRESS_CLASS, INGRESS, DEFINITION].map(|kind| watcher.watch(kind, ListParams::default()));
        Sources {
            watcher,
            secrets: Watches::default(),
            ingress_classes,
            options,
            ingresses,
            definitions,
            gateway_api: None,
            roles: None,
            services: None,
            looked_up: Arc::default(),
            regexes: Regexes::new(),
            _stop: stop.drop_guard(),
        }
    }

    /// The GatewayClasses, if Gateway API is installed.
    pub fn gateway_classes(&self) -> Option<&Watch> {
        self.gateway_api.as_ref().map(|([classes, ..], _)| classes)
    }

    /// Translates the current objects. The flag is false if some could not be read yet; another turn follows then.
    pub async fn plan(&mut self, node_addresses: &[IpAddr]) -> (Plan, bool) {
        for watch in [&self.ingress_classes, &self.ingresses, &self.definitions] {
            watch.informer.wait_synced().await;
        }
        let gateways_read = timeout(SYNC_TIMEOUT, self.follow_gateway_api()).await.is_ok();
        loop {
            let secrets_read = timeout(SYNC_TIMEOUT, self.secrets.wait_synced()).await.is_ok();
            let mut plan = off_the_workers(|| self.translate(node_addresses, gateways_read));
            self.regexes = std::mem::take(&mut plan.regexes);
            if plan.in_use && self.services.is_none() {
                self.follow_services().await;
                continue;
            }
            let readable = self.readable(&plan.named_secrets).await;
            if self
                .secrets
                .follow(&self.watcher.factory.client, &readable, &self.watcher.changed)
            {
                continue;
            }
            if !(gateways_read && secrets_read) {
                self.watcher.changed.notify_one();
            }
            return (plan, gateways_read && secrets_read);
        }
    }

    async fn follow_gateway_api(&mut self) {
        let definitions = self.definitions.informer.store();
        if !GATEWAY_API
            .iter()
            .all(|kind| definitions.contains(&format!("{}.{}", kind.2, kind.0)))
        {
            self.gateway_api = None;
            return;
        }
        let mut served = GATEWAY_API;
        if self.gateway_api.is_none() {
            for kind in &mut served {
                *kind = kind.served(&self.watcher.factory.client).await;
            }
        }
        let watch = |kind| self.watcher.watch(kind, ListParams::default());
        let (kinds, namespaces) = &*self
            .gateway_api
            .get_or_insert_with(|| (served.map(watch), watch(NAMESPACE)));
        for watch in kinds.iter().chain([namespaces]) {
            watch.informer.wait_synced().await;
        }
    }

    async fn follow_services(&mut self) {
        let services = self.services.insert(self.watcher.factory.informer());
        let (looked_up, changed) = (self.looked_up.clone(), self.watcher.changed.clone());
        services.on_event(move |event| {
            if looked_up.lock().contains(&key_of(&**event.object())) {
                changed.notify_one();
            }
        });
        services.wait_synced().await;
    }

    async fn readable(&mut self, named: &BTreeSet<String>) -> BTreeSet<String> {
        if self.watcher.reader == Reader::Controller || named.is_empty() {
            return named.clone();
        }
        let roles = &self
            .roles
            .get_or_insert_with(|| self.watcher.watch_roles(ROLES))
            .informer;
        roles.wait_synced().await;
        let mut granted = BTreeSet::new();
        for role in roles.store().list() {
            granted.extend(
                role.part("rules")[0]
                    .texts("resourceNames")
                    .iter()
                    .map(|name| format!("{}/{name}", role.namespace())),
            );
        }
        &granted & named
    }

    fn translate(&self, node_addresses: &[IpAddr], with_gateways: bool) -> Plan {
        let gateway_api = self.gateway_api.as_ref().filter(|_| with_gateways);
        let [gateway_classes, gateways, http_routes, grants] = gateway_api
            .map(|(kinds, _)| kinds.each_ref().map(Watch::oldest_first))
            .unwrap_or_default();
        let (ingress_classes, ingresses) = (self.ingress_classes.oldest_first(), self.ingresses.oldest_first());
        self.looked_up.lock().clear();
        translate::translate(&Input {
            options: &self.options,
            objects: &Objects {
                ingress_classes,
                ingresses,
                gateway_classes,
                gateways,
                http_routes,
                grants,
            },
            service: &|key| {
                // Noted before it is read, so that no change falls between the two.
                self.looked_up.lock().insert(key.to_owned());
                self.services.as_ref()?.store().get(key)
            },
            namespace: &|name| gateway_api?.1.informer.store().get(name),
            secrets: &self.secrets.secrets,
            node_addresses,
            regexes: &self.regexes,
            now: &format!("{:.0}", jiff::Timestamp::now()),
        })
    }
}

/// Lets the runtime move its other tasks to another thread meanwhile. A translation grows with all routes together.
fn off_the_workers<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(work),
        _ => work(),
    }
}
