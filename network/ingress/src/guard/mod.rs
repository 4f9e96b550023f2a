//! Decides whether the proxy may connect to an address on behalf of a route.
//!
//! The proxy has the node's network, and tenants choose its servers: by URL, by ExternalName, or by writing an
//! EndpointSlice. So the decision is made for the address, after every lookup. It yields a [`Permit`], which is the only
//! way in this crate to open a connection or to take one from a pool.

mod nodes;
pub mod services;

use crate::Options;
use crate::limits::CHECKED_ENDPOINTS_MAX;
use crate::routing::Table;
use crate::routing::rule::{Backend, Principal};
use ipnet::IpNet;
use keelson_client::Client;
use keelson_network_policy::{Denial, Judge, Source};
use nodes::Nodes;
use services::Services;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

/// The right to send one request to an address, or to relay one connection to it.
pub struct Permit {
    address: SocketAddr,
}

impl Permit {
    /// Returns the address that was checked. For a cluster IP, it may be that of one endpoint.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Opens a connection.
    pub async fn connect(&self) -> io::Result<TcpStream> {
        TcpStream::connect(self.address).await
    }
}

/// Why a route may not connect to an address.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    #[error("it is a loopback, link-local or metadata address")]
    Unroutable,
    #[error(transparent)]
    Policy(#[from] Denial),
    #[error("it is an address for Services, and leads to no ready endpoint")]
    NoEndpoint,
    #[error("it leads to more than {CHECKED_ENDPOINTS_MAX} endpoints; use the Service's cluster IP")]
    TooManyEndpoints,
    #[error("it is a port of the ingress")]
    Loop,
}

/// What the decisions are made from. Each part is watched only from the moment when it is needed.
pub struct Guard {
    may_reach: fn(IpAddr) -> bool,
    options: Options,
    judge: OnceLock<Judge>,
    services: OnceLock<Services>,
    nodes: Nodes,
}

impl Guard {
    /// Returns a guard that refuses the addresses which `may_reach` rejects, and knows no policy yet.
    pub fn new(options: &Options, may_reach: fn(IpAddr) -> bool) -> Guard {
        Guard {
            may_reach,
            options: options.clone(),
            judge: OnceLock::new(),
            services: OnceLock::new(),
            nodes: Nodes::new(options.node_name.clone()),
        }
    }

    /// Applies NetworkPolicies from now on, if the cluster enforces them. Returns when they have been read.
    pub async fn watch_policies(&self, client: &Client, stop: &CancellationToken) {
        if !self.options.has_network_policies {
            return;
        }
        let judge = self.judge.get_or_init(|| {
            let node_name = self.options.node_name.clone();
            Judge::start(client.clone(), node_name, self.options.pod_ranges.clone(), stop.clone())
        });
        judge.wait_synced().await;
    }

    /// Returns whether any NetworkPolicy is applied.
    pub fn has_policies(&self) -> bool {
        self.judge.get().is_some_and(Judge::has_policies)
    }

    /// Follows the addresses of Services to their endpoints from now on, and returns those Services.
    pub fn use_services(&self, services: impl FnOnce() -> Services) -> &Services {
        self.services.get_or_init(services)
    }

    /// Recognizes the addresses of other nodes from now on.
    pub fn watch_nodes(&self, client: &Client, stop: &CancellationToken) {
        self.nodes.watch(client, stop);
    }

    /// Decides about a request to one address of `backend`.
    pub fn permit(&self, backend: &Backend, address: SocketAddr) -> Result<Permit, Refusal> {
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let judge = self.judge.get().filter(|judge| judge.has_policies());
        let (Some(judge), Principal::Pod(source)) = (judge, &backend.principal) else {
            return self.permit_if_routable(address);
        };
        let Some(mut endpoints) = self.services.get().and_then(|all| all.behind_cluster_ip(address)) else {
            return self.permit_for_pod(judge, source, address);
        };
        // The kernel would choose an endpoint after the check, and perhaps from an older list. So it is chosen here.
        let first = rand::random_range(0..endpoints.len().max(1));
        endpoints.rotate_left(first);
        let mut outcome = Err(Refusal::NoEndpoint);
        for endpoint in endpoints {
            outcome = self.permit_for_pod(judge, source, endpoint);
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// Decides about a connection that is relayed as bytes. It can carry no count of hops, so it must not come back.
    pub fn permit_relay(&self, backend: &Backend, address: SocketAddr, table: &Table) -> Result<Permit, Refusal> {
        let permit = self.permit(backend, address)?;
        let mut servers = self.behind_other_address(permit.address)?;
        if let Some(services) = self.services.get() {
            servers.extend(services.behind_cluster_ip(permit.address).unwrap_or_default());
        }
        servers.push(permit.address);
        let is_ingress = |server: &SocketAddr| {
            let is_ingress_port = table.sites.keys().any(|(_, port)| *port == server.port());
            table.sites.contains_key(&(Some(server.ip()), server.port()))
                || (is_ingress_port && !self.nodes.with_address(server.ip()).is_empty())
        };
        if servers.iter().any(is_ingress) {
            return Err(Refusal::Loop);
        }
        Ok(permit)
    }

    fn permit_if_routable(&self, address: SocketAddr) -> Result<Permit, Refusal> {
        if (self.may_reach)(address.ip()) {
            Ok(Permit { address })
        } else {
            Err(Refusal::Unroutable)
        }
    }

    /// Checks an address that is no cluster IP, and everything to which the kernel may translate it.
    fn permit_for_pod(&self, judge: &Judge, source: &Source, address: SocketAddr) -> Result<Permit, Refusal> {
        let permit = self.permit_if_routable(address)?;
        let has_address = |range: &IpNet| range.contains(&address.ip());
        if self.options.service_ranges.iter().any(has_address) {
            return Err(Refusal::NoEndpoint);
        }
        judge.check(source, address)?;
        for server in self.behind_other_address(address)? {
            judge.check(source, server)?;
        }
        Ok(permit)
    }

    /// Returns the servers behind an external IP, a load balancer, a node port or a host port.
    fn behind_other_address(&self, address: SocketAddr) -> Result<Vec<SocketAddr>, Refusal> {
        let node_names = std::cell::LazyCell::new(|| self.nodes.with_address(address.ip()));
        let mut servers = Vec::new();
        if let Some(services) = self.services.get() {
            servers = services.behind_other_address(address, || !node_names.is_empty());
        }
        if let Some(judge) = self.judge.get().filter(|judge| judge.is_host_port(address.port())) {
            for node_name in node_names.iter() {
                servers.extend(judge.behind_host_port(node_name, address.port()));
            }
        }
        if servers.len() > CHECKED_ENDPOINTS_MAX {
            return Err(Refusal::TooManyEndpoints);
        }
        Ok(servers)
    }
}
