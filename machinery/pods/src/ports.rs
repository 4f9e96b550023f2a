//! The ports of its node that a pod occupies.
use crate::is_sidecar;
use k8s_openapi::api::core::v1::Pod;

const ANY: &str = "0.0.0.0";

/// A port of the host that a pod wants for itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HostPort {
    port: i32,
    protocol: String,
    /// [`ANY`] when the pod does not say.
    ip: String,
}

/// The host ports of one pod, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostPorts(Vec<HostPort>);

impl HostPorts {
    /// Whether the pod takes no port.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether two pods want one port. The wildcard address conflicts with every address of the same protocol and port.
    pub fn conflicts_with(&self, other: &HostPorts) -> bool {
        let (few, many) = if self.0.len() <= other.0.len() {
            (&self.0, &other.0)
        } else {
            (&other.0, &self.0)
        };
        few.iter().any(|wanted| {
            let order = |used: &HostPort| (used.port, &used.protocol).cmp(&(wanted.port, &wanted.protocol));
            let has = |ip: &str| {
                many.binary_search_by(|used| order(used).then_with(|| used.ip.as_str().cmp(ip)))
                    .is_ok()
            };
            match wanted.ip.as_str() {
                ANY => many.binary_search_by(order).is_ok(),
                ip => has(ip) || has(ANY),
            }
        })
    }
}

/// The host ports of the pod's main containers and sidecars.
pub fn host_ports(pod: &Pod) -> HostPorts {
    let Some(spec) = &pod.spec else {
        return HostPorts::default();
    };
    let sidecars = spec.init_containers.iter().flatten().filter(|c| is_sidecar(c));
    let mut ports: Vec<_> = spec
        .containers
        .iter()
        .chain(sidecars)
        .flat_map(|c| c.ports.iter().flatten())
        .filter_map(|p| {
            let port = p.host_port.filter(|p| *p > 0)?;
            Some(HostPort {
                ip: p
                    .host_ip
                    .clone()
                    .filter(|ip| !ip.is_empty())
                    .unwrap_or_else(|| ANY.into()),
                protocol: p.protocol.clone().unwrap_or_else(|| "TCP".into()),
                port,
            })
        })
        .collect();
    ports.sort();
    HostPorts(ports)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn of(ports: impl IntoIterator<Item = (i32, &'static str, &'static str)>) -> HostPorts {
        let port =
            |(port, protocol, ip)| json!({"containerPort": 1, "hostPort": port, "protocol": protocol, "hostIP": ip});
        let ports: Value = ports.into_iter().map(port).collect();
        host_ports(&serde_json::from_value(json!({"spec": {"containers": [{"name": "c", "ports": ports}]}})).unwrap())
    }

    #[test]
    fn a_conflict_needs_port_protocol_and_address() {
        let used = of([
            (90, "TCP", "10.0.0.2"),
            (80, "TCP", ""),
            (90, "TCP", "10.0.0.1"),
            (70, "UDP", ""),
        ]);
        for (wanted, conflicts) in [
            ((80, "TCP", "10.0.0.1"), true),
            ((80, "UDP", ""), false),
            ((90, "TCP", ""), true),
            ((90, "TCP", "10.0.0.2"), true),
            ((90, "TCP", "10.0.0.3"), false),
            ((71, "UDP", ""), false),
        ] {
            let other = of([wanted]);
            assert_eq!(
                [used.conflicts_with(&other), other.conflicts_with(&used)],
                [conflicts; 2],
                "{wanted:?}"
            );
        }
    }
}
