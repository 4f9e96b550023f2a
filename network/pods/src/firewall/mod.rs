//! Lets pods' packets pass the firewalls of other programs.
//!
//! In netfilter a drop in any table is final, so no rule in a table of ours can help. Where a chain drops by its policy,
//! as those of Docker and ufw do, [`run`] appends accept rules to it. They come last, so the owner's rules still decide
//! first. No port of the machine is opened to other machines: [`obstacles`] prints the commands for that.

mod advice;

pub use advice::obstacles;

use crate::monitor::Monitor;
use crate::{Error, Task, tool};
use ipnet::IpNet;
use keelson_nftables::Family;
use serde_json::Value;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A firewall loads its rules in many steps.
const SETTLE: Duration = Duration::from_millis(300);

/// What a cluster needs from the machine's firewall.
#[derive(Clone, Debug)]
pub struct Needs {
    /// The cluster's pod ranges.
    pub ranges: Vec<IpNet>,
    /// The cluster's TCP ports on this machine.
    pub tcp_ports: Vec<u16>,
    /// The port of the tunnel between nodes, if it is not VXLAN's.
    pub udp_port: Option<u16>,
}

pub(crate) fn is_foreign(table: &[u8]) -> bool {
    !table.starts_with(b"keelson") && !table.starts_with(b"kube-proxy")
}

/// Another program's chain at the hook `input` or `forward`.
#[derive(Debug)]
struct Chain {
    family: String,
    table: String,
    name: String,
    is_input: bool,
    drops: bool,
}

impl Chain {
    fn all() -> Result<Vec<Chain>, Error> {
        let listed = tool::list("nft", "list chains")?;
        Ok(listed
            .iter()
            .filter_map(|object| Chain::parse(&object["chain"]))
            .collect())
    }

    fn parse(chain: &Value) -> Option<Chain> {
        let is_word = |text: &&str| text.chars().all(|c| c.is_ascii_alphanumeric() || "_-./".contains(c));
        let word = |key: &str| chain[key].as_str().filter(is_word);
        Some(Chain {
            family: word("family")
                .filter(|family| ["ip", "ip6", "inet"].contains(family))?
                .into(),
            table: word("table").filter(|table| is_foreign(table.as_bytes()))?.into(),
            name: word("name")?.into(),
            is_input: word("hook").filter(|hook| ["input", "forward"].contains(hook))? == "input",
            drops: chain["policy"] == "drop",
        })
    }

    fn path(&self) -> String {
        format!("{} {} {}", self.family, self.table, self.name)
    }

    /// The matches to accept. They use only what `iptables` can read back, as it may own the chain.
    fn exceptions(&self, needs: &Needs) -> Vec<String> {
        let mut matches = Vec::new();
        for range in &needs.ranges {
            let ip = Family::of(range.addr()).header();
            if !self.drops || (self.family != "inet" && self.family != ip) {
                continue;
            }
            if self.is_input {
                matches.push(format!("{ip} saddr {range} udp dport 53"));
                let ports = needs.tcp_ports.iter().chain(&[53]);
                matches.extend(ports.map(|port| format!("{ip} saddr {range} tcp dport {port}")));
            } else {
                matches.extend([format!("{ip} saddr {range}"), format!("{ip} daddr {range}")]);
            }
        }
        matches
    }

    /// Makes the rules of `owner` accept exactly `missing`. A rule's comment names its owner and its match.
    fn set_exceptions(&self, owner: &str, mut missing: Vec<String>) -> Result<(), Error> {
        let (path, prefix) = (self.path(), format!("{owner}: "));
        let mut script = String::new();
        for object in tool::list("nft", &format!("list chain {path}"))? {
            let rule = &object["rule"];
            let Some(found) = rule["comment"].as_str().and_then(|text| text.strip_prefix(&prefix)) else {
                continue;
            };
            match missing.iter().position(|wanted| wanted == found) {
                Some(at) => drop(missing.remove(at)),
                None => script += &format!("delete rule {path} handle {}\n", rule["handle"]),
            }
        }
        for wanted in missing {
            tracing::info!("the chain {path} drops packets by default; accepting {wanted}");
            script += &format!("add rule {path} {wanted} counter accept comment \"{prefix}{wanted}\"\n");
        }
        if !script.is_empty() {
            tool::run("nft", "-f -", &script)?;
        }
        Ok(())
    }
}

fn sync(owner: &str, needs: &Needs) -> Result<(), Error> {
    // One chain that refuses our rules must not keep them out of the others.
    let mut outcome = Ok(());
    for chain in Chain::all()? {
        outcome = outcome.and(chain.set_exceptions(owner, chain.exceptions(needs)));
    }
    outcome
}

/// Keeps the accept rules in place until `stop`, also when a firewall is started or reloaded. `owner` marks them.
#[inline(never)]
pub fn run(owner: String, needs: Needs, stop: CancellationToken) -> Task {
    Box::pin(async move { stop.run_until_cancelled(keep(owner, needs)).await.unwrap_or(Ok(())) })
}

async fn keep(owner: String, needs: Needs) -> Result<(), Error> {
    loop {
        let monitor = Monitor::of_firewalls()?;
        let (owner, needs) = (owner.clone(), needs.clone());
        let outcome = tool::unblock(move || sync(&owner, &needs)).await;
        if let Err(error) = &outcome {
            tracing::warn!(%error, "let pods' packets pass the firewall; retrying");
        }
        tokio::select! {
            seen = monitor.wait_for(&|_| true) => seen?,
            () = tokio::time::sleep(crate::RETRY_MAX), if outcome.is_err() => {}
        }
        tokio::time::sleep(SETTLE).await;
    }
}

/// Removes the rules of `owner`. Blocks.
pub fn remove(owner: &str) -> Result<(), Error> {
    sync(
        owner,
        &Needs {
            udp_port: None,
            ranges: Vec::new(),
            tcp_ports: Vec::new(),
        },
    )
}
