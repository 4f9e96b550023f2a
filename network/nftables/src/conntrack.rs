//! The kernel's table of flows (`include/uapi/linux/netfilter/nfnetlink_conntrack.h`). The functions block while the
//! kernel walks the whole table. They see TCP, UDP and SCTP only.

use crate::netlink::{self, Message, SUBSYSTEM_CONNTRACK, attributes};
use crate::{Family, Protocol};
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST};
use rustix::net::SocketFlags;
use std::io;
use std::net::{IpAddr, SocketAddr};

const MESSAGE_GET: u8 = 1;
const MESSAGE_DELETE: u8 = 2;
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const ID: u16 = 12;
const ZONE: u16 = 18;
const TUPLE_ADDRESSES: u16 = 1;
const TUPLE_PORTS: u16 = 2;

/// A tracked connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    pub protocol: Protocol,
    /// The source of the first packet, before masquerading.
    pub client: SocketAddr,
    /// Its destination before translation.
    pub destination: SocketAddr,
    /// Its destination after translation.
    pub server: SocketAddr,
}

fn find(bytes: &[u8], kind: u16) -> Option<&[u8]> {
    attributes(bytes).find(|(k, _)| *k == kind).map(|(_, value)| value)
}

/// One direction of a flow: protocol, source and destination.
fn tuple(bytes: &[u8]) -> Option<(Protocol, SocketAddr, SocketAddr)> {
    let (addresses, ports) = (find(bytes, TUPLE_ADDRESSES)?, find(bytes, TUPLE_PORTS)?);
    let number = find(ports, 1)?;
    let protocol = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp]
        .into_iter()
        .find(|p| number == [p.number()])?;
    // The arguments are the kinds of the attributes that describe one end.
    let end = |v4, v6, port| {
        let ip = match find(addresses, v4) {
            Some(bytes) => IpAddr::from(*bytes.first_chunk::<4>()?),
            None => IpAddr::from(*find(addresses, v6)?.first_chunk::<16>()?),
        };
        Some(SocketAddr::new(
            ip,
            u16::from_be_bytes(*find(ports, port)?.first_chunk()?),
        ))
    };
    Some((protocol, end(1, 3, 2)?, end(2, 4, 3)?))
}

fn flow(message: &Message<'_>, wanted: Option<Protocol>) -> Option<Flow> {
    let direction = |kind| tuple(message.attributes().find(|(k, _)| *k == kind)?.1);
    let (protocol, client, destination) = direction(ORIGINAL).filter(|t| wanted.is_none_or(|p| p == t.0))?;
    Some(Flow {
        protocol,
        client,
        destination,
        server: direction(REPLY)?.1,
    })
}

/// The attributes that name this flow, and not a later one between the same ports.
fn identity(message: &Message<'_>) -> Vec<u8> {
    let parts = message.attributes().flat_map(|(kind, value)| match kind {
        ORIGINAL => netlink::nested(kind, value),
        ID | ZONE => netlink::attribute(kind, value),
        _ => Vec::new(),
    });
    parts.collect()
}

/// The flows of a family, and of one protocol if that is given.
pub fn list(family: Family, protocol: Option<Protocol>) -> io::Result<Vec<Flow>> {
    let mut flows = Vec::new();
    delete_where(family, protocol, |flow| {
        flows.push(*flow);
        false
    })?;
    Ok(flows)
}

/// Deletes the flows for which `is_stale` holds, and returns their number. Their next packets count as new.
pub fn delete_where(
    family: Family,
    protocol: Option<Protocol>,
    mut is_stale: impl FnMut(&Flow) -> bool,
) -> io::Result<usize> {
    let family = match family {
        Family::V4 => 2,
        Family::V6 => 10,
    };
    let request =
        |kind, flags, body: &[u8]| netlink::request(SUBSYSTEM_CONNTRACK, kind, NLM_F_REQUEST | flags, family, body);
    let socket = netlink::socket(SocketFlags::empty(), 0)?;
    let mut stale = Vec::new();
    netlink::ask(&socket, &request(MESSAGE_GET, NLM_F_DUMP, &[]), &mut |message| {
        if flow(message, protocol).is_some_and(|f| is_stale(&f)) {
            stale.push(identity(message));
        }
    })?;
    for identity in &stale {
        match netlink::ask(&socket, &request(MESSAGE_DELETE, NLM_F_ACK, identity), &mut |_| {}) {
            // The flow has ended by itself.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    Ok(stale.len())
}
