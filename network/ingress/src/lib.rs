//! The built-in ingress: a reverse proxy that is configured by Ingress objects and by Gateway API.
//!
//! `sources` follows the API. `translate` turns its objects into a routing table (`routing`) and into statuses, without
//! I/O. Every node serves the table (`serve`), and one master writes the statuses (`control`). This crate assigns no
//! addresses and writes no packet rules.
//!
//! Invariants: no port is open and no Service is watched until an Ingress or Gateway of ours exists. A change of
//! endpoints does not rebuild the table. A route whose access rule cannot be enforced refuses every request. A request
//! is sent twice only if it is idempotent and has no body. A node reads only the Secrets and ConfigMaps that routes name.
//! Every connection to a server needs a permit from `guard`, so no route reaches the loopback or link-local addresses of
//! the node. With [`Options::isolates_namespaces`], a route reaches only what a pod of its namespace could reach, and
//! what it says about a whole host applies only to the hosts of that namespace.
//!
//! Entry points: [`run_proxy`] and [`run_controller`].
//!
//! A crash closes the connections and leaves nothing on the machine. A cancel lets running requests finish first.

mod backends;
mod control;
mod guard;
mod htpasswd;
pub mod isolated;
mod json;
mod kinds;
mod limits;
mod node;
mod routing;
mod secrets;
mod serve;
mod sources;
#[cfg(test)]
mod tests;
mod translate;
mod warnings;

pub use control::run_controller;
pub use node::run_proxy;
pub use serve::Listen;

/// The settings of a proxy and of the controller.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The versions and cipher suites that clients are offered.
    pub tls: keelson_net::tls::Policy,
    /// Whether each Gateway gets an address of its own from a LoadBalancer Service. If not, Gateways share the
    /// addresses of the nodes.
    pub gateway_addresses: bool,
    /// Whether the cluster's setting `ingress-isolation` is on. If not, the controller reports what it would change.
    pub isolates_namespaces: bool,
    /// Whether anything enforces NetworkPolicies for pods. If not, they do not limit routes either.
    pub has_network_policies: bool,
    /// The cluster's ranges for pods.
    pub pod_ranges: Vec<ipnet::IpNet>,
    /// The cluster's ranges for Services.
    pub service_ranges: Vec<ipnet::IpNet>,
    /// The cluster's own ports, on which no Gateway may listen.
    pub reserved_ports: Vec<u16>,
    /// The name of this machine, for Events.
    pub node_name: String,
    /// The user as whom the proxies reach the API. The controller lets this user read the Secrets that routes name.
    pub proxy_user: String,
    /// The cluster's DNS servers, which resolve ExternalNames and the hosts of URLs in annotations.
    pub name_servers: Vec<std::net::SocketAddr>,
    /// The domain of Services' names, such as `cluster.local`.
    pub cluster_domain: String,
    /// The file of the access log. It is created when the first request is logged.
    pub access_log: std::path::PathBuf,
    /// Gets the series of requests, while the setting `enable-metrics` is on.
    pub metrics: keelson_metrics::Registry,
}

/// The name of the built-in IngressClass and GatewayClass.
const CLASS: &str = "keelson";
/// The controller name that makes a class ours.
const CONTROLLER: &str = "keelson.io/ingress";
/// The name of the Roles and RoleBindings that open Secrets to the proxies.
const ROLE: &str = "keelson:ingress";
/// The ConfigMap with the settings for all routes.
const CONFIG_MAP: &str = "kube-system/keelson-ingress";
/// The source of Events, and the proxy name on the Services of Gateways.
const COMPONENT: &str = "keelson-ingress";
