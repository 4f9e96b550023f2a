//! The routes of one Service, from it and its EndpointSlices.

use crate::Options;
use crate::endpoints::{self, Endpoints, Slices, parse_ip, parse_port};
use crate::health_checks::HealthCheck;
use crate::host::Host;
use crate::limits::{AFFINITY_ELEMENTS, Budget, Exceeded, FRONTEND_ELEMENTS};
use crate::rules::{Backends, Entrance, Frontend, Policy, Route, Rules, Target};
use crate::table::range_set;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{LoadBalancerIngress, PortStatus, Service, ServicePort, ServiceSpec};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_nftables::{Family, Name, Protocol};
use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Default of `sessionAffinityConfig.clientIP.timeoutSeconds`.
const AFFINITY_SECONDS: i32 = 10_800;
/// Services with one of these labels are not this proxy's.
const OTHERS_LABELS: [&str; 2] = [
    "service.kubernetes.io/service-proxy-name",
    "service.kubernetes.io/headless",
];
const DNS_SERVICE: &str = "kube-system/kube-dns";
const DNS_PORT: u16 = 53;
const DNS_FALLBACKS_MAX: usize = 8;
/// Its TCP flows are deleted like those of UDP, so that clients of a lost master get a reset instead of waiting.
const API_SERVICE: &str = "default/kubernetes";

/// Adds the rules of one family.
struct Builder<'a> {
    options: &'a Options,
    host: &'a Host,
    /// `namespace/name`
    key: &'a str,
    spec: &'a ServiceSpec,
    family: Family,
    cluster_ip: IpAddr,
    external_ips: Vec<IpAddr>,
    balancers: Vec<Balancer>,
    slices: Slices<'a>,
    rules: Rules,
}

fn addresses<'a>(texts: impl Iterator<Item = &'a String>, family: Family) -> Vec<IpAddr> {
    texts
        .filter_map(|t| parse_ip(t))
        .filter(|ip| Family::of(*ip) == family)
        .collect()
}

fn is_local(policy: &Option<String>) -> bool {
    policy.as_deref() == Some("Local")
}

/// Seconds for which a client keeps its endpoint.
fn affinity(spec: &ServiceSpec) -> Option<i32> {
    let config = spec.session_affinity_config.as_ref();
    let seconds = config
        .and_then(|c| c.client_ip.as_ref()?.timeout_seconds)
        .filter(|t| *t > 0);
    (spec.session_affinity.as_deref() == Some("ClientIP")).then_some(seconds.unwrap_or(AFFINITY_SECONDS))
}

/// An address at which a load balancer hands packets over as they came.
struct Balancer {
    ip: IpAddr,
    /// If its entry lists ports, it counts only for those.
    ports: Option<HashSet<(Protocol, u16)>>,
}

/// Entries with `ipMode: Proxy` are the balancer's own: connections to them must reach it.
fn balancers(service: &Service, family: Family) -> Vec<Balancer> {
    let balancer = |entry: &LoadBalancerIngress| {
        let listed = entry.ports.as_ref().filter(|ports| !ports.is_empty());
        let port = |p: &PortStatus| Protocol::parse(Some(&p.protocol)).zip(parse_port(p.port));
        Some(Balancer {
            ip: addresses(entry.ip.iter(), family).pop()?,
            ports: listed.map(|ports| ports.iter().filter_map(port).collect()),
        })
    };
    let status = service.status.as_ref().and_then(|s| s.load_balancer.as_ref());
    let ingress = status.and_then(|l| l.ingress.as_ref()).into_iter().flatten();
    ingress
        .filter(|i| i.ip_mode.as_deref() != Some("Proxy"))
        .filter_map(balancer)
        .collect()
}

impl<'a> Builder<'a> {
    /// The elements that all ports take at most. It takes linear time, which building them does not.
    fn cost(&self) -> usize {
        let port = |port: &'a ServicePort| {
            let frontends = 1 + usize::from(port.node_port.is_some()) + self.external_ips.len() + self.balancers.len();
            let (endpoints, sticky) = (self.slices.count(port), affinity(self.spec).is_some());
            frontends * (FRONTEND_ELEMENTS + endpoints) + usize::from(sticky) * endpoints * AFFINITY_ELEMENTS
        };
        self.spec
            .ports
            .iter()
            .flatten()
            .map(port)
            .fold(0, usize::saturating_add)
    }

    /// Returns this node's DNS server, if it serves the port.
    fn local_dns(&self, port: &ServicePort) -> Option<SocketAddr> {
        let has_selector = self.spec.selector.as_ref().is_some_and(|s| !s.is_empty());
        let is_dns = self.key == DNS_SERVICE && port.port == i32::from(DNS_PORT) && !has_selector;
        let ip = self
            .options
            .local_dns
            .iter()
            .find(|ip| is_dns && Family::of(**ip) == self.family)?;
        Some(SocketAddr::new(*ip, DNS_PORT))
    }

    fn listed_endpoints(&self, port: &'a ServicePort) -> Endpoints {
        Endpoints::new(port, &self.slices, &self.options.node_name, self.host.zone.as_deref())
    }

    /// Adds a chain that uses this node's DNS server while its socket is open, and another node's otherwise. The kernel
    /// decides, since this process is gone by then.
    fn dns_with_fallback(&mut self, port: &'a ServicePort, protocol: Protocol) -> Option<Target> {
        let local = self.local_dns(port).filter(|_| self.options.dns_fallback)?;
        let listed = self.listed_endpoints(port).cluster;
        let others: Vec<_> = listed
            .iter()
            .filter(|server| **server != local)
            .take(DNS_FALLBACKS_MAX)
            .collect();
        let ip = self.family.header();
        let translate = |server: &SocketAddr| format!("meta l4proto {protocol} dnat {ip} to {server}");
        let (last, earlier) = others.split_last()?;
        // The socket is looked up by the packet's destination. Connection tracking already has the original one.
        let mut body = vec![format!(
            "{ip} daddr set {} socket transparent 0 {}",
            local.ip(),
            translate(&local)
        )];
        for (position, server) in earlier.iter().enumerate() {
            body.push(format!(
                "numgen random mod {} 0 {}",
                others.len() - position,
                translate(server)
            ));
        }
        body.push(translate(last));
        let chain = Name::new("cluster", (self.key, self.family, protocol));
        self.rules.chains.insert(chain, body);
        Some(Target::Chain(chain))
    }

    /// The target for one traffic policy. With session affinity, its chains are added.
    fn target(&mut self, (protocol, port): (Protocol, u16), endpoints: &Endpoints, only_local: bool) -> Target {
        if endpoints.cluster.is_empty() {
            return Target::Refuse;
        }
        let (kind, backends) = if only_local {
            ("local", &endpoints.local)
        } else {
            ("cluster", &endpoints.cluster)
        };
        let Some(seconds) = affinity(self.spec).filter(|_| !backends.is_empty()) else {
            return Target::Random(backends.clone());
        };
        let (id, ip) = ((self.key, self.family, protocol, port), self.family.header());
        let (mut body, mut arms) = (Vec::new(), Vec::new());
        for (index, backend) in backends.iter().enumerate() {
            let (chain, clients) = (
                Name::new("endpoint", (id, backend)),
                Name::new("clients", (id, backend)),
            );
            // The timeout is in the rule, because that of a set cannot be changed.
            let renew = format!("update @{clients} {{ {ip} saddr timeout {seconds}s }}");
            let translate = format!("meta l4proto {protocol} dnat {ip} to {backend}");
            self.rules.chains.insert(chain, vec![renew, translate]);
            self.rules.client_sets.insert(clients, self.family);
            body.push(format!("{ip} saddr @{clients} goto {chain}"));
            arms.push(format!("{index} : goto {chain}"));
        }
        body.push(format!(
            "numgen random mod {} vmap {{ {} }}",
            arms.len(),
            arms.join(", ")
        ));
        let chain = Name::new(kind, id);
        self.rules.chains.insert(chain, body);
        Target::Chain(chain)
    }

    fn port(&mut self, port: &'a ServicePort, guard: Option<Name>) {
        let Some(id @ (protocol, number)) = Protocol::parse(port.protocol.as_deref()).zip(parse_port(port.port)) else {
            return;
        };
        let endpoints = self
            .local_dns(port)
            .map_or_else(|| self.listed_endpoints(port), Endpoints::on_host);
        let deletes_flows = protocol == Protocol::Udp || self.key == API_SERVICE;
        let mut route = Route {
            policy: Policy::Internal,
            target: self
                .dns_with_fallback(port, protocol)
                .unwrap_or_else(|| self.target(id, &endpoints, is_local(&self.spec.internal_traffic_policy))),
            outside: None,
            guard: None,
            hairpins: endpoints.hairpins.clone(),
            serving: if deletes_flows {
                endpoints.serving.clone()
            } else {
                Backends::default()
            },
        };
        let at = |ip: &IpAddr| Frontend::new(Entrance::Address, *ip, protocol, number);
        self.rules.routes.push((at(&self.cluster_ip), route.clone()));

        let node_port = port.node_port.and_then(parse_port);
        let balancers = self
            .balancers
            .iter()
            .filter(|b| b.ports.as_ref().is_none_or(|ports| ports.contains(&id)));
        let mut exposed: Vec<_> = balancers.map(|b| (at(&b.ip), guard)).collect();
        exposed.extend(self.external_ips.iter().map(|ip| (at(ip), None)));
        exposed.extend(node_port.map(|p| (Frontend::new(Entrance::NodePort, self.cluster_ip, protocol, p), None)));
        if exposed.is_empty() {
            return;
        }
        (route.policy, route.target) = (Policy::External, self.target(id, &endpoints, false));
        if is_local(&self.spec.external_traffic_policy) {
            (route.policy, route.outside) = (Policy::Local, Some(self.target(id, &endpoints, true)));
        }
        for (frontend, guard) in exposed {
            self.rules.routes.push((frontend, Route { guard, ..route.clone() }));
        }
    }

    /// Adds the chain that enforces `loadBalancerSourceRanges`, if they restrict this family.
    fn guard(&mut self) -> Option<Name> {
        let texts = self.spec.load_balancer_source_ranges.iter().flatten();
        // Ranges of the other family say nothing about these addresses. One that does not parse allows nobody.
        let parsed = texts.map(|r| r.trim().parse::<IpNet>().ok());
        let named: Vec<_> = parsed
            .filter(|r| r.is_none_or(|r| Family::of(r.addr()) == self.family))
            .collect();
        let mut allowed: Vec<IpNet> = named.iter().flatten().copied().collect();
        if named.is_empty() || self.balancers.is_empty() || allowed.iter().any(|r| r.prefix_len() == 0) {
            return None;
        }
        let mut body = Vec::new();
        let ip = self.family.header();
        let accept = |ranges: &[IpNet]| range_set(ranges, self.family).map(|set| format!("{ip} saddr {set} return"));
        body.extend(accept(&allowed));
        // A balancer's address is often on a link of the node. What the node sends there comes from that address.
        if self
            .host
            .ips
            .iter()
            .any(|node| allowed.iter().any(|r| r.contains(node)))
        {
            allowed = self.balancers.iter().map(|b| IpNet::from(b.ip)).collect();
            body.extend(accept(&allowed).map(|rule| format!("fib saddr type local {rule}")));
        }
        body.push("drop".to_owned());
        let chain = Name::new("sources", (self.key, self.family));
        self.rules.chains.insert(chain, body);
        Some(chain)
    }
}

/// Everything that `service` asks for; nothing if it has no cluster IP or belongs to another proxy. It is taken
/// from `budget` before it is built.
pub fn rules(
    key: &str,
    service: &Service,
    slices: &[Arc<EndpointSlice>],
    options: &Options,
    host: &Host,
    budget: &mut Budget,
) -> Result<Rules, Exceeded> {
    let mut rules = Rules::default();
    let labels = service.metadata.labels.as_ref();
    let is_ours = !labels.is_some_and(|l| OTHERS_LABELS.iter().any(|o| l.contains_key(*o)));
    let Some(spec) = service
        .spec
        .as_ref()
        .filter(|s| is_ours && s.type_.as_deref() != Some("ExternalName"))
    else {
        budget.release(key);
        return Ok(rules);
    };
    rules.created = service
        .metadata
        .creation_timestamp
        .as_ref()
        .map_or(0, |t| t.0.as_second());
    let mut builders = Vec::new();
    for family in Family::ALL.into_iter().filter(|f| options.families.contains(f)) {
        let cluster_ips = addresses(spec.cluster_ips.iter().flatten().chain(&spec.cluster_ip), family);
        let Some(&cluster_ip) = cluster_ips.first() else {
            continue;
        };
        builders.push(Builder {
            options,
            host,
            key,
            spec,
            family,
            cluster_ip,
            external_ips: addresses(spec.external_ips.iter().flatten(), family),
            balancers: balancers(service, family),
            slices: Slices::new(slices, family),
            rules: Rules::default(),
        });
    }
    budget.claim(key, builders.iter().map(Builder::cost).fold(0, usize::saturating_add))?;
    for mut builder in builders {
        let guard = builder.guard();
        for port in spec.ports.iter().flatten() {
            builder.port(port, guard);
        }
        rules.routes.append(&mut builder.rules.routes);
        rules.chains.append(&mut builder.rules.chains);
        rules.client_sets.append(&mut builder.rules.client_sets);
    }
    if spec.type_.as_deref() == Some("LoadBalancer") && is_local(&spec.external_traffic_policy) {
        let endpoints = endpoints::ready_here(slices, &options.node_name);
        rules.health = spec
            .health_check_node_port
            .and_then(parse_port)
            .map(|port| HealthCheck { port, endpoints });
    }
    Ok(rules)
}
