//! Follows the API. A kind is watched only from the moment when something needs it.

use crate::json::{Fields, Parts};
use crate::kinds::{
    CONFIG_MAPS, DEFINITION, GATEWAY_API, GATEWAY_API_OPTIONAL, INGRESS, INGRESS_CLASS, Kind, NAMESPACE, ROLES,
};
use crate::secrets::Watches;
use crate::translate::{self, Cache, Input, Object, Objects, Plan};
use crate::{CONFIG_MAP, Options, ROLE};
use k8s_openapi::api::core::v1::Service;
use keelson_client::informer::{InformerHandle, key_of, split_key};
use keelson_client::{Client, DynamicObject, Event, Informer, InformerFactory, ListParams, Store};
use keelson_machinery::codec::WITHOUT_MANAGED_FIELDS;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap, HashSet};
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

/// How soon a kind is tried again that is defined and cannot be listed.
const UNSERVED_PAUSE: Duration = Duration::from_secs(2);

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
    /// Whether a kind has to be tried again.
    has_unserved: bool,
}

impl Watcher {
    /// Watches a kind in all namespaces.
    pub fn watch(&self, kind: Kind, params: ListParams) -> Watch {
        self.watch_in("", kind, params)
    }

    fn watch_in(&self, namespace: &str, kind: Kind, params: ListParams) -> Watch {
        let mut api = kind.api(&self.factory.client, namespace);
        // Definitions are large, also in their annotations, and only their names matter.
        let names_only = kind.3 == DEFINITION.3;
        api.metadata_only = names_only;
        let informer = match Informer::dynamic(api, params) {
            informer if names_only => informer.with_fields("metadata(generation)"),
            informer if self.reader == Reader::Proxy && namespace.is_empty() => {
                informer.batched(WITHOUT_MANAGED_FIELDS)
            }
            informer => informer,
        };
        let informer = informer.with_transform(move |object| {
            // The items of a list come without these.
            object.api_version = kind.api_version();
            object.kind = kind.3.into();
            object
                .metadata
                .annotations
                .take_if(|_| names_only || kind.3 == CONFIG_MAPS.3);
        });
        let (changed, reader) = (self.changed.clone(), self.reader);
        informer.on_event(move |event| {
            let only_status = matches!(event, Event::Updated(old, new) if old.metadata.generation.is_some()
                && old.part("data") == new.part("data")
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
        tokio::select! {
            () = self.changed.notified() => {}
            () = sleep(UNSERVED_PAUSE), if self.has_unserved => {}
        }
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
    /// Those of [`GATEWAY_API_OPTIONAL`] that are installed.
    optional: [Option<Watch>; 3],
    /// By key. Each has a watch of its own, as Secrets have.
    config_maps: HashMap<String, Watch>,
    roles: Option<Watch>,
    services: Option<InformerHandle<Service>>,
    /// The Services that the last translation looked for. Changes of others are ignored.
    looked_up: Arc<Mutex<HashSet<String>>>,
    cache: Cache,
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
            has_unserved: false,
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
            cache: Cache::default(),
            optional: Default::default(),
            config_maps: HashMap::new(),
            _stop: stop.drop_guard(),
        }
    }

    /// The GatewayClasses, if Gateway API is installed.
    pub fn gateway_classes(&self) -> Option<&Watch> {
        self.gateway_api.as_ref().map(|([classes, ..], _)| classes)
    }

    /// Returns all Services, from the moment when an Ingress or Gateway is ours.
    pub fn services(&self) -> Option<Store<Service>> {
        self.services.as_ref().map(InformerHandle::store)
    }

    /// Returns all Ingresses, of any class.
    pub fn ingresses(&self) -> Vec<Object> {
        self.ingresses.informer.store().list()
    }

    /// Translates the current objects. The flag is false if some could not be read yet; another turn follows then.
    pub async fn plan(&mut self, node_addresses: &[IpAddr]) -> (Plan, bool) {
        for watch in [&self.ingress_classes, &self.ingresses, &self.definitions] {
            watch.informer.wait_synced().await;
        }
        let gateways_read = timeout(SYNC_TIMEOUT, self.follow_gateway_api()).await.is_ok();
        loop {
            let synced = async {
                for watch in self.config_maps.values() {
                    watch.informer.wait_synced().await;
                }
                self.secrets.wait_synced().await;
            };
            let secrets_read = timeout(SYNC_TIMEOUT, synced).await.is_ok();
            // The settings may hold a guard, so nothing is served without them.
            let settings_read = self
                .config_maps
                .get(CONFIG_MAP)
                .is_none_or(|watch| watch.informer.has_synced());
            let mut plan = off_the_workers(|| self.translate(node_addresses, gateways_read));
            self.cache = std::mem::take(&mut plan.cache);
            tracing::debug!(objects = plan.translated, "the ingress has translated");
            if plan.in_use && self.services.is_none() {
                self.follow_services().await;
                continue;
            }
            let config_maps = self.readable("configmaps", &plan.named_config_maps, plan.in_use).await;
            let secrets = self.readable("secrets", &plan.named_secrets, plan.in_use).await;
            let has_new_secret = self
                .secrets
                .follow(&self.watcher.factory.client, &secrets, &self.watcher.changed);
            if self.follow_config_maps(config_maps) || has_new_secret || !settings_read {
                continue;
            }
            if !(gateways_read && secrets_read) {
                self.watcher.changed.notify_one();
            }
            return (plan, gateways_read && secrets_read);
        }
    }

    /// Watches exactly the ConfigMaps `keys`. Returns whether that has changed anything.
    fn follow_config_maps(&mut self, keys: BTreeSet<String>) -> bool {
        let before = self.config_maps.len();
        self.config_maps.retain(|key, _| keys.contains(key));
        let is_same = self.config_maps.len() == before && before == keys.len();
        for key in keys {
            self.config_maps.entry(key).or_insert_with_key(|key| {
                let (namespace, name) = split_key(key);
                self.watcher.watch_in(
                    namespace,
                    CONFIG_MAPS,
                    ListParams::fields(format!("metadata.name={name}")),
                )
            });
        }
        !is_same
    }

    async fn follow_gateway_api(&mut self) {
        let definitions = self.definitions.informer.store();
        let is_defined = |kind: &Kind| definitions.contains(&format!("{}.{}", kind.2, kind.0));
        self.watcher.has_unserved = false;
        if !GATEWAY_API.iter().all(is_defined) {
            (self.gateway_api, self.optional) = Default::default();
            return;
        }
        let mut served = GATEWAY_API;
        if self.gateway_api.is_none() {
            for kind in &mut served {
                *kind = kind.served(&self.watcher.factory.client).await;
            }
        }
        for (kind, watch) in GATEWAY_API_OPTIONAL.iter().zip(&mut self.optional) {
            if !is_defined(kind) {
                *watch = None;
            } else if watch.is_none() {
                let served = kind.newest(&self.watcher.factory.client).await;
                *watch = served.map(|kind| self.watcher.watch(kind, ListParams::default()));
                self.watcher.has_unserved |= watch.is_none();
            }
        }
        let watch = |kind| self.watcher.watch(kind, ListParams::default());
        let (kinds, namespaces) = &*self
            .gateway_api
            .get_or_insert_with(|| (served.map(watch), watch(NAMESPACE)));
        for watch in kinds.iter().chain([namespaces]).chain(self.optional.iter().flatten()) {
            watch.informer.wait_synced().await;
        }
    }

    async fn follow_services(&mut self) {
        let InformerFactory { client, stop, .. } = &self.watcher.factory;
        let services = self.services.insert(keelson_client::node::services(client, stop));
        let (looked_up, changed) = (self.looked_up.clone(), self.watcher.changed.clone());
        services.on_event(move |event| {
            if looked_up.lock().contains(&key_of(&**event.object())) {
                changed.notify_one();
            }
        });
        services.wait_synced().await;
    }

    async fn readable(&mut self, resource: &str, named: &BTreeSet<String>, in_use: bool) -> BTreeSet<String> {
        if self.watcher.reader == Reader::Controller || named.is_empty() {
            return named.clone();
        }
        if !in_use {
            return BTreeSet::new();
        }
        let roles = &self
            .roles
            .get_or_insert_with(|| self.watcher.watch_roles(ROLES))
            .informer;
        roles.wait_synced().await;
        let mut granted = BTreeSet::new();
        for role in roles.store().list() {
            let rules = keelson_machinery::tree::items(role.part("rules")).iter();
            granted.extend(
                rules
                    .filter(|rule| rule["resources"][0] == resource)
                    .flat_map(|rule| rule.texts("resourceNames"))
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
        let [grpc_routes, tls_routes, backend_policies] = self.optional.each_ref().map(|watch| {
            gateway_api
                .and(watch.as_ref())
                .map(Watch::oldest_first)
                .unwrap_or_default()
        });
        let (ingress_classes, ingresses) = (self.ingress_classes.oldest_first(), self.ingresses.oldest_first());
        self.looked_up.lock().clear();
        translate::translate(&Input {
            options: &self.options,
            objects: &Objects {
                ingress_classes,
                ingresses,
                gateway_classes,
                gateways,
                routes: [http_routes, grpc_routes, tls_routes].concat(),
                backend_policies,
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
            cache: &self.cache,
            config_map: &|key| self.config_maps.get(key)?.informer.store().get(key),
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
