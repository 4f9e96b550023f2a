//! The endpoints of the Services that routes name, and the choice among them.

use crate::limits::{LIMIT_EXCEEDED, NAMESPACE_ENDPOINTS_MAX};
use crate::routing::rule::Backend;
use crate::serve::pool::Pool;
use crate::translate::{Object, Problem, RoutedPorts};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::informer::split_key;
use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// One port of one pod.
pub struct Endpoint {
    pub address: SocketAddr,
    /// The value of an affinity cookie. It is the same on all nodes.
    pub id: String,
    pub pool: Pool,
}

impl Endpoint {
    /// An endpoint without connections.
    pub fn new(address: SocketAddr) -> Arc<Endpoint> {
        let id = hex::encode(&Sha256::digest(address.to_string())[..16]);
        Arc::new(Endpoint {
            address,
            id,
            pool: Pool::default(),
        })
    }
}

/// Which endpoint a request should get.
#[derive(Clone, Copy)]
pub enum Preference<'a> {
    None,
    /// The one with this id.
    Id(&'a str),
    /// The same one for the same hash, on all nodes. An endpoint that comes or goes moves only its own share.
    Hash(u64),
}

impl Preference<'_> {
    /// The preference of requests with this key.
    pub fn for_key(key: &[u8]) -> Self {
        Preference::Hash(hash(key))
    }

    /// The preferred one of the `endpoints` that have not `failed`.
    pub fn among<'e>(self, endpoints: &'e [Arc<Endpoint>], failed: &[SocketAddr]) -> Option<&'e Arc<Endpoint>> {
        let mut usable = endpoints.iter().filter(|endpoint| !failed.contains(&endpoint.address));
        match self {
            Preference::None => None,
            Preference::Id(id) => usable.find(|endpoint| endpoint.id == id),
            Preference::Hash(key) => usable.max_by_key(|endpoint| hash((key, &endpoint.id))),
        }
    }
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

#[derive(Default)]
struct Port {
    ready: Vec<Arc<Endpoint>>,
    /// Terminating endpoints that still serve. They are used when no ready one is left.
    draining: Vec<Arc<Endpoint>>,
    turn: AtomicUsize,
}

impl Port {
    fn endpoints(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        self.ready.iter().chain(&self.draining)
    }
}

/// The ports of one Service that routes name. Its other ports cost nothing.
#[derive(Default)]
struct Service {
    ports: BTreeMap<String, Port>,
    /// What it takes of [`NAMESPACE_ENDPOINTS_MAX`].
    charged: usize,
    /// The ports that have no endpoints because of that limit.
    refused: Vec<String>,
}

impl Service {
    fn endpoints(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        self.ports.values().flat_map(Port::endpoints)
    }
}

#[derive(Default)]
struct Services {
    by_key: HashMap<String, Service>,
    /// The sum of [`Service::charged`], by namespace.
    charged: HashMap<String, usize>,
}

impl Services {
    /// Replaces a Service by one with the ports `names`.
    fn read(&mut self, key: &str, names: BTreeSet<String>, slices: Slices) {
        let before = self.by_key.remove(key).unwrap_or_default();
        let charged = self.charged.entry(split_key(key).0.to_owned()).or_default();
        *charged -= before.charged;
        let service = service(names, &slices(key), &before, NAMESPACE_ENDPOINTS_MAX - *charged);
        *charged += service.charged;
        self.by_key.insert(key.to_owned(), service);
    }
}

/// Finds the current EndpointSlices of a Service.
pub type Slices<'a> = &'a dyn Fn(&str) -> Vec<Arc<EndpointSlice>>;

/// Endpoints by Service and port name.
#[derive(Default)]
pub struct Backends(RwLock<Services>);

impl Backends {
    /// Starts to keep the endpoints of the `routed` ports, and tries those again that were refused.
    pub fn add(&self, routed: &RoutedPorts, slices: Slices) {
        for (key, ports) in routed {
            let mut services = self.0.write();
            let known = services.by_key.get(key);
            if known.is_none_or(|known| !known.refused.is_empty() || ports.keys().any(|p| !known.ports.contains_key(p)))
            {
                let names = known
                    .iter()
                    .flat_map(|known| known.ports.keys())
                    .chain(ports.keys())
                    .cloned()
                    .collect();
                services.read(key, names, slices);
            }
        }
    }

    /// Forgets all ports but the `routed` ones.
    pub fn retain(&self, routed: &RoutedPorts) {
        let Services { by_key, charged } = &mut *self.0.write();
        by_key.retain(|key, _| routed.contains_key(key));
        charged.clear();
        for (key, service) in by_key {
            service.ports.retain(|name, _| routed[key].contains_key(name));
            service.charged = service.charged.min(service.endpoints().count());
            if service.charged > 0 {
                *charged.entry(split_key(key).0.to_owned()).or_default() += service.charged;
            }
        }
    }

    /// Reads the slices of a kept Service again. Endpoints that remain keep their connections.
    pub fn refresh(&self, key: &str, slices: Slices) {
        let mut services = self.0.write();
        if let Some(known) = services.by_key.get(key) {
            let names = known.ports.keys().cloned().collect();
            services.read(key, names, slices);
        }
    }

    /// For each Service with ports that were refused, an object that routes to one of them.
    pub fn problems(&self, routed: &RoutedPorts) -> Vec<(Object, Problem)> {
        let problem = |(key, service): (&String, &Service)| {
            let object = service.refused.iter().find_map(|name| routed.get(key)?.get(name))?;
            let message = format!(
                "some ports of Service {key} answer 503, because the ports times the endpoints of its namespace \
                 exceed the limit of {NAMESPACE_ENDPOINTS_MAX}; route to fewer ports of each Service"
            );
            Some((object.clone(), Problem(LIMIT_EXCEEDED, message)))
        };
        self.0.read().by_key.iter().filter_map(problem).collect()
    }

    /// Whether the backend has a ready endpoint. An external one is taken to have.
    pub fn is_ready(&self, backend: &Backend) -> bool {
        backend.external.is_some() || self.with_port(backend, |port| port.ready.first().cloned()).is_some()
    }

    /// Whether the backend has a ready endpoint with this id.
    pub fn has(&self, backend: &Backend, id: &str) -> bool {
        self.with_port(backend, |port| {
            port.ready.iter().find(|endpoint| endpoint.id == id).cloned()
        })
        .is_some()
    }

    /// The preferred endpoint, else the next in turn. It is none of those that have `failed`.
    pub fn choose(&self, backend: &Backend, preference: Preference, failed: &[SocketAddr]) -> Option<Arc<Endpoint>> {
        self.with_port(backend, |port| {
            let turn = port.turn.fetch_add(1, Ordering::Relaxed);
            let preferred = preference.among(&port.ready, failed);
            let in_turn = [&port.ready, &port.draining].into_iter().flat_map(|endpoints| {
                let (before, after) = endpoints.split_at(turn % endpoints.len().max(1));
                after.iter().chain(before)
            });
            preferred
                .into_iter()
                .chain(in_turn)
                .find(|endpoint| !failed.contains(&endpoint.address))
                .cloned()
        })
    }

    fn with_port(&self, backend: &Backend, find: impl Fn(&Port) -> Option<Arc<Endpoint>>) -> Option<Arc<Endpoint>> {
        find(self.0.read().by_key.get(&backend.service)?.ports.get(&backend.port)?)
    }

    /// Closes the connections that have not been used for a while.
    pub fn close_idle(&self) {
        for endpoint in self.0.read().by_key.values().flat_map(Service::endpoints) {
            endpoint.pool.close_idle();
        }
    }
}

/// The ports `names` of a Service. The first costs no more than the slices do; the others may have `room` endpoints.
fn service(names: BTreeSet<String>, slices: &[Arc<EndpointSlice>], before: &Service, room: usize) -> Service {
    let mut listed = HashMap::<&str, Vec<(&EndpointSlice, u16)>>::new();
    for slice in slices {
        for port in slice.ports.iter().flatten() {
            let name = port.name.as_deref().unwrap_or_default();
            if let Some(Ok(number)) = port.port.map(u16::try_from).filter(|_| names.contains(name)) {
                listed.entry(name).or_default().push((slice, number));
            }
        }
    }
    let known: HashMap<_, _> = before.endpoints().map(|e| (e.address, e)).collect();
    let mut service = Service::default();
    for name in names {
        let mut slices = listed.remove(name.as_str()).unwrap_or_default();
        let endpoints = slices.iter().map(|(slice, _)| slice.endpoints.len()).sum();
        let cost = if service.ports.is_empty() { 0 } else { endpoints };
        if service.charged + cost <= room {
            service.charged += cost;
        } else {
            slices.clear();
            service.refused.push(name.clone());
        }
        service.ports.insert(name, port(&slices, &known));
    }
    service
}

/// One port, from the slices that list it, each with its number there.
fn port(slices: &[(&EndpointSlice, u16)], known: &HashMap<SocketAddr, &Arc<Endpoint>>) -> Port {
    // Keyed by address, because an endpoint may be in two slices while it moves between them.
    let mut serving = BTreeMap::<_, bool>::new();
    for (slice, number) in slices {
        for endpoint in slice.endpoints.iter() {
            let conditions = endpoint.conditions.clone().unwrap_or_default();
            let ready = conditions.ready.unwrap_or(true);
            let draining = conditions.serving == Some(true) && conditions.terminating == Some(true);
            let ip = endpoint.addresses.first().and_then(|address| address.parse().ok());
            if let Some(ip) = ip.filter(|_| ready || draining) {
                *serving.entry(SocketAddr::new(ip, *number)).or_default() |= ready;
            }
        }
    }
    let mut port = Port::default();
    for (address, ready) in serving {
        let endpoint = known
            .get(&address)
            .copied()
            .cloned()
            .unwrap_or_else(|| Endpoint::new(address));
        if ready { &mut port.ready } else { &mut port.draining }.push(endpoint);
    }
    port
}
