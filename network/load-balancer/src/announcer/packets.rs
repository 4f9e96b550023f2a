//! Announcements as Ethernet frames: gratuitous ARP (RFC 5227) and unsolicited neighbour advertisements (RFC 4861).

use nix::libc::{self, sock_filter};
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub type Mac = [u8; 6];

const ICMPV6: u8 = 58;
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
const OVERRIDE: u8 = 0x20;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Offsets of the 32-bit words that are equal in all announcements of one address: sender and target.
const ARP_WORDS: &[usize] = &[28, 38];
/// The same for IPv6: the multicast destination; length, next header and hop limit; the flags; the target.
const NDP_WORDS: &[usize] = &[2, 18, 58, 62, 66, 70, 74];

fn arp(mac: Mac, ip: Ipv4Addr) -> Vec<u8> {
    // Ethernet, IPv4, the lengths of their addresses, request.
    let header = [0, 1, 8, 0, 6, 4, 0, 1];
    [
        &[0xff; 6][..],
        &mac,
        &[8, 6],
        &header,
        &mac,
        &ip.octets(),
        &[0; 6],
        &ip.octets(),
    ]
    .concat()
}

fn advertisement(mac: Mac, ip: Ipv6Addr) -> Vec<u8> {
    // Option 2 is the target's hardware address.
    let mut message = [
        &[NEIGHBOUR_ADVERTISEMENT, 0, 0, 0, OVERRIDE, 0, 0, 0][..],
        &ip.octets(),
        &[2, 1],
        &mac,
    ]
    .concat();
    let (length, ends) = (message.len() as u8, [ip.octets(), ALL_NODES.octets()].concat());
    let checksum = checksum(&[&ends[..], &[0, length, 0, ICMPV6], &message].concat());
    message[2..4].copy_from_slice(&checksum.to_be_bytes());
    let header = [0x60, 0, 0, 0, 0, length, ICMPV6, 255];
    [
        &[0x33, 0x33, 0, 0, 0, 1][..],
        &mac,
        &[0x86, 0xdd],
        &header,
        &ends,
        &message,
    ]
    .concat()
}

fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair));
    !words.fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}

/// A classic BPF program that passes the frames that equal `frame` in the words at `offsets`.
fn filter(frame: &[u8], offsets: &[usize]) -> Vec<sock_filter> {
    let instruction = |code: u32, jt, k| sock_filter {
        code: code as u16,
        jt,
        jf: 0,
        k,
    };
    let compare = |&at: &usize| {
        let word = u32::from_be_bytes(std::array::from_fn(|i| frame[at + i]));
        [
            instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, at as u32),
            instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, word),
            instruction(libc::BPF_RET, 0, 0),
        ]
    };
    offsets
        .iter()
        .flat_map(compare)
        .chain([instruction(libc::BPF_RET, 0, u32::MAX)])
        .collect()
}

/// Sends and receives the announcements of one address on one link. The kernel filters out all other traffic.
pub struct Announcements {
    socket: AsyncFd<OwnedFd>,
    frame: Vec<u8>,
}

impl Announcements {
    pub fn open(link: u32, mac: Mac, ip: IpAddr) -> io::Result<Announcements> {
        let (frame, offsets, protocol) = match ip {
            IpAddr::V4(ip) => (arp(mac, ip), ARP_WORDS, libc::ETH_P_ARP),
            IpAddr::V6(ip) => (advertisement(mac, ip), NDP_WORDS, libc::ETH_P_IPV6),
        };
        // Without a protocol the socket receives nothing until it is bound, which is after it has its filter.
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(AddressFamily::PACKET, SocketType::RAW, flags, None)?;
        let mut instructions = filter(&frame, offsets);
        let program = libc::sock_fprog {
            len: instructions.len() as u16,
            filter: instructions.as_mut_ptr(),
        };
        let address = libc::sockaddr_ll {
            sll_family: libc::AF_PACKET as u16,
            sll_protocol: (protocol as u16).to_be(),
            sll_ifindex: link.cast_signed(),
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 0,
            sll_addr: [0; 8],
        };
        let fd = socket.as_raw_fd();
        // SAFETY: each pointer is passed with the size of its value, which outlives the call; the kernel copies it.
        unsafe {
            nix::Error::result(libc::setsockopt(
                fd,
                libc::SOL_SOCKET,
                libc::SO_ATTACH_FILTER,
                (&raw const program).cast(),
                size_of_val(&program) as u32,
            ))?;
            nix::Error::result(libc::bind(
                fd,
                (&raw const address).cast(),
                size_of_val(&address) as u32,
            ))?;
        }
        // SAFETY: the AsyncFd owns the descriptor, which stays the same and is closed only when that is dropped.
        let socket = unsafe { AsyncFd::register(socket)? };
        Ok(Announcements { socket, frame })
    }

    pub fn send(&self) -> io::Result<()> {
        rustix::net::send(&self.socket, &self.frame, SendFlags::empty())?;
        Ok(())
    }

    /// The sender of the next announcement. May be cancelled.
    pub async fn receive(&self) -> io::Result<Mac> {
        let mut ends = [[0; 6]; 2];
        let read = |socket: &OwnedFd| Ok(rustix::net::recv(socket, ends.as_flattened_mut(), RecvFlags::empty())?);
        self.socket.async_io(Interest::READABLE, read).await?;
        Ok(ends[1])
    }
}
