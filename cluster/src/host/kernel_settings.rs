//! The sysctls that routing to pods needs and those that upstream sets, with their earlier values for `down`.

use crate::state::State;
use crate::state::layout::Layout;
use ipnet::IpNet;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Result};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

const IPV6: &str = "/proc/sys/net/ipv6/conf";
/// Lets a node port or host port on 127.0.0.1 be translated. The proxy drops packets from outside that abuse it.
const ROUTE_LOCALNET: &str = "/proc/sys/net/ipv4/conf/all/route_localnet";

/// These make packets that cross a bridge pass the rules of Services. They exist while `br_netfilter` is loaded.
const BRIDGE_FILTERS: [&str; 2] = [
    "/proc/sys/net/bridge/bridge-nf-call-iptables",
    "/proc/sys/net/bridge/bridge-nf-call-ip6tables",
];

/// What upstream's kubelet sets for the whole machine, below `/proc/sys`.
const OF_THE_KUBELET: [(&str, u64); 4] = [
    ("vm/overcommit_memory", 1),
    ("vm/panic_on_oom", 0),
    ("kernel/panic", 10),
    ("kernel/panic_on_oops", 1),
];
/// kube-proxy's defaults.
const OF_THE_PROXY: [(&str, u64); 2] = [
    ("net/netfilter/nf_conntrack_tcp_timeout_established", 86_400),
    ("net/netfilter/nf_conntrack_tcp_timeout_close_wait", 3_600),
];
const CONNECTIONS_PER_CORE: u64 = 32_768;
const CONNECTIONS_MIN: u64 = 131_072;
/// How the kernel names the PID namespace of the machine itself.
const FIRST_PID_NAMESPACE: &str = "pid:[4026531836]";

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

/// Loads the module without which Flannel does not start, and pods on one bridge cannot reach each other by a Service.
pub fn load_bridge_filter() {
    if !fs::exists(BRIDGE_FILTERS[0]).unwrap_or(false)
        && let Err(error) = keelson_process::tool("modprobe", &["br_netfilter"])
    {
        tracing::warn!(%error, "load br_netfilter, which a CNI plugin with a bridge needs");
    }
}

/// Saves the present values, then changes them.
pub fn set(layout: &Layout, state: &State) -> Result<()> {
    let mut settings = forwarding(&state.cluster.pod_cidrs)?;
    if !state.cluster.has_own_cni() {
        let switches = BRIDGE_FILTERS.iter().filter(|path| fs::exists(path).unwrap_or(false));
        settings.extend(switches.map(|path| ((*path).to_owned(), "1")));
    }
    settings.push((ROUTE_LOCALNET.to_owned(), "1"));
    let mut before = Saved::new();
    for (path, wanted) in &settings {
        let now = read(path)?;
        if now != *wanted {
            before.insert(path.clone(), now);
        }
    }
    if !before.is_empty() && file(layout).exists() {
        tracing::warn!(?before, "setting again what pods need of the kernel");
    }
    save(layout, before)?;
    write(&settings)
}

/// Sets what upstream's kubelet and kube-proxy set at their start. A limit that is higher stays. In a container, the
/// settings of the whole machine are its host's and are left alone. What the kernel refuses is only logged.
pub fn tune(layout: &Layout) {
    let cores = u64::from(keelson_standalone::kube_proxy::kernel::cores());
    let connections = (CONNECTIONS_PER_CORE * cores).max(CONNECTIONS_MIN);
    let limits = [
        ("kernel/keys/root_maxkeys", 1_000_000),
        ("kernel/keys/root_maxbytes", 25_000_000),
        ("net/netfilter/nf_conntrack_max", connections),
        ("net/netfilter/nf_conntrack_buckets", connections / 4),
    ];
    let is_machine = fs::read_link("/proc/self/ns/pid").is_ok_and(|own| own.as_os_str() == FIRST_PID_NAMESPACE);
    let of_machine = OF_THE_KUBELET.iter().chain(&limits).filter(|_| is_machine);
    if !fs::exists("/proc/sys/net/netfilter/nf_conntrack_max").unwrap_or(true) {
        // A question to conntrack makes the kernel load its module.
        let _ = keelson_nftables::conntrack::list(keelson_nftables::Family::V4, None);
    }
    for setting @ (name, wanted) in OF_THE_PROXY.iter().chain(of_machine) {
        let path = format!("/proc/sys/{name}");
        let change = || {
            let now = read(&path)?;
            if now
                .parse()
                .is_ok_and(|now: u64| now == *wanted || (limits.contains(setting) && now > *wanted))
            {
                return Ok(());
            }
            save(layout, Saved::from([(path.clone(), now)]))?;
            fs::write(&path, wanted.to_string()).context(|| format!("set {path} to {wanted}"))
        };
        if let Err(error) = change() {
            tracing::warn!(%error, "tune the kernel");
        }
    }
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
