//! Converts a configuration to the options of the proxy, and validates it on the way.

use crate::configuration::{Configuration, invalid};
use crate::features::{GateArgs, OnRefusal};
use ipnet::IpNet;
use keelson_proxy::{Family, InterfacePattern, NodePortAddresses, Options, PodTraffic};
use keelson_stdx::failure::Result;
use keelson_upstream::KubernetesVersion;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

pub fn from(c: &Configuration, version: KubernetesVersion) -> Result<Options> {
    // The warnings were reported when the configuration was loaded.
    let features = GateArgs::from_configuration(c)?.resolve(version, OnRefusal::Warn, &mut Vec::new())?;
    let mode: String = c.get("mode")?;
    // The mode still selects upstream's defaults, and the section that is read.
    let section = match mode.as_str() {
        "nftables" => "nftables",
        "" | "iptables" | "ipvs" => "iptables",
        _ => return Err(invalid("mode", "must be iptables, ipvs, nftables or blank")),
    };
    let bit = format!("{section}.masqueradeBit");
    let node_port_addresses = node_port_addresses(c, &mode)?;
    let includes_localhost =
        matches!(&node_port_addresses, NodePortAddresses::Ranges(ranges) if includes_localhost(ranges));
    let bind_address: IpAddr = c.parse("bindAddress", str::parse)?;
    let node_name = match c.get::<String>("hostnameOverride")?.trim() {
        "" => keelson_process::machine::hostname()?,
        name => name.to_lowercase(),
    };
    Ok(Options {
        node_ips: Vec::from_iter(Some(bind_address).filter(|ip| !ip.is_unspecified())),
        families: Family::ALL.into_iter().filter(|f| f.is_supported()).collect(),
        pod_traffic: pod_traffic(c)?,
        masquerade_all: c.get(&format!("{section}.masqueradeAll"))?,
        masquerade_mark: 1u32
            .checked_shl(c.get(&bit)?)
            .ok_or_else(|| invalid(&bit, "must be within the range [0, 31]"))?,
        node_port_addresses,
        localhost_node_ports: matches!(mode.as_str(), "" | "iptables")
            && includes_localhost
            && c.get("iptables.localhostNodePorts")?,
        drop_invalid: !c.get::<bool>("conntrack.tcpBeLiberal")?,
        replace_kube_proxy: true,
        healthz_address: listen_address(c, "healthzBindAddress", 10256)?,
        metrics_address: listen_address(c, "metricsBindAddress", 10249)?,
        bind_hard_fail: c.get("bindAddressHardFail")?,
        metrics: keelson_apiserver::endpoints::component_registry(features),
        features,
        configz: c.document().to_string(),
        listen: keelson_process::listeners::tcp,
        ..Options::new(node_name, super::NAME.to_owned())
    })
}

fn includes_localhost(ranges: &[IpNet]) -> bool {
    ranges.iter().all(|r| r.addr().is_ipv6()) || ranges.iter().any(|r| r.contains(&IpAddr::from(Ipv4Addr::LOCALHOST)))
}

fn range(path: &str, text: &str) -> Result<IpNet> {
    text.trim()
        .parse()
        .map_err(|_| invalid(path, format!("{text:?} must be a valid CIDR")))
}

fn node_port_addresses(c: &Configuration, mode: &str) -> Result<NodePortAddresses> {
    const PATH: &str = "nodePortAddresses";
    let texts: Vec<String> = c.get(PATH)?;
    if texts == ["primary"] || (texts.is_empty() && mode == "nftables") {
        return Ok(NodePortAddresses::Primary);
    }
    if texts.iter().any(|text| text == "primary") {
        return Err(invalid(PATH, "can't use both 'primary' and CIDRs"));
    }
    texts
        .iter()
        .map(|text| range(PATH, text))
        .collect::<Result<_>>()
        .map(NodePortAddresses::Ranges)
}

fn pod_traffic(c: &Configuration) -> Result<PodTraffic> {
    Ok(match c.get::<String>("detectLocalMode")?.as_str() {
        "" | "ClusterCIDR" => {
            let text: String = c.get("clusterCIDR")?;
            PodTraffic::Ranges(
                text.split_terminator(',')
                    .map(|text| range("clusterCIDR", text))
                    .collect::<Result<_>>()?,
            )
        }
        "NodeCIDR" => PodTraffic::NodeRanges,
        "BridgeInterface" => PodTraffic::Interface(c.parse("detectLocal.bridgeInterface", InterfacePattern::name)?),
        "InterfaceNamePrefix" => {
            PodTraffic::Interface(c.parse("detectLocal.interfaceNamePrefix", InterfacePattern::prefix)?)
        }
        _ => {
            return Err(invalid(
                "detectLocalMode",
                "must be ClusterCIDR, NodeCIDR, BridgeInterface or InterfaceNamePrefix",
            ));
        }
    })
}

/// An empty flag turns the port off.
fn listen_address(c: &Configuration, path: &str, default_port: u16) -> Result<Option<SocketAddr>> {
    let text: String = c.get(path)?;
    if text.is_empty() {
        return Ok(None);
    }
    let address = text
        .parse()
        .or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, default_port)));
    address.map(Some).map_err(|_| invalid(path, "must be IP:port"))
}
