//! Messages of the kernel's netfilter sockets (netlink(7); `include/uapi/linux/netfilter/nfnetlink.h`).

use netlink_packet_core::{NLA_F_NESTED, NetlinkBuffer, NlasIterator};
use rustix::fd::OwnedFd;
use rustix::net::netlink::{self, SocketAddrNetlink};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, sockopt};
use std::io;
use std::time::Duration;

pub const SUBSYSTEM_CONNTRACK: u8 = 1;
pub const SUBSYSTEM_NFTABLES: u8 = 10;
/// `NFPROTO_INET`
pub const INET: u8 = 1;
/// In each message about a table or its contents, this attribute is the table's name.
pub const TABLE_NAME: u16 = 1;
pub const DATAGRAM_BYTES_MAX: usize = 64 << 10;
/// Kinds of netlink's own messages.
const ERROR: u8 = 2;
const DONE: u8 = 3;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Address family, version and resource id, between netlink's header and the attributes.
const FAMILY_HEADER_BYTES: usize = 4;
const NETLINK_HEADER_BYTES: usize = 16;
const ALIGNMENT_BYTES: usize = 4;

/// A socket that receives `groups` (a mask), or none.
pub fn socket(flags: SocketFlags, groups: u32) -> io::Result<OwnedFd> {
    let flags = flags | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, Some(netlink::NETFILTER))?;
    rustix::net::bind(&socket, &SocketAddrNetlink::new(0, groups))?;
    Ok(socket)
}

/// A received message.
pub struct Message<'a> {
    /// The netfilter subsystem, or 0 for netlink's own messages.
    pub subsystem: u8,
    pub kind: u8,
    /// Port of the socket whose request caused the message.
    pub port: u32,
    pub payload: &'a [u8],
}

impl<'a> Message<'a> {
    /// Address family (`NFPROTO_…`) of what the message is about.
    pub fn family(&self) -> Option<u8> {
        self.payload.first().copied()
    }

    /// The outcome of a request, if this message ends its answer.
    pub fn outcome(&self) -> Option<io::Result<()>> {
        let code = self.payload.first_chunk().map_or(0, |c| i32::from_ne_bytes(*c));
        matches!((self.subsystem, self.kind), (0, ERROR | DONE)).then(|| match code {
            0 => Ok(()),
            code => Err(io::Error::from_raw_os_error(code.saturating_neg())),
        })
    }

    /// Attributes by kind; none when they are malformed.
    pub fn attributes(&self) -> impl Iterator<Item = (u16, &'a [u8])> + use<'a> {
        attributes(self.payload.get(FAMILY_HEADER_BYTES..).unwrap_or_default())
    }
}

/// Attributes of a message or, nested, of another attribute.
pub fn attributes(bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    let all = NlasIterator::new(bytes).ok().into_iter().flatten();
    all.map(|a| (a.kind_bare(), a.value()))
}

/// The messages of one datagram.
pub fn messages(mut bytes: &[u8]) -> impl Iterator<Item = Message<'_>> {
    std::iter::from_fn(move || {
        let header = NetlinkBuffer::new(bytes).ok()?;
        let length = header.length() as usize;
        let [kind, subsystem] = header.message_type().to_le_bytes();
        let port = header.port_number();
        let payload = bytes.get(NETLINK_HEADER_BYTES..length)?;
        bytes = bytes
            .get(length.next_multiple_of(ALIGNMENT_BYTES)..)
            .unwrap_or_default();
        Some(Message {
            subsystem,
            kind,
            port,
            payload,
        })
    })
}

/// A request to the kernel; `attributes` are encoded already.
pub fn request(subsystem: u8, kind: u8, flags: u16, family: u8, attributes: &[u8]) -> Vec<u8> {
    let length = NETLINK_HEADER_BYTES + FAMILY_HEADER_BYTES + attributes.len();
    let mut bytes = Vec::with_capacity(length);
    bytes.extend((length as u32).to_ne_bytes());
    bytes.extend(u16::from_le_bytes([kind, subsystem]).to_ne_bytes());
    bytes.extend(flags.to_ne_bytes());
    // Sequence number and port: a socket has one request under way, and the kernel knows its port.
    bytes.extend([0; 8]);
    bytes.extend([family, 0, 0, 0]);
    bytes.extend(attributes);
    bytes
}

/// Encodes an attribute. All values here are a few names or addresses, far below the limit of 64 KiB.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = (4 + value.len()) as u16;
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(ALIGNMENT_BYTES), 0);
    bytes
}

/// Encodes an attribute that holds others.
pub fn nested(kind: u16, attributes: &[u8]) -> Vec<u8> {
    attribute(kind | NLA_F_NESTED, attributes)
}

/// Encodes an attribute that holds a name.
pub fn string(kind: u16, text: &str) -> Vec<u8> {
    attribute(kind, &[text.as_bytes(), &[0]].concat())
}

/// Sends a request and passes each message of the answer to `each`.
pub fn ask(socket: &OwnedFd, request: &[u8], each: &mut dyn FnMut(&Message<'_>)) -> io::Result<()> {
    sockopt::set_socket_timeout(socket, sockopt::Timeout::Recv, Some(ANSWER_TIMEOUT))?;
    rustix::net::send(socket, request, SendFlags::empty())?;
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let (n, _) =
            rustix::io::retry_on_intr(|| rustix::net::recv(socket, buffer.as_mut_slice(), RecvFlags::empty()))?;
        for message in messages(&buffer[..n]) {
            match message.outcome() {
                Some(outcome) => return outcome,
                None => each(&message),
            }
        }
    }
}

/// Sends requests to nftables as one transaction. After an error, further errors may wait in the socket.
pub fn transact(socket: &OwnedFd, requests: &[u8]) -> io::Result<()> {
    const BATCH_BEGIN: u8 = 16;
    const BATCH_END: u8 = 17;
    let [begin, end] = [BATCH_BEGIN, BATCH_END].map(|kind| {
        let mut message = request(0, kind, netlink_packet_core::NLM_F_REQUEST, 0, &[]);
        // The resource id, big-endian, names the subsystem.
        message[NETLINK_HEADER_BYTES + FAMILY_HEADER_BYTES - 1] = SUBSYSTEM_NFTABLES;
        message
    });
    let batch = [&begin, requests, &end].concat();
    if batch.len() > DATAGRAM_BYTES_MAX {
        // A transaction must fit in one datagram.
        sockopt::set_socket_send_buffer_size_force(socket, batch.len())
            .or_else(|_| sockopt::set_socket_send_buffer_size(socket, batch.len()))?;
    }
    rustix::net::send(socket, &batch, SendFlags::empty())?;
    // The kernel runs the transaction within `send`, and answers only with errors.
    let mut buffer = [0; 4096];
    match rustix::net::recv(socket, &mut buffer, RecvFlags::DONTWAIT) {
        Err(rustix::io::Errno::AGAIN) => Ok(()),
        Err(error) => Err(error.into()),
        Ok((n, _)) => messages(&buffer[..n])
            .find_map(|m| m.outcome())
            .unwrap_or(Err(io::ErrorKind::InvalidData.into())),
    }
}
