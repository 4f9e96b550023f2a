//! Listening sockets that survive `keelson upgrade`.
//!
//! The process replaces its program and leaves these sockets open. The kernel queues what arrives in between, so
//! clients wait instead of being refused. At any other time, dropping a socket frees its port.

use parking_lot::Mutex;
use rustix::io::fcntl_dupfd_cloexec;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt;

/// Connections that may wait during an upgrade. The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;

/// Sockets of the previous program that no component has asked for yet.
static INHERITED: Mutex<Vec<OwnedFd>> = Mutex::new(Vec::new());
/// Duplicates of all inherited sockets. Their ports stay bound for a rollback, so a component's second attempt needs these.
static SPARES: Mutex<Vec<OwnedFd>> = Mutex::new(Vec::new());
/// Sockets that components own, or owned once.
static ISSUED: Mutex<Vec<(RawFd, Inode)>> = Mutex::new(Vec::new());

type Inode = (u64, u64);

fn inode(fd: RawFd) -> io::Result<Inode> {
    std::fs::metadata(format!("/proc/self/fd/{fd}")).map(|file| (file.dev(), file.ino()))
}

fn is_open(&(fd, issued): &(RawFd, Inode)) -> bool {
    inode(fd).is_ok_and(|now| now == issued)
}

/// A non-blocking TCP listener, inherited or newly bound. `[::]` also accepts IPv4.
pub fn tcp(address: SocketAddr) -> io::Result<TcpListener> {
    obtain(SocketType::STREAM, address).map(Into::into)
}

/// A non-blocking UDP socket, inherited or newly bound.
pub fn udp(address: SocketAddr) -> io::Result<UdpSocket> {
    obtain(SocketType::DGRAM, address).map(Into::into)
}

fn obtain(kind: SocketType, address: SocketAddr) -> io::Result<OwnedFd> {
    let fits = |socket: &mut OwnedFd| {
        sockopt::socket_type(&*socket) == Ok(kind) && rustix::net::getsockname(&*socket) == Ok(address.into())
    };
    let inherited = INHERITED.lock().extract_if(.., fits).next();
    let spare = || {
        SPARES
            .lock()
            .iter_mut()
            .find_map(|socket| fits(socket).then(|| socket.try_clone()))
    };
    let socket = inherited
        .map(Ok)
        .or_else(spare)
        .unwrap_or_else(|| bind(kind, address))?;
    let mut issued = ISSUED.lock();
    issued.retain(is_open);
    issued.push((socket.as_raw_fd(), inode(socket.as_raw_fd())?));
    Ok(socket)
}

fn bind(kind: SocketType, address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv6() {
        AddressFamily::INET6
    } else {
        AddressFamily::INET
    };
    let socket = rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    sockopt::set_socket_reuseaddr(&socket, kind == SocketType::STREAM)?;
    rustix::net::bind(&socket, &address)?;
    if kind == SocketType::STREAM {
        rustix::net::listen(&socket, BACKLOG)?;
    }
    Ok(socket)
}

/// Duplicates all sockets, so that they stay open when their components stop.
pub fn keep_open() -> io::Result<Vec<OwnedFd>> {
    let mut kept = std::mem::take(&mut *INHERITED.lock());
    for &(fd, issued) in ISSUED.lock().iter().filter(|socket| is_open(socket)) {
        // SAFETY: the descriptor is only duplicated. If its owner has just closed it, the call fails or the
        // duplicate has another inode and is closed unused.
        match fcntl_dupfd_cloexec(unsafe { BorrowedFd::borrow_raw(fd) }, 0) {
            Ok(copy) if is_open(&(copy.as_raw_fd(), issued)) => kept.push(copy),
            Ok(_) | Err(rustix::io::Errno::BADF) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(kept)
}

/// Offers a socket of the previous program to [`tcp`] and [`udp`].
pub fn inherit(socket: &OwnedFd) -> io::Result<()> {
    SPARES.lock().push(socket.try_clone()?);
    INHERITED.lock().push(socket.try_clone()?);
    Ok(())
}

/// Ends the time in which an inherited socket can be obtained more than once.
pub fn close_spares() {
    SPARES.lock().clear();
}

/// Closes the inherited sockets that this program does not use.
pub fn close_unclaimed() {
    INHERITED.lock().clear();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_attempt_gets_the_socket_that_is_kept_for_a_rollback() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let kept_for_rollback = listener.into();
        inherit(&kept_for_rollback).unwrap();
        for _ in 0..2 {
            assert_eq!(tcp(address).unwrap().local_addr().unwrap(), address);
        }
        close_spares();
        assert_eq!(tcp(address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
