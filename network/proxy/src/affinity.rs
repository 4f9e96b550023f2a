//! Carries session affinities over when the table is replaced.

use keelson_nftables::Table;
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::IpAddr;

fn element(listed: &Value) -> Option<String> {
    let seconds = |field| listed["elem"][field].as_u64().filter(|n| *n > 0);
    let client: IpAddr = listed["elem"]["val"].as_str()?.parse().ok()?;
    let (timeout, expires) = (seconds("timeout")?, seconds("expires")?);
    // A rule with a longer timeout may have renewed the element. The kernel refuses an expiry beyond the timeout.
    Some(format!("{client} timeout {}s expires {expires}s", timeout.max(expires)))
}

/// The script that puts the clients who are in `sets` now into the new sets of the same names.
pub async fn restore_script(
    table: &Table,
    sets: BTreeSet<String>,
) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    if sets.is_empty() {
        return Ok(String::new());
    }
    let listed: Value = serde_json::from_slice(&table.list_sets().await?)?;
    let table = table.name();
    let all = listed["nftables"].as_array().into_iter().flatten().map(|o| &o["set"]);
    let lines = all.filter(|set| set["table"] == table).filter_map(|set| {
        let name = sets.get(set["name"].as_str()?)?;
        let clients: Vec<String> = set["elem"].as_array()?.iter().filter_map(element).collect();
        (!clients.is_empty()).then(|| format!("add element inet {table} {name} {{ {} }}\n", clients.join(", ")))
    });
    Ok(lines.collect())
}
