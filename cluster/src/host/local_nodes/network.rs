//! The network between the nodes: a bridge in the router's namespace, with a fixed address for each node.

use super::process::ProcessRecord;
use super::{LocalCluster, Node, uplink};
use crate::state::data::delete;
use keelson_pod_network::links;
use keelson_process::tool;
use keelson_stdx::failure::{Failure, Result};
use std::net::Ipv4Addr;

/// The router's address. Its /24 lies just below the default ranges of pods.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 191, 0, 1);
/// The distance from the router's address to that of a node, besides its number: `node-1` ends in 11.
const NODE_ADDRESS_OFFSET: u32 = 9;
const BRIDGE: &str = "nodes";

impl Node {
    pub fn address(self) -> Ipv4Addr {
        Ipv4Addr::from_bits(GATEWAY.to_bits() + NODE_ADDRESS_OFFSET + u32::from(self.0))
    }
}

/// Runs `work` on a thread that is in the network namespace of a process.
pub fn in_network_of<T: Send>(process: &ProcessRecord, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let outcome = std::thread::scope(|scope| scope.spawn(|| process.enter("net").and_then(|()| work())).join());
    outcome.unwrap_or_else(|_| Err(Failure::new("the change of the network panicked")))
}

fn ip(arguments: &str) -> Result<()> {
    tool("ip", &arguments.split(' ').collect::<Vec<_>>()).map(drop)
}

/// Sets up the new namespace of the router.
pub fn create_router(cluster: &LocalCluster) -> Result<()> {
    in_network_of(&cluster.router(), || {
        crate::host::kernel_settings::write(&crate::host::kernel_settings::forwarding(&[])?)?;
        ip("link set lo up")?;
        // Without an address of its own, a bridge takes that of a port, and changes it when that node goes off.
        ip(&format!("link add {BRIDGE} address 02:00:00:00:00:00 up type bridge"))?;
        ip(&format!("address add {GATEWAY}/24 dev {BRIDGE}"))?;
        let rule = format!(
            "type nat hook postrouting priority srcnat; oifname {} masquerade;",
            uplink::LINK
        );
        tool("nft", &[&format!("table ip router {{ chain outgoing {{ {rule} }}; }}")]).map(drop)
    })
}

/// Connects a node that has just started.
pub fn add_node(cluster: &LocalCluster, node: Node) -> Result<()> {
    delete::scratch(&cluster.cut_marker(node))?;
    let process = cluster.first_process(node);
    let namespace = process.namespace("net")?;
    in_network_of(&cluster.router(), || {
        if links::index(&node.to_string()).is_some() {
            // The kernel deletes the link of the node's last run at about this time, so this may fail.
            let _ = ip(&format!("link delete {node}"));
        }
        // The other nodes remember the hardware address of its last run.
        let hardware_address = format!("02:00:00:00:00:{:02x}", node.0);
        ip(&format!(
            "link add {node} master {BRIDGE} up type veth peer name eth0 address {hardware_address} netns {namespace}"
        ))
    })?;
    in_network_of(&process, || {
        ip("link set lo up")?;
        ip("link set eth0 up")?;
        ip(&format!("address add {}/24 dev eth0", node.address()))?;
        ip(&format!("route add default via {GATEWAY}"))
    })
}

/// Connects a node to the bridge, or takes it off. The node sees no change of its link.
pub fn set_connected(cluster: &LocalCluster, node: Node, is_connected: bool) -> Result<()> {
    let change = if is_connected {
        format!("master {BRIDGE}")
    } else {
        "nomaster".into()
    };
    in_network_of(&cluster.router(), || {
        // Off the bridge, the router itself would receive what the node sends.
        let arp = if is_connected { "on" } else { "off" };
        ip(&format!("link set {node} arp {arp} {change}"))
    })?;
    let marker = cluster.cut_marker(node);
    if is_connected {
        delete::scratch(&marker)
    } else {
        keelson_stdx::atomic::write_private(&marker, b"")
    }
}
