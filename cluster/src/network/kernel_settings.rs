//! The sysctls that routing to pods needs, and their earlier values for `down`.

use crate::fail::{Context, Result};
use crate::layout::{Layout, write_private};
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

const IPV6: &str = "/proc/sys/net/ipv6/conf";
/// Lets a node port or host port on 127.0.0.1 be translated. The proxy drops packets from outside that abuse it.
const ROUTE_LOCALNET: &str = "/proc/sys/net/ipv4/conf/all/route_localnet";

/// Earlier values by path.
type Saved = BTreeMap<String, String>;
type Setting = (String, &'static str);

fn read(path: &str) -> Result<String> {
    Ok(fs::read_to_string(path)
        .context(|| format!("read {path}"))?
        .trim()
        .to_owned())
}

/// What forwarding for `ranges` needs, in the order of writing.
pub fn forwarding(ranges: &[IpNet]) -> Result<Vec<Setting>> {
    let mut settings = vec![("/proc/sys/net/ipv4/ip_forward".to_owned(), "1")];
    if ranges.iter().any(|range| range.addr().is_ipv6()) {
        // Forwarding deletes the routes learned from router advertisements, except on links whose `accept_ra` is 2.
        for link in fs::read_dir(IPV6).context(|| "turn on IPv6 forwarding")?.flatten() {
            let link = link.file_name().to_string_lossy().into_owned();
            let is = |name: &str, value: &str| read(&format!("{IPV6}/{link}/{name}")).is_ok_and(|now| now == value);
            // A pod must not become the node's router.
            let is_uplink = !["all", "default", "lo"].contains(&link.as_str()) && !link.starts_with("veth");
            if is_uplink && is("accept_ra", "1") && is("forwarding", "0") {
                settings.push((format!("{IPV6}/{link}/accept_ra"), "2"));
            }
        }
        settings.push((format!("{IPV6}/all/forwarding"), "1"));
    }
    Ok(settings)
}

/// Writes the settings that differ. Writing an equal value would reset that of each link.
pub fn write(settings: &[Setting]) -> Result<()> {
    for (path, value) in settings {
        if read(path)? != *value {
            fs::write(path, value).context(|| format!("set {path} to {value}"))?;
        }
    }
    Ok(())
}

fn file(layout: &Layout) -> PathBuf {
    layout.run.join("kernel-settings.json")
}

fn load(layout: &Layout) -> Saved {
    let bytes = fs::read(file(layout)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Adds to the cluster's saved values. Those saved first are kept.
fn save(layout: &Layout, mut values: Saved) -> Result<()> {
    values.extend(load(layout));
    write_private(
        &file(layout),
        &serde_json::to_vec(&values).context(|| "encode kernel settings")?,
    )
}

/// Saves the present values, then changes them.
pub fn set(layout: &Layout, ranges: &[IpNet]) -> Result<()> {
    let mut settings = forwarding(ranges)?;
    settings.push((ROUTE_LOCALNET.to_owned(), "1"));
    let mut before = Saved::new();
    for (path, wanted) in &settings {
        let now = read(path)?;
        if now != *wanted {
            before.insert(path.clone(), now);
        }
    }
    save(layout, before)?;
    write(&settings)
}

/// Restores what [`set`] changed, or leaves that to another cluster that still runs.
pub fn restore(layout: &Layout) -> Result<()> {
    let before = load(layout);
    if before.is_empty() {
        return Ok(());
    }
    if let Some(other) = Layout::all()
        .iter()
        .find(|other| other.name != layout.name && file(other).exists())
    {
        return save(other, before);
    }
    for (path, value) in before {
        match fs::write(&path, &value) {
            // The link is gone.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            outcome => outcome.context(|| format!("set {path} back to {value}"))?,
        }
    }
    Ok(())
}
