//! The machine's links and their addresses.

use ipnet::IpNet;
use nix::libc;
use nix::sys::socket::SockaddrStorage;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;

/// A network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Its name, such as `eth0`.
    pub name: String,
    /// The kernel's index of it.
    pub index: u32,
    /// Its hardware address, if it is an Ethernet link.
    pub mac: Option<[u8; 6]>,
    /// Its addresses, each with the length of its subnet's prefix.
    pub addresses: Vec<IpNet>,
}

impl Link {
    /// Whether `ip` is an address of this link.
    pub fn has(&self, ip: IpAddr) -> bool {
        self.addresses.iter().any(|address| address.addr() == ip)
    }

    /// The largest packet that the link carries, in bytes.
    pub fn mtu(&self) -> io::Result<u32> {
        let socket = UnixDatagram::unbound()?;
        // SAFETY: `ifreq` is plain data, for which zeros are valid.
        let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
        for (to, from) in request.ifr_name.iter_mut().zip(self.name.bytes()) {
            *to = from as libc::c_char;
        }
        // SAFETY: the call writes within `request` only, and sets the union's MTU when it succeeds.
        unsafe {
            nix::Error::result(libc::ioctl(socket.as_raw_fd(), libc::SIOCGIFMTU as _, &mut request))?;
            Ok(request.ifr_ifru.ifru_mtu.unsigned_abs())
        }
    }
}

/// The index of the link `name`, if it exists.
pub fn index(name: &str) -> Option<u32> {
    nix::net::if_::if_nametoindex(name).ok()
}

/// All links, sorted by name.
pub fn all() -> io::Result<Vec<Link>> {
    let mut links = std::collections::BTreeMap::<String, Link>::new();
    for entry in nix::ifaddrs::getifaddrs()? {
        // An IPv4 address is listed under its label, such as `eth0:1`.
        let name = entry.interface_name.split(':').next().unwrap_or_default();
        let link = links.entry(name.to_owned()).or_insert_with(|| Link {
            name: name.to_owned(),
            index: index(name).unwrap_or_default(),
            ..Link::default()
        });
        if let Some(hardware) = entry.address.as_ref().and_then(SockaddrStorage::as_link_addr) {
            link.mac = hardware.addr().filter(|_| hardware.hatype() == libc::ARPHRD_ETHER);
        } else if let (Some(address), Some(mask)) = (entry.address.and_then(ip), entry.netmask.and_then(ip)) {
            link.addresses.extend(IpNet::with_netmask(address, mask));
        }
    }
    Ok(links.into_values().collect())
}

fn ip(address: SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|a| a.ip().into());
    v4.or_else(|| address.as_sockaddr_in6().map(|a| a.ip().into()))
}
