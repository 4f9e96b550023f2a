//! The machine's name, addresses and routes.

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use keelson_stdx::failure::{Failure, Result};
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// The node's name: the machine's, as a DNS subdomain.
pub fn hostname() -> Result<String> {
    let name = rustix::system::uname();
    let name = name.nodename().to_string_lossy().to_lowercase();
    let ok = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
    let name: String = name.chars().map(|c| if ok(c) { c } else { '-' }).collect();
    let name = name.trim_matches(|c| c == '-' || c == '.').to_owned();
    if name.is_empty() {
        Err(Failure::new(
            "the machine has no host name: set one with `hostname NAME`",
        ))
    } else {
        Ok(name)
    }
}

/// Whether `ip` is an address of this machine: only those can be bound.
pub fn has_address(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// The source address of packets to `peer`. No packet is sent: the kernel only looks up its routes.
pub fn source_towards(peer: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = if peer.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((peer, 9)).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    let link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    (!ip.is_unspecified() && !ip.is_loopback() && !link_local).then_some(ip)
}

/// The source address of the default route of one family.
pub fn default_address(ipv4: bool) -> Option<IpAddr> {
    source_towards(if ipv4 {
        [192, 0, 2, 254].into()
    } else {
        [0x2001, 0xdb8, 0, 0, 0, 0, 0, 0xfffe].into()
    })
}

/// Destinations in the kernel's routing tables, without default routes and the halves that VPNs use for them.
pub fn local_networks() -> Vec<IpNet> {
    let all = ipv4_networks().map(IpNet::V4).chain(ipv6_networks().map(IpNet::V6));
    all.filter(|net| net.prefix_len() > 1).collect()
}

/// Whether there is a route to exactly this range. It reads no further than that: each other node has a route too.
pub fn has_route(range: &IpNet) -> bool {
    match range {
        IpNet::V4(range) => ipv4_networks().any(|net| net == *range),
        IpNet::V6(range) => ipv6_networks().any(|net| net == *range),
    }
}

fn lines_of(table: &str) -> impl Iterator<Item = String> {
    let lines = fs::File::open(table)
        .into_iter()
        .flat_map(|file| BufReader::new(file).lines());
    lines.map_while(std::io::Result::ok)
}

fn ipv6_networks() -> impl Iterator<Item = Ipv6Net> {
    lines_of("/proc/net/ipv6_route").filter_map(|line| {
        let mut columns = line.split_whitespace();
        let destination = u128::from_str_radix(columns.next()?, 16).ok()?;
        Ipv6Net::new(destination.into(), u8::from_str_radix(columns.next()?, 16).ok()?).ok()
    })
}

fn ipv4_networks() -> impl Iterator<Item = Ipv4Net> {
    lines_of("/proc/net/route").skip(1).filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let hex = |i: usize| u32::from_str_radix(columns.get(i)?, 16).ok().map(u32::from_be);
        let (destination, mask) = (hex(1)?, hex(7)?);
        if mask == 0 {
            return None;
        }
        Ipv4Net::new(destination.into(), mask.leading_ones() as u8).ok()
    })
}
