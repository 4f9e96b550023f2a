//! Slices, through `systemctl`, which reaches systemd also where no D-Bus daemon runs.
//!
//! systemd rewrites a slice's cgroup files from the unit's properties at any time, so each limit is also a property.
//! The functions take the cgroup's folder, which ends in the unit's name.
use crate::pod::resources::PodLimits;
use crate::{Error, Result};
use std::path::Path;
use std::process::Command;

/// Where `set-property --runtime` keeps the properties.
const DROP_INS: &str = "/run/systemd/system.control";

fn unit(folder: &str) -> &str {
    folder.rsplit('/').next().unwrap_or(folder)
}

fn systemctl(verb: &[&str], folder: &str, properties: &[String]) -> Result<()> {
    let what = || format!("cgroup driver systemd: systemctl {} {}", verb.join(" "), unit(folder));
    let output = Command::new("systemctl")
        .args(verb)
        .arg(unit(folder))
        .args(properties)
        .output();
    let output = output.map_err(Error::io(what()))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(Error::io(what())(std::io::Error::other(
            String::from_utf8_lossy(&output.stderr).trim(),
        ))),
    }
}

pub fn set(folder: &str, properties: &[String]) -> Result<()> {
    systemctl(&["set-property", "--runtime"], folder, properties)
}

pub fn start(folder: &str) -> Result<()> {
    set(
        folder,
        &["CPU", "Memory", "Tasks"].map(|what| format!("{what}Accounting=yes")),
    )?;
    systemctl(&["start"], folder, &[])
}

/// Stops a slice that [`start`] made, and removes its properties. `systemctl revert` would reload all units.
pub fn remove(folder: &str) -> Result<()> {
    let drop_ins = Path::new(DROP_INS).join(format!("{}.d", unit(folder)));
    if !drop_ins.exists() {
        return Ok(());
    }
    systemctl(&["stop", "--no-block"], folder, &[])?;
    std::fs::remove_dir_all(&drop_ins).map_err(Error::io(format!("remove {}", drop_ins.display())))
}

/// An empty value lifts a limit. The quota is rounded up to a whole percent, which every systemd takes.
pub fn properties(limits: &PodLimits, v2: bool) -> [String; 3] {
    let quota = match (u64::try_from(limits.cpu_quota_us), u64::try_from(limits.cpu_period_us)) {
        (Ok(quota @ 1..), Ok(period @ 1..)) => format!("{}%", quota.saturating_mul(100).div_ceil(period)),
        _ => String::new(),
    };
    let memory = (limits.memory_bytes > 0).then(|| limits.memory_bytes.to_string());
    let share = match v2 {
        true => format!("CPUWeight={}", super::weight(limits.cpu_shares)),
        false => format!("CPUShares={}", limits.cpu_shares.max(2)),
    };
    [
        share,
        format!("CPUQuota={quota}"),
        format!("MemoryMax={}", memory.unwrap_or_default()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_as_properties() {
        let mut limits = PodLimits::default();
        assert_eq!(properties(&limits, false), ["CPUShares=2", "CPUQuota=", "MemoryMax="]);
        (limits.cpu_shares, limits.memory_bytes) = (1024, 4096);
        (limits.cpu_quota_us, limits.cpu_period_us) = (12_500, 100_000);
        assert_eq!(
            properties(&limits, true),
            ["CPUWeight=39", "CPUQuota=13%", "MemoryMax=4096"]
        );
    }
}
