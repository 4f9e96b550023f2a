//! Finds the servers that routes name by DNS name or address: ExternalNames, authentication services and mirrors.
//!
//! The proxy has the node's network, and these names come from tenants. Addresses are checked after the lookup, and
//! the connection goes to exactly those, so a name cannot change its meaning in between.

use super::BoxError;
use super::recent::Recent;
use crate::Options;
use crate::backends::Endpoint;
use crate::limits::{EXTERNAL_ENDPOINTS_MAX, NAME_ADDRESSES_MAX};
use crate::routing::rule::External;
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, NameServerConfig, ResolveHosts, ResolverConfig};
use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How long a missing name is remembered, since its Service may be about to appear.
const NEGATIVE_TTL: Duration = Duration::from_secs(2);
/// The metadata services that are not link-local: of AWS, Google Cloud, Alibaba Cloud and Azure.
const METADATA: [IpAddr; 4] = [
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
];

/// Whether a route may name this address. What only the node itself can reach is refused.
pub fn is_routable(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_local = match address {
        IpAddr::V4(v4) => v4.is_loopback() || v4.is_link_local() || v4.is_broadcast() || v4.octets()[0] == 0,
        // `::/96` has the unspecified address, loopback, and IPv4 in an obsolete form.
        IpAddr::V6(v6) => v6.is_unicast_link_local() || v6.to_ipv4().is_some(),
    };
    !is_local && !address.is_multicast() && !METADATA.contains(&address)
}

/// The resolver, and the connections to what it has found.
pub struct Egress {
    may_reach: fn(IpAddr) -> bool,
    name_servers: Vec<SocketAddr>,
    cluster_domain: String,
    resolver: OnceLock<Result<TokioResolver, String>>,
    /// Also by name, because a TLS connection is made for one.
    endpoints: Mutex<Recent<(String, SocketAddr), Arc<Endpoint>, EXTERNAL_ENDPOINTS_MAX>>,
}

impl Egress {
    /// Returns only addresses that `may_reach` accepts.
    pub fn new(options: &Options, may_reach: fn(IpAddr) -> bool) -> Egress {
        Egress {
            may_reach,
            name_servers: options.name_servers.clone(),
            cluster_domain: options.cluster_domain.clone(),
            resolver: OnceLock::new(),
            endpoints: Mutex::default(),
        }
    }

    /// The endpoints of a server, beginning with a random one.
    pub async fn endpoints(&self, External { host, port }: &External) -> Result<Vec<Arc<Endpoint>>, BoxError> {
        let mut addresses = match host.trim_matches(['[', ']']).parse() {
            Ok(address) => vec![address],
            Err(_) => {
                let resolver = self
                    .resolver
                    .get_or_init(|| self.resolver())
                    .as_ref()
                    .map_err(String::as_str)?;
                let name = if host.ends_with(".svc") {
                    format!("{host}.{}.", self.cluster_domain)
                } else {
                    host.clone()
                };
                resolver
                    .lookup_ip(name)
                    .await?
                    .iter()
                    .take(NAME_ADDRESSES_MAX)
                    .collect()
            }
        };
        addresses.retain(|address| (self.may_reach)(*address));
        if addresses.is_empty() {
            return Err("the name has only loopback, link-local or metadata addresses".into());
        }
        let first = rand::random_range(0..addresses.len());
        addresses.rotate_left(first);
        let mut known = self.endpoints.lock();
        let addresses = addresses.into_iter().map(|ip| SocketAddr::new(ip, *port));
        Ok(addresses
            .map(|address| known.entry((host.clone(), address), || Endpoint::new(address)).clone())
            .collect())
    }

    fn resolver(&self) -> Result<TokioResolver, String> {
        let servers = self.name_servers.iter().map(|address| {
            let mut server = NameServerConfig::udp_and_tcp(address.ip());
            server
                .connections
                .iter_mut()
                .for_each(|connection| connection.port = address.port());
            server
        });
        let search = Vec::from_iter(format!("svc.{}.", self.cluster_domain).parse().ok());
        let config = ResolverConfig::from_parts(None, search, servers.collect());
        let mut builder = TokioResolver::builder_with_config(config, Default::default());
        let options = builder.options_mut();
        options.use_hosts_file = ResolveHosts::Never;
        options.ip_strategy = LookupIpStrategy::Ipv4thenIpv6;
        options.negative_max_ttl = Some(NEGATIVE_TTL);
        // `service.namespace` is looked for in the cluster first, as in a pod.
        options.ndots = 2;
        builder.build().map_err(|error| error.to_string())
    }

    /// Closes the connections that have not been used for a while.
    pub fn close_idle(&self) {
        self.endpoints
            .lock()
            .values()
            .for_each(|endpoint| endpoint.pool.close_idle());
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn addresses_that_only_the_node_reaches_are_not_routable() {
        let refused = "127.0.0.1 127.9.9.9 0.0.0.0 0.1.2.3 169.254.0.1 224.0.0.1 255.255.255.255 100.100.100.200 \
            :: ::1 ::127.0.0.1 ::ffff:127.0.0.1 ::ffff:169.254.0.1 ::ffff:0.0.0.0 fe80::1 febf::1 ff02::1 fd00:ec2::254";
        for (addresses, expected) in [
            (refused, false),
            ("10.43.0.1 192.0.2.1 ::ffff:10.0.0.1 fd00::1 2001:db8::1", true),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(super::is_routable(address.parse().unwrap()), expected, "{address}");
            }
        }
    }
}
