//! Host ports of this node's pods, which a CNI plugin would otherwise write into tables that are not ours.

use crate::endpoints::{parse_ip, parse_port};
use crate::rules::{Backends, Entrance, Frontend, Policy, Route, Rules, Target};
use k8s_openapi::api::core::v1::{ContainerPort, Pod};
use keelson_nftables::{Family, Protocol};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// A port without `hostIP` is served in each family of the pod; one with it only in the family of that address.
fn route(port: &ContainerPort, pod_ip: IpAddr) -> Option<(Frontend, Route)> {
    let (number, protocol) = (parse_port(port.host_port?)?, Protocol::parse(port.protocol.as_deref())?);
    let frontend = match port.host_ip.as_deref().filter(|text| !text.is_empty()).map(parse_ip) {
        Some(ip) if Family::of(ip?) != Family::of(pod_ip) => return None,
        Some(Some(ip)) if !ip.is_unspecified() => Frontend::new(Entrance::HostAddress, ip, protocol, number),
        _ => Frontend::new(Entrance::HostPort, pod_ip, protocol, number),
    };
    let pod = Backends::from([SocketAddr::new(pod_ip, parse_port(port.container_port)?)]);
    let route = Route {
        policy: Policy::Host,
        target: Target::Random(pod.clone()),
        outside: None,
        guard: None,
        hairpins: pod.clone(),
        serving: if protocol == Protocol::Udp {
            pod
        } else {
            Backends::default()
        },
    };
    Some((frontend, route))
}

/// What one pod asks for; nothing once it has ended, and nothing on the host's network, where it binds ports itself.
pub fn rules(pod: &Pod, families: &[Family]) -> Rules {
    let mut rules = Rules::default();
    let (Some(spec), Some(status)) = (&pod.spec, &pod.status) else {
        return rules;
    };
    if matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) || spec.host_network == Some(true) {
        return rules;
    }
    rules.created = pod.metadata.creation_timestamp.as_ref().map_or(0, |t| t.0.as_second());
    let texts = status.pod_ips.iter().flatten().map(|p| &p.ip).chain(&status.pod_ip);
    let ips: BTreeSet<IpAddr> = texts
        .filter_map(|t| parse_ip(t))
        .filter(|ip| families.contains(&Family::of(*ip)))
        .collect();
    let sidecars = spec
        .init_containers
        .iter()
        .flatten()
        .filter(|c| c.restart_policy.as_deref() == Some("Always"));
    for container in spec.containers.iter().chain(sidecars) {
        for port in container.ports.iter().flatten() {
            rules.routes.extend(ips.iter().filter_map(|ip| route(port, *ip)));
        }
    }
    rules
}
