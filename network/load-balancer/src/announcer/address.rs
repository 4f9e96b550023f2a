//! An address on a link that expires unless it is renewed, so that a killed or hung process cannot keep it.

use super::election::SILENCE;
use keelson_nftables::netlink::{ask, attribute};
use nix::libc;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use std::io;
use std::net::IpAddr;

const NETLINK_HEADER_BYTES: usize = 16;

/// While the address is on the link, the kernel answers ARP and NDP for it. Dropping the value removes the address.
pub struct Address {
    pub link: u32,
    pub ip: IpAddr,
}

impl Address {
    /// Adds the address, or extends its lifetime.
    pub fn renew(&self) -> io::Result<()> {
        self.request(libc::RTM_NEWADDR, libc::NLM_F_CREATE | libc::NLM_F_REPLACE)
    }

    /// One request of rtnetlink(7). Running `ip` for each address every second would cost too much.
    fn request(&self, kind: u16, flags: i32) -> io::Result<()> {
        let (family, prefix, options, octets) = match self.ip {
            IpAddr::V4(ip) => (libc::AF_INET, 32, 0, ip.octets().to_vec()),
            IpAddr::V6(ip) => (
                libc::AF_INET6,
                128,
                libc::IFA_F_NODAD | libc::IFA_F_NOPREFIXROUTE,
                ip.octets().to_vec(),
            ),
        };
        // A preferred lifetime of zero keeps the machine from choosing the address as a source.
        let lifetimes = [0, SILENCE.as_secs() as u32, 0, 0].map(u32::to_ne_bytes);
        let body = [
            &[family as u8, prefix, 0, libc::RT_SCOPE_UNIVERSE][..],
            &self.link.to_ne_bytes(),
            &attribute(libc::IFA_LOCAL, &octets),
            &attribute(libc::IFA_ADDRESS, &octets),
            &attribute(libc::IFA_CACHEINFO, lifetimes.as_flattened()),
            &attribute(libc::IFA_FLAGS, &options.to_ne_bytes()),
        ]
        .concat();
        let length = (NETLINK_HEADER_BYTES + body.len()) as u32;
        let flags = (flags | libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16;
        let message = [
            &length.to_ne_bytes()[..],
            &kind.to_ne_bytes(),
            &flags.to_ne_bytes(),
            &[0; 8],
            &body,
        ]
        .concat();

        let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
        ask(&socket, &message, &mut |_| ())
    }
}

impl Drop for Address {
    fn drop(&mut self) {
        if let Err(error) = self.request(libc::RTM_DELADDR, 0) {
            tracing::debug!(%error, ip = %self.ip, "remove an announced address; it is gone or will expire");
        }
    }
}
