//! Messages to systemd, as described in sd_notify(3).

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The variable that names where a service reports its state.
pub const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";

/// Sends `KEY=VALUE` to the service manager, if there is one.
pub fn notify(assignment: &str) -> std::io::Result<()> {
    std::env::var(NOTIFY_SOCKET).map_or(Ok(()), |target| send(&target, assignment))
}

fn send(target: &str, assignment: &str) -> std::io::Result<()> {
    let address = match target.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(target)?,
    };
    UnixDatagram::unbound()?
        .send_to_addr(assignment.as_bytes(), &address)
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(address: &SocketAddr, path: &str) {
        let manager = UnixDatagram::bind_addr(address).unwrap();
        send(path, "READY=1").unwrap();
        let mut heard = [0; 64];
        let length = manager.recv(&mut heard).unwrap();
        assert_eq!(heard.get(..length).unwrap(), b"READY=1");
    }

    #[test]
    fn the_manager_hears_it_at_a_path_and_at_a_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        check(&SocketAddr::from_pathname(&path).unwrap(), &path.to_string_lossy());
        let name = path.to_string_lossy().replace('/', "-");
        check(&SocketAddr::from_abstract_name(&name).unwrap(), &format!("@{name}"));
        assert!(send("/nowhere/x", "READY=1").is_err());
    }
}
