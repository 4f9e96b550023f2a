//! The kernel's notifications about links, addresses, routes and firewall rules (rtnetlink(7), nfnetlink).

use ipnet::IpNet;
use keelson_nftables::netlink::{self, Message};
use nix::libc;
use rustix::fd::OwnedFd;
use rustix::net::netlink::{NETFILTER, SocketAddrNetlink};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType, sockopt};
use std::io;
use std::net::IpAddr;
use tokio::io::unix::AsyncFd;

const DATAGRAM_BYTES_MAX: usize = 32 << 10;
/// Room for the events of a large change. Memory is used only while they wait.
const QUEUE_BYTES: usize = 16 << 20;
/// `IFA_ADDRESS`, `RTA_DST`, `NDA_DST` and `NFTA_CHAIN_TABLE` all have this number.
const SUBJECT: u16 = 1;

/// What happened. Numbers are indexes of links.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    Link(u32),
    AddressAdded(IpAddr),
    AddressDeleted(u32, IpAddr),
    RouteDeleted(IpNet),
    /// A neighbour, or a forwarding entry to this address.
    NeighbourDeleted(u32, IpAddr),
    /// Anything may have changed, for example because events were lost.
    Unknown,
}

/// A socket that receives notifications.
pub struct Monitor {
    socket: AsyncFd<OwnedFd>,
    parse: fn(&Message<'_>) -> Option<Change>,
}

impl Monitor {
    /// Reports links, addresses, routes and neighbours.
    pub fn of_routes() -> io::Result<Monitor> {
        let groups = libc::RTMGRP_LINK
            | libc::RTMGRP_NEIGH
            | libc::RTMGRP_IPV4_IFADDR
            | libc::RTMGRP_IPV4_ROUTE
            | libc::RTMGRP_IPV6_IFADDR
            | libc::RTMGRP_IPV6_ROUTE;
        Ok(Monitor {
            socket: subscribe(None, groups as u32)?,
            parse: route_change,
        })
    }

    /// Reports new chains and deleted rules in other programs' tables.
    pub fn of_firewalls() -> io::Result<Monitor> {
        Ok(Monitor {
            socket: subscribe(Some(NETFILTER), 1 << (libc::NFNLGRP_NFTABLES - 1))?,
            parse: firewall_change,
        })
    }

    /// Returns after a change that `matters`. May be cancelled.
    pub async fn wait_for(&self, matters: &(dyn Fn(Change) -> bool + Sync)) -> io::Result<()> {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        loop {
            let read = |socket: &OwnedFd| Ok(rustix::net::recv(socket, buffer.as_mut_slice(), RecvFlags::empty())?.0);
            let is_relevant = match self.socket.async_io(tokio::io::Interest::READABLE, read).await {
                Ok(length) => netlink::messages(&buffer[..length])
                    .filter_map(|m| (self.parse)(&m))
                    .any(matters),
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => matters(Change::Unknown),
                Err(error) => return Err(error),
            };
            if is_relevant {
                return Ok(());
            }
        }
    }
}

fn subscribe(protocol: Option<Protocol>, groups: u32) -> io::Result<AsyncFd<OwnedFd>> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
    rustix::net::bind(&socket, &SocketAddrNetlink::new(0, groups))?;
    sockopt::set_socket_recv_buffer_size_force(&socket, QUEUE_BYTES)
        .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, QUEUE_BYTES))?;
    // SAFETY: the AsyncFd owns the descriptor, which stays the same and is closed only when that is dropped.
    Ok(unsafe { AsyncFd::register(socket)? })
}

fn route_change(message: &Message<'_>) -> Option<Change> {
    let payload = message.payload;
    // The headers of links, addresses and neighbours have the index at the same place.
    let link = u32::from_ne_bytes(payload.get(4..8)?.try_into().ok()?);
    let subject = |header_bytes: usize| {
        let (_, bytes) = netlink::attributes(payload.get(header_bytes..)?).find(|(kind, _)| *kind == SUBJECT)?;
        let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
    };
    Some(match u16::from(message.kind) {
        libc::RTM_NEWLINK | libc::RTM_DELLINK => Change::Link(link),
        libc::RTM_NEWADDR => Change::AddressAdded(subject(8)?),
        libc::RTM_DELADDR => Change::AddressDeleted(link, subject(8)?),
        libc::RTM_DELROUTE => Change::RouteDeleted(IpNet::new(subject(12)?, *payload.get(1)?).ok()?),
        libc::RTM_DELNEIGH => Change::NeighbourDeleted(link, subject(12)?),
        _ => return None,
    })
}

fn firewall_change(message: &Message<'_>) -> Option<Change> {
    // A changed policy is reported as a new chain.
    if ![libc::NFT_MSG_NEWCHAIN, libc::NFT_MSG_DELRULE].contains(&message.kind.into()) {
        return None;
    }
    let (_, table) = message.attributes().find(|(kind, _)| *kind == SUBJECT)?;
    crate::firewall::is_foreign(table).then_some(Change::Unknown)
}
