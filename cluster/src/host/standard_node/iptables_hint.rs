//! Creates the empty chains by which Calico, kube-proxy and Istio learn that a node uses nftables and not legacy
//! iptables (KEP-3178).

use keelson_process::tool;
use keelson_stdx::failure::Result;

const FAMILIES: [&str; 2] = ["ip", "ip6"];
const CHAINS: [&str; 2] = ["KUBE-IPTABLES-HINT", "KUBE-KUBELET-CANARY"];

/// Returns the commands that create the chains of one family, unless they exist.
fn creation(family: &str) -> String {
    let chains = CHAINS.map(|chain| format!("add chain {family} mangle {chain};"));
    format!("add table {family} mangle; {}", chains.concat())
}

pub(super) fn create() -> Result<()> {
    tool("nft", &[&FAMILIES.map(creation).concat()]).map(drop)
}

/// Removes the chains, and their table unless it has others.
pub(super) fn remove() -> Result<()> {
    for family in FAMILIES {
        let Ok(table) = tool("nft", &["list", "table", family, "mangle"]) else {
            continue;
        };
        let (own, others): (Vec<&str>, Vec<&str>) = table
            .lines()
            .filter_map(|line| line.strip_prefix('\t')?.strip_suffix(" {"))
            .filter(|declaration| !declaration.starts_with('\t'))
            .partition(|declaration| CHAINS.contains(&declaration.trim_start_matches("chain ")));
        if others.is_empty() {
            tool("nft", &["delete", "table", family, "mangle"])?;
            continue;
        }
        for declaration in own {
            let chain = declaration.trim_start_matches("chain ");
            tool("nft", &["delete", "chain", family, "mangle", chain])?;
        }
    }
    Ok(())
}
