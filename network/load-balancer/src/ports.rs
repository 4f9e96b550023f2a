//! The ports that machines need themselves. A Service on the nodes' addresses would take their traffic away.

use k8s_openapi::api::core::v1::{Node, ServicePort};
use keelson_client::{Api, Client, Patch, PatchParams};
use keelson_stdx::Backoff;
use serde_json::json;
use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

/// A Node's TCP ports beyond [`STANDARD_TCP`], separated by commas.
const ANNOTATION: &str = "keelson.io/reserved-ports";
/// SSH, the datastore's two, the API and the kubelet.
const STANDARD_TCP: [u16; 5] = [22, 2379, 2380, 6443, 10250];
const PORTS_PER_NODE_MAX: usize = 64;
const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// A port with its protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Port {
    number: i32,
    protocol: String,
}

impl Port {
    pub fn new(number: i32, protocol: &str) -> Port {
        Port {
            number,
            protocol: protocol.into(),
        }
    }

    pub fn of(port: &ServicePort) -> Port {
        Port::new(port.port, port.protocol.as_deref().unwrap_or("TCP"))
    }

    pub fn node_port_of(port: &ServicePort) -> Option<Port> {
        Some(Port {
            number: port.node_port?,
            ..Port::of(port)
        })
    }
}

/// The TCP ports on which programs of this machine listen, at the wildcard address or another that is not loopback.
pub(crate) fn listening() -> HashSet<Port> {
    // `tcp6` is absent on a machine without IPv6.
    let tables =
        ["tcp", "tcp6"].map(|file| fs::read_to_string(format!("/proc/thread-self/net/{file}")).unwrap_or_default());
    let listener = |line: &str| {
        let mut columns = line.split_whitespace();
        let ((address, port), state) = (columns.nth(1)?.split_once(':')?, columns.nth(1)?);
        // Each 32-bit word of an address is printed in the machine's byte order.
        let is_loopback =
            (address.len() == 8 && address.ends_with("7F")) || address == "00000000000000000000000001000000";
        let port = i32::from_str_radix(port, 16).ok()?;
        (state == "0A" && !is_loopback).then(|| Port::new(port, "TCP"))
    };
    tables
        .iter()
        .flat_map(|table| table.lines())
        .filter_map(listener)
        .collect()
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol)
    }
}

fn annotation(node: &Node) -> Option<&String> {
    node.metadata.annotations.as_ref()?.get(ANNOTATION)
}

pub(crate) fn reserved_by(node: &Node) -> Vec<Port> {
    let published = annotation(node)
        .into_iter()
        .flat_map(|list| list.split(','))
        .take(PORTS_PER_NODE_MAX);
    let kubelet = node
        .status
        .as_ref()
        .and_then(|status| status.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref());
    published
        .filter_map(|number| number.trim().parse().ok())
        .chain(STANDARD_TCP.map(i32::from))
        .chain(kubelet.map(|endpoint| endpoint.port))
        .map(|number| Port::new(number, "TCP"))
        .chain([Port::new(keelson_pod_network::VXLAN_PORT.into(), "UDP")])
        .collect()
}

/// Records on the Node which of `ports` and of the SSH server's ports are not the standard ones. Retries until it has.
pub async fn publish(client: Client, node_name: &str, ports: &[u16]) {
    let mut ports: BTreeSet<u16> = ports.iter().copied().chain(ssh_ports(Path::new("/etc/ssh"))).collect();
    ports.retain(|port| !STANDARD_TCP.contains(port));
    let list = ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
    let wanted = Some(&list).filter(|list| !list.is_empty());
    let nodes = Api::<Node>::all(client);
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    while let Err(error) = annotate(&nodes, node_name, wanted).await {
        // The first attempts may come before the Node is registered.
        if backoff.is_at_longest() {
            tracing::warn!(%error, "record the machine's ports on its Node; retrying");
        }
        tokio::time::sleep(backoff.next_pause()).await;
    }
}

async fn annotate(nodes: &Api<Node>, name: &str, wanted: Option<&String>) -> keelson_client::Result<()> {
    if nodes.get_opt(name).await?.as_ref().and_then(annotation) != wanted {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION: wanted}}}));
        nodes.patch(name, &PatchParams::default(), &patch).await?;
    }
    Ok(())
}

/// A machine without an SSH server has none of these files.
fn ssh_ports(folder: &Path) -> Vec<u16> {
    let included = fs::read_dir(folder.join("sshd_config.d"))
        .into_iter()
        .flatten()
        .flatten();
    let files: Vec<PathBuf> = included
        .map(|file| file.path())
        .chain([folder.join("sshd_config")])
        .collect();
    let contents = files.iter().filter_map(|file| fs::read(file).ok());
    contents
        .flat_map(|bytes| {
            String::from_utf8_lossy(&bytes)
                .lines()
                .filter_map(ssh_port)
                .collect::<Vec<_>>()
        })
        .collect()
}

fn ssh_port(line: &str) -> Option<u16> {
    let is_separator = |c: char| c.is_whitespace() || "=\"\u{feff}".contains(c);
    let mut words = line.split(is_separator).filter(|word| !word.is_empty());
    match (words.next()?.to_ascii_lowercase().as_str(), words.next()?) {
        ("port", port) => port.parse().ok(),
        ("listenaddress", address) if address.parse::<std::net::IpAddr>().is_err() => {
            address.rsplit_once(':')?.1.parse().ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_read_from_the_ssh_configuration() {
        for (line, port) in [
            ("\u{feff}Port 2222\r", Some(2222)),
            ("  port=2200 # moved", Some(2200)),
            ("#Port 22", None),
            ("Port 99999", None),
            ("ListenAddress [2001:db8::1]:2022", Some(2022)),
            ("ListenAddress 2001:db8::80", None),
        ] {
            assert_eq!(ssh_port(line), port, "{line}");
        }
    }

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_listener_on_loopback_is_no_conflict() {
        let machine = keelson_testing::Machine::new();
        let _listeners = ["127.0.0.53:53", "[::1]:54", "0.0.0.0:80", "[::]:443"].map(|address| machine.listen(address));
        let found = machine.run(|| [53, 54, 80, 443, 81].map(|port| listening().contains(&Port::new(port, "TCP"))));
        assert_eq!(found, [false, false, true, true, false]);
    }
}
