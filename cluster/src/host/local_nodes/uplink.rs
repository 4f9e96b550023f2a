//! The way from the nodes to other machines. slirp4netns or pasta turns their packets into this user's connections.
//!
//! Neither lets a pod reach what listens on this machine's loopback interface.

use super::LocalCluster;
use crate::host::{packages, preflight};
use keelson_stdx::failure::{Context, Failure, Result};
use std::fs::{self, File};
use std::process::Command;
use std::time::{Duration, Instant};

pub const LINK: &str = "uplink";
/// The address that leads to this machine's name server. slirp4netns takes the third of its subnet.
pub const NAME_SERVER: &str = "10.191.1.3";
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_CHECK: Duration = Duration::from_millis(2);

/// Returns the command that serves the network namespace at a path.
fn command(namespace: &str) -> Result<Command> {
    // slirp4netns comes first, because it also starts offline and follows a laptop from one network to the next.
    if let Some(binary) = preflight::find("slirp4netns") {
        let mut command = Command::new(binary);
        command.args([
            "--configure",
            "--cidr=10.191.1.0/24",
            "--disable-host-loopback",
            "--netns-type=path",
            namespace,
            LINK,
        ]);
        return Ok(command);
    }
    let mut command = Command::new(preflight::find("pasta").ok_or_else(|| packages::advice(&["slirp4netns"]))?);
    command.args([
        "--foreground",
        "--quiet",
        "--config-net",
        "--ipv4-only",
        "--no-map-gw",
        "--runas=0",
    ]);
    command.args([
        "--address=10.191.1.100",
        "--netmask=24",
        "--gateway=10.191.1.2",
        "--dns-forward",
        NAME_SERVER,
    ]);
    command.args(["--tcp-ports=none", "--udp-ports=none", "--tcp-ns=none", "--udp-ns=none"]);
    command.args(["--ns-ifname", LINK, "--no-netns-quit", "--netns", namespace]);
    Ok(command)
}

/// Fails if the machine lacks something for the uplink.
pub fn check() -> Result<()> {
    command("")?;
    let opened = File::options().read(true).write(true).open("/dev/net/tun");
    let remedy = "`sudo modprobe tun` creates it, and `sudo chmod 0666 /dev/net/tun` lets users open it";
    opened.map(drop).context(|| format!("open /dev/net/tun ({remedy})"))
}

/// Starts the uplink unless it runs, and waits for the router's default route.
pub fn start(cluster: &LocalCluster) -> Result<()> {
    if cluster.uplink().find().is_some() {
        return Ok(());
    }
    check()?;
    let mut command = command(&cluster.router().namespace("net")?)?;
    let log = cluster.run_directory().join("uplink.log");
    command.stderr(File::create(&log).context(|| format!("create {}", log.display()))?);
    cluster.uplink().spawn(&mut command)?;

    let routes = format!("/proc/{}/net/route", cluster.router().find().unwrap_or_default());
    let deadline = Instant::now() + START_TIMEOUT;
    while cluster.uplink().find().is_some() && Instant::now() < deadline {
        if fs::read_to_string(&routes).is_ok_and(|table| table.contains(&format!("{LINK}\t00000000"))) {
            return Ok(());
        }
        std::thread::sleep(START_CHECK);
    }
    cluster.uplink().kill()?;
    Err(Failure::new(format!(
        "{} did not start: see {}",
        command.get_program().display(),
        log.display()
    )))
}
