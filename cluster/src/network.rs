//! The cluster's own link and what the kernel must allow for pods to be routed.

use crate::fail::{Context, Failure, Result};
use crate::layout::{Layout, write_private};
use crate::state::{State, nth};
use serde_json::json;
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Runs a tool of the system; its standard error becomes the failure.
pub fn tool(program: &str, args: &[&str]) -> Result<String> {
    let out = Command::new(program)
        .args(args)
        .output()
        .context(|| format!("run {program}"))?;
    if out.status.success() {
        return Ok(String::from_utf8_lossy(&out.stdout).into_owned());
    }
    let text = String::from_utf8_lossy(&out.stderr);
    Err(Failure::new(format!("{program} {}: {}", args.join(" "), text.trim())))
}

/// A bridge without ports: an address of the cluster's own on the host, where DNS listens. Pods are routed
/// one by one (CNI `ptp`), so that the node translates Service addresses on both ways of every packet.
pub fn create(layout: &Layout, state: &State) -> Result<()> {
    let link = layout.link();
    if !Path::new("/sys/class/net").join(&link).exists() {
        tool("ip", &["link", "add", &link, "type", "bridge"])?;
    }
    tool(
        "ip",
        &["address", "replace", &state.link_ip().to_string(), "dev", &link],
    )?;
    tool("ip", &["link", "set", &link, "up"])?;
    // The way to Service addresses for programs on the host, whether or not there is a default route; the rules
    // translate the destination before anything leaves this way.
    for range in &state.cluster.service_cidrs {
        tool("ip", &["route", "replace", &range.to_string(), "dev", &link])?;
    }
    set_kernel_settings(layout)
}

/// Kernel settings that routing to pods needs, with the value of each. `route_localnet` lets a NodePort or host
/// port on 127.0.0.1 be translated; the proxy's rules drop packets from outside that abuse it.
const KERNEL_SETTINGS: [(&str, &str); 2] = [
    ("/proc/sys/net/ipv4/ip_forward", "1"),
    ("/proc/sys/net/ipv4/conf/all/route_localnet", "1"),
];

/// Sets them, and notes what was there for `down`.
fn set_kernel_settings(layout: &Layout) -> Result<()> {
    let note = layout.run.join("kernel-settings.json");
    let mut before: std::collections::BTreeMap<String, String> = fs::read(&note)
        .ok()
        .and_then(|b| serde_json::from_slice(&b).ok())
        .unwrap_or_default();
    for (path, wanted) in KERNEL_SETTINGS {
        let now = fs::read_to_string(path).context(|| format!("read {path}"))?;
        if now.trim() != wanted {
            before.entry(path.to_owned()).or_insert_with(|| now.trim().to_owned());
        }
    }
    let bytes = serde_json::to_vec(&before).context(|| "encode kernel settings")?;
    write_private(&note, &bytes)?;
    for (path, wanted) in KERNEL_SETTINGS {
        fs::write(path, wanted).context(|| format!("set {path} to {wanted}"))?;
    }
    Ok(())
}

/// Puts back what [`set_kernel_settings`] changed, unless another cluster needs it still.
fn restore_kernel_settings(layout: &Layout) -> Result<()> {
    let note = layout.run.join("kernel-settings.json");
    let Ok(bytes) = fs::read(&note) else { return Ok(()) };
    let before: std::collections::BTreeMap<String, String> = serde_json::from_slice(&bytes).unwrap_or_default();
    let others: Vec<Layout> = Layout::all()
        .into_iter()
        .filter(|l| l.name != layout.name && l.run.join("kernel-settings.json").exists())
        .collect();
    if let Some(heir) = others.first() {
        // The one that stays inherits the duty.
        return fs::rename(&note, heir.run.join("kernel-settings.json")).context(|| "hand kernel settings over");
    }
    for (path, value) in before {
        fs::write(&path, &value).context(|| format!("set {path} back to {value}"))?;
    }
    Ok(())
}

/// How often it is looked whether the node still has its address: two system calls.
const ADDRESS_CHECK: Duration = Duration::from_secs(5);

/// Returns the machine's address once it is another one than the node's.
pub async fn moved(state: &State) -> IpAddr {
    loop {
        tokio::time::sleep(ADDRESS_CHECK).await;
        if let Some(ip) = state.new_address() {
            return ip;
        }
    }
}

/// Removes the link and the cluster's nftables table.
pub fn remove(layout: &Layout) -> Result<()> {
    let link = layout.link();
    if Path::new("/sys/class/net").join(&link).exists() {
        tool("ip", &["link", "delete", &link])?;
    }
    let table = layout.nft_table();
    if tool("nft", &["list", "tables"])?
        .lines()
        .any(|l| l.trim() == format!("table inet {table}"))
    {
        tool("nft", &["delete", "table", "inet", &table])?;
    }
    restore_kernel_settings(layout)
}

/// Deletes the links of sandboxes that containerd left half made. The kernel would do so too, but only some time after
/// their namespaces are unmounted.
pub fn remove_pod_links(layout: &Layout) {
    let namespaces = layout.containerd_state().join("io.containerd.grpc.v1.cri/netns");
    for namespace in std::fs::read_dir(namespaces).into_iter().flatten().flatten() {
        let enter = format!("--net={}", namespace.path().display());
        if let Err(error) = tool("nsenter", &[&enter, "ip", "link", "delete", "eth0"]) {
            tracing::debug!(%error, "a sandbox had no link yet");
        }
    }
}

/// CNI configuration for containerd: a routed veth a pod, addresses from host-local.
pub fn write_cni(layout: &Layout, state: &State) -> Result<()> {
    let range = |net| json!([{"subnet": net, "rangeStart": nth(net, 16), "gateway": nth(net, 1)}]);
    let conf = json!({
        "cniVersion": "0.4.0",
        "name": layout.nft_table(),
        "plugins": [{
            "type": "ptp",
            "ipMasq": false,
            "ipam": {
                "type": "host-local",
                "dataDir": layout.cni_state(),
                "ranges": state.node_cidrs.iter().map(range).collect::<Vec<_>>(),
                "routes": [{"dst": "0.0.0.0/0"}],
            },
        }],
    });
    let bytes = serde_json::to_vec_pretty(&conf).context(|| "encode the CNI configuration")?;
    write_private(&layout.cni_conf().join("10-keelson.conflist"), &bytes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use rustix::thread::{UnshareFlags, unshare_unsafe};

    /// In a network of its own, where a lease ends and another one begins.
    #[tokio::test(start_paused = true)]
    async fn a_new_lease_is_noticed_and_a_second_address_is_not_a_new_one() {
        // SAFETY: a new network namespace for this thread changes neither memory nor open files.
        unsafe { unshare_unsafe(UnshareFlags::NEWNET) }.unwrap();
        let ip = |args: &str| tool("ip", &args.split(' ').collect::<Vec<_>>()).unwrap();
        ip("link add lan type bridge");
        ip("link set lan up");
        ip("address add 192.0.2.1/24 dev lan");
        let state = State {
            node_ips: vec![[192, 0, 2, 1].into()],
            ..State::example()
        };
        ip("address add 198.51.100.1/24 dev lan");
        assert_eq!(state.new_address(), None);
        ip("address delete 192.0.2.1/24 dev lan");
        assert_eq!(state.new_address(), None, "no way to the outside");
        ip("address add 192.0.2.2/24 dev lan");
        assert_eq!(moved(&state).await.to_string(), "192.0.2.2");
    }
}
