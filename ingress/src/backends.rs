//! The endpoints of the Services that routes name, and the choice among them.

use crate::routing::rule::Backend;
use crate::serve::pool::Pool;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet, HashMap};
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

type Ports = BTreeMap<String, Port>;
/// Finds the current EndpointSlices of a Service.
pub type Slices<'a> = &'a dyn Fn(&str) -> Vec<Arc<EndpointSlice>>;

/// Endpoints by Service and port name.
#[derive(Default)]
pub struct Backends(RwLock<HashMap<String, Ports>>);

impl Backends {
    /// Starts to keep the endpoints of `services`.
    pub fn add(&self, services: &BTreeSet<String>, slices: Slices) {
        for service in services {
            self.0
                .write()
                .entry(service.clone())
                .or_insert_with(|| ports(&slices(service), &Ports::new()));
        }
    }

    /// Forgets all Services but `services`.
    pub fn retain(&self, services: &BTreeSet<String>) {
        self.0.write().retain(|service, _| services.contains(service));
    }

    /// Reads the slices of a kept Service again. Endpoints that remain keep their connections.
    pub fn refresh(&self, service: &str, slices: Slices) {
        if let Some(known) = self.0.write().get_mut(service) {
            *known = ports(&slices(service), known);
        }
    }

    /// Whether the backend has a ready endpoint.
    pub fn is_ready(&self, backend: &Backend) -> bool {
        self.with_port(backend, |port| port.ready.first().cloned()).is_some()
    }

    /// Whether the backend has a ready endpoint with this id.
    pub fn has(&self, backend: &Backend, id: &str) -> bool {
        self.with_port(backend, |port| {
            port.ready.iter().find(|endpoint| endpoint.id == id).cloned()
        })
        .is_some()
    }

    /// The endpoint with the id `sticky`, else the next in turn. It is none of those that have `failed`.
    pub fn choose(&self, backend: &Backend, sticky: Option<&str>, failed: &[SocketAddr]) -> Option<Arc<Endpoint>> {
        self.with_port(backend, |port| {
            let turn = port.turn.fetch_add(1, Ordering::Relaxed);
            let sticky = sticky.and_then(|id| port.ready.iter().find(|endpoint| endpoint.id == id));
            let in_turn = [&port.ready, &port.draining].into_iter().flat_map(|endpoints| {
                let (before, after) = endpoints.split_at(turn % endpoints.len().max(1));
                after.iter().chain(before)
            });
            sticky
                .into_iter()
                .chain(in_turn)
                .find(|endpoint| !failed.contains(&endpoint.address))
                .cloned()
        })
    }

    fn with_port(&self, backend: &Backend, find: impl Fn(&Port) -> Option<Arc<Endpoint>>) -> Option<Arc<Endpoint>> {
        find(self.0.read().get(&backend.service)?.get(&backend.port)?)
    }

    /// Closes the connections that have not been used for a while.
    pub fn close_idle(&self) {
        for endpoint in self.0.read().values().flat_map(Ports::values).flat_map(Port::endpoints) {
            endpoint.pool.close_idle();
        }
    }
}

fn ports(slices: &[Arc<EndpointSlice>], before: &Ports) -> Ports {
    // Keyed by address, because an endpoint may be in two slices while it moves between them.
    let mut serving = BTreeMap::<_, bool>::new();
    for slice in slices {
        for endpoint in slice.endpoints.iter() {
            let conditions = endpoint.conditions.clone().unwrap_or_default();
            let ready = conditions.ready.unwrap_or(true);
            let draining = conditions.serving == Some(true) && conditions.terminating == Some(true);
            let ip = endpoint.addresses.first().and_then(|address| address.parse().ok());
            let Some(ip) = ip.filter(|_| ready || draining) else {
                continue;
            };
            for port in slice.ports.iter().flatten() {
                if let Some(Ok(number)) = port.port.map(u16::try_from) {
                    let name = port.name.as_deref().unwrap_or_default();
                    *serving.entry((name, SocketAddr::new(ip, number))).or_default() |= ready;
                }
            }
        }
    }
    let known: HashMap<_, _> = before
        .values()
        .flat_map(Port::endpoints)
        .map(|e| (e.address, e))
        .collect();
    let mut ports = Ports::new();
    for ((name, address), ready) in serving {
        let endpoint = known.get(&address).copied().cloned().unwrap_or_else(|| {
            let id = hex::encode(&Sha256::digest(address.to_string())[..16]);
            Arc::new(Endpoint {
                address,
                id,
                pool: Pool::default(),
            })
        });
        let port = ports.entry(name.to_owned()).or_default();
        if ready { &mut port.ready } else { &mut port.draining }.push(endpoint);
    }
    ports
}
