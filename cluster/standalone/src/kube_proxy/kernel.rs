//! The kernel settings that a KubeProxyConfiguration asks for.

use crate::configuration::Configuration;
use keelson_stdx::failure::{Context, Result};
use std::fs;
use std::path::Path;

const CONNTRACK: &str = "/proc/sys/net/netfilter/nf_conntrack_";
/// Fields of the section `conntrack`, with the ends of their files' names.
const TIMEOUTS: [(&str, &str); 4] = [
    ("tcpEstablishedTimeout", "tcp_timeout_established"),
    ("tcpCloseWaitTimeout", "tcp_timeout_close_wait"),
    ("udpTimeout", "udp_timeout"),
    ("udpStreamTimeout", "udp_timeout_stream"),
];

/// Values by file.
#[derive(Default)]
pub struct Settings {
    /// A larger value stays.
    pub at_least: Vec<(String, u64)>,
    pub exactly: Vec<(String, u64)>,
}

/// The processors of the machine, whatever share of them this process has.
pub fn cores() -> u32 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    // The first such line is their sum.
    stat.lines()
        .filter(|line| line.starts_with("cpu"))
        .skip(1)
        .count()
        .max(1) as u32
}

impl Settings {
    pub fn new(c: &Configuration, route_localnet: bool, cores: u32) -> Result<Settings> {
        let mut s = Settings::default();
        let (per_core, min): (u32, u32) = (c.get("conntrack.maxPerCore")?, c.get("conntrack.min")?);
        if per_core > 0 {
            let max = u64::from(per_core.saturating_mul(cores).max(min));
            s.at_least = vec![
                (format!("{CONNTRACK}max"), max),
                (format!("{CONNTRACK}buckets"), max / 4),
            ];
        }
        for (field, file) in TIMEOUTS {
            let seconds = c.duration(&format!("conntrack.{field}"))?.as_secs();
            s.exactly
                .extend((seconds > 0).then(|| (format!("{CONNTRACK}{file}"), seconds)));
        }
        if c.get("conntrack.tcpBeLiberal")? {
            s.exactly.push((format!("{CONNTRACK}tcp_be_liberal"), 1));
        }
        if route_localnet {
            s.exactly
                .push(("/proc/sys/net/ipv4/conf/all/route_localnet".to_owned(), 1));
        }
        Ok(s)
    }

    /// Writes only what differs, so that a run after `--init-only` needs no writable `/proc/sys`.
    pub fn apply(&self) -> Result<()> {
        if !Path::new(&format!("{CONNTRACK}max")).exists() {
            // A question to conntrack makes the kernel load its module.
            keelson_nftables::conntrack::list(keelson_nftables::Family::V4, None).context(|| "load conntrack")?;
        }
        for (settings, may_be_larger) in [(&self.at_least, true), (&self.exactly, false)] {
            for (path, wanted) in settings {
                let now = fs::read_to_string(path).context(|| format!("read {path}"))?;
                if !now
                    .trim()
                    .parse()
                    .is_ok_and(|now: u64| now == *wanted || (may_be_larger && now > *wanted))
                {
                    fs::write(path, wanted.to_string()).context(|| format!("set {path} to {wanted}"))?;
                }
            }
        }
        Ok(())
    }
}
